"""Reads Traefik's static configuration. A setting that is not known to be harmless may be a guard.

Traefik takes its file, or else its flags, or else its variables. Guards count here in all three, because their author
expects them to work.
"""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Iterator

from .. import yaml_text
from .proxy import EVERY_ADDRESS, WEB_PORTS, Proxy
from .site import Obstacle, split_words
from .traefik_middlewares import Options, group_options

_UNDERSTOOD = re.compile(
    r"""configfile
    | (accesslog|api|global|log|metrics|ping|tracing)(\..*)?
    | (certificatesresolvers|experimental\.plugins|serverstransport)\..*
    | core\.defaultrulesyntax
    | providers\.docker(\.(defaultrule|endpoint|exposedbydefault|network|watch))?
    | entrypoints\.[^.]+\.(
        address | asdefault | (forwardedheaders|http2|http3|transport|http\.redirections)(\..*)?
        | http\.middlewares | http\.tls(\.certresolver|\.domains.*)?
    )""",
    re.VERBOSE,
)
_VARIABLE = re.compile(r"TRAEFIK_((ENTRYPOINTS|PROVIDERS|HUB)_.*|CONFIGFILE)", re.IGNORECASE)
_FLAG = re.compile(r"--([\w.\[\]-]+)(?:=(.*))?", re.DOTALL)


def is_true(text: str) -> bool:
    return text.lower() in ("1", "t", "true")


class Settings:
    """Traefik's static configuration. Unknown settings are added to the proxy's doubts."""

    def __init__(self, proxy: Proxy) -> None:
        self._public_ports = proxy.public_ports
        try:
            self._values = _merge_settings(proxy)
        except Obstacle as obstacle:
            self._values = {}
            proxy.doubts.append(str(obstacle))
        self._entry_points = group_options(self._values, "entrypoints.")
        self.is_known = proxy.exists and bool(self._values)
        proxy.doubts += self._find_doubts() if self.is_known else ()

    def _find_doubts(self) -> Iterator[str]:
        yield from (f"the proxy's setting {key}" for key in self._values if not _UNDERSTOOD.fullmatch(key))
        has_provider = any(f"{key}.".startswith("providers.docker.") for key in self._values)
        if not has_provider or not is_true(self._values.get("providers.docker") or "true"):
            yield "a proxy without the provider docker"
        for name in self._entry_points:
            host, port = self._read_address(name)
            if host not in EVERY_ADDRESS and port in (*WEB_PORTS, *self._public_ports):
                yield f"the entry point {name} on {host}:{port}"

    @property
    def exposes_by_default(self) -> bool:
        return is_true(self._values.get("providers.docker.exposedbydefault", "true"))

    def find_entry_points(self, router: Options) -> dict[str, Options]:
        """Return a router's entry points: those that it names, or else the default ones, or else all."""
        defaults = [name for name, options in self._entry_points.items() if is_true(options.get("asdefault", ""))]
        names = split_words(router.get("entrypoints", "").lower()) or defaults or list(self._entry_points)
        return {name: self._entry_points.get(name, {}) for name in names}

    def is_public(self, router: Options) -> bool:
        """Return whether all clients reach the router. Without the settings, the proxy's doubts decide."""
        for name, options in self.find_entry_points(router).items():
            host, port = self._read_address(name)
            only_redirects = any(key.startswith("http.redirections") for key in options)
            if host in EVERY_ADDRESS and port in self._public_ports and not only_redirects:
                return True
        return not self.is_known

    def _read_address(self, entry_point: str) -> tuple[str, str]:
        address = self._entry_points.get(entry_point, {}).get("address", "")
        host, _colon, port = address.removesuffix("/tcp").rpartition(":")
        return host, port


def _merge_settings(proxy: Proxy) -> Options:
    """Merge the settings from the proxy's file, flags and variables. Raises Obstacle."""
    environment = proxy.service.get("environment", {})
    names = {found[1]: name for name in environment if (found := _VARIABLE.fullmatch(name))}
    variables = {key.lower().replace("_", "."): str(environment[name]) for key, name in names.items()}
    flags = _parse_flags(proxy.service.get("command", []))
    from_file = _read_settings_file(proxy, (variables | flags).get("configfile"))
    used, *ignored = [it for it in (from_file, flags, variables) if it] or [{}]
    values = {key: value for it in ignored for key, value in it.items() if not key.endswith(".address")} | used
    has_entry_points = any(key.startswith("entrypoints.") for key in used)
    return values if has_entry_points else values | {"entrypoints.http.address": ":80"}


def _parse_flags(command: list[str]) -> Options:
    flags: Options = {}
    waiting = ""  # the flag before this word, if it has no value yet
    for word in command[1:] if command[:1] == ["traefik"] else command:
        if found := _FLAG.fullmatch(word):
            key, value = found[1].lower(), found[2]
            if key in flags and flags[key] != (value or "true"):
                raise Obstacle(f"the proxy's repeated setting {key}")
            flags[key], waiting = ("true", key) if value is None else (value, "")
        elif waiting and not word.startswith("-"):
            flags[waiting], waiting = word, ""
        else:
            raise Obstacle("the proxy's command")
    return flags


def _read_settings_file(proxy: Proxy, named: str | None) -> Options:
    """Return the settings in the named file, or in the first one that Traefik would find."""
    environment, working_dir = proxy.service.get("environment", {}), proxy.service.get("working_dir", "/")
    folders = ("/etc/traefik", environment.get("XDG_CONFIG_HOME"), f"{environment.get('HOME', '/root')}/.config", ".")
    usual = [f"{folder}/traefik.{ending}" for folder in folders if folder for ending in ("toml", "yaml", "yml")]
    for written in [named] if named else usual:
        path = os.path.normpath(os.path.join(working_dir, written))
        if (data := proxy.read_file(path)) is not None:
            try:
                return {"configfile": path} | dict(_flatten_settings(_parse_file(data, path)))
            except (ValueError, RecursionError):
                raise Obstacle(f"the file {path}, which is not valid") from None
    if named:
        raise Obstacle(f"the file {named}, which is not mounted")
    return {}


def _parse_file(data: bytes, path: str) -> object:
    """Parse a TOML or YAML file. Raises ValueError."""
    if path.endswith(".toml"):
        return tomllib.loads(data.decode())

    def reject_repeated_key(*_place: object) -> None:
        raise ValueError("a repeated key")

    [document] = yaml_text.parse_yaml(data, path, reject_repeated_key)
    return document.to_plain()


def _flatten_settings(value: object, key: str = "") -> Iterator[tuple[str, str]]:
    """Yield the values by their dotted keys, as flags would give them."""
    if isinstance(value, dict) and value:
        for name, part in value.items():
            yield from _flatten_settings(part, f"{key}.{name}".lower().lstrip("."))
    elif isinstance(value, list):
        yield key, ",".join(map(str, value))
    else:
        yield key, "" if value in (None, {}) else str(value)
