"""Translates Traefik's middlewares. One that is not known to be harmless may be a guard."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ..nodes import Node
from .site import Obstacle, Route, Site, split_words

Options = dict[str, str]
"""Values by their dotted keys in lower case."""

_HARMLESS = ("buffering", "circuitbreaker", "compress", "contenttype", "errors", "inflightreq", "ratelimit", "retry")
_EVENTS = "text/event-stream"  # the routers never compress it, but no label exempts another type
_KNOWN_OPTIONS = {
    "ipallowlist": {"sourcerange", "rejectstatuscode"},
    "ipwhitelist": {"sourcerange"},
    "basicauth": {"users", "usersfile", "realm", "removeheader"},
    "forwardauth": {"address", "authresponseheaders", "trustforwardheader", "maxresponsebodysize"},
    "stripprefix": {"prefixes", "forceslash"},
    "redirectscheme": {"scheme", "permanent", "port"},
}
_SWITCHED_HEADERS = {
    "framedeny": ("x-frame-options", "DENY"),
    "contenttypenosniff": ("x-content-type-options", "nosniff"),
}
_HEADERS = {
    "customframeoptionsvalue": "x-frame-options",
    "contentsecuritypolicy": "content-security-policy",
    "referrerpolicy": "referrer-policy",
    "permissionspolicy": "permissions-policy",
}
_STS_FLAGS = {"stsincludesubdomains": "; includeSubDomains", "stspreload": "; preload"}


def group_options(options: Options, prefix: str) -> dict[str, Options]:
    """Group the options that begin with the prefix by their next word."""
    groups: dict[str, Options] = {}
    for key, value in options.items():
        if key.startswith(prefix):
            name, _dot, rest = key.removeprefix(prefix).partition(".")
            groups.setdefault(name, {})[rest] = value
    return groups


class Middlewares:
    """The middlewares that the labels of a project define. Each router may use all of them."""

    def __init__(self, labels: Options, disputed: set[str], services: Node) -> None:
        defined = group_options(labels, "traefik.http.middlewares.")
        self._defined = {name: options for name, options in defined.items() if name not in disputed}
        self._services = services

    def apply(self, names: list[str], routes: list[Route], site: Site) -> None:
        """Add the labels of these middlewares to the routes. What has no label goes to the site."""
        for name, kind, options in self._resolve_chains(names, site, set()):
            try:
                for route in routes:
                    self._translate_middleware(name, kind, options, route, site)
            except Obstacle as obstacle:
                site.obstacles.append(f"middleware {name} ({obstacle})")

    def is_only_redirect(self, names: list[str]) -> bool:
        """Return whether these middlewares change the scheme, and are no guards."""
        trial = Site("")
        kinds = {kind for _name, kind, _options in self._resolve_chains(names, trial, set())}
        return not trial.obstacles and kinds - {*_HARMLESS, "headers"} == {"redirectscheme"}

    def _resolve_chains(self, names: list[str], site: Site, seen: set[str]) -> Iterator[tuple[str, str, Options]]:
        for written in names:
            name = re.sub("@(docker|swarm)$", "", written.lower())
            if name in seen:
                continue
            seen.add(name)
            if name not in self._defined:
                site.obstacles.append(f"middleware {written} (not defined in the labels, or defined twice)")
            for kind, options in group_options(self._defined.get(name, {}), "").items():
                if kind == "chain":
                    yield from self._resolve_chains(split_words(options.get("middlewares", "")), site, seen)
                else:
                    yield name, kind, options

    def _translate_middleware(self, name: str, kind: str, options: Options, route: Route, site: Site) -> None:
        if kind == "compress" and not any("contenttypes" in key and options[key] != _EVENTS for key in options):
            if options.get("", "").lower() != "false":
                route.labels["compress"] = "true"
            site.left_out += [f"middleware {name} (compress.{key})" for key in options if key]
        elif kind in _HARMLESS:
            site.left_out.append(f"middleware {name} ({kind})")
        elif kind == "headers":
            site.left_out += [f"middleware {name} (headers.{key})" for key in _set_headers(options, route)]
        elif kind not in _KNOWN_OPTIONS:
            raise Obstacle(kind)
        elif unknown := options.keys() - _KNOWN_OPTIONS[kind]:
            raise Obstacle(f"{kind}.{min(unknown)}")
        elif kind in ("ipallowlist", "ipwhitelist"):
            route.add_guard("allow", ",".join(split_words(options.get("sourcerange", ""))))
        elif kind == "basicauth":
            site.add_basic_auth(route, name)
        elif kind == "forwardauth":
            headers = split_words(options.get("authresponseheaders", ""))
            site.add_forward_auth(route, options.get("address", ""), headers, self._services)
        elif kind == "stripprefix":
            prefixes = [prefix.removesuffix("/") for prefix in split_words(options.get("prefixes", ""))]
            overlapping = [it for it in prefixes if it.startswith(route.path) or route.path.startswith(it)]
            if overlapping[:1] != [route.path] or not route.path or "strip_path" in route.labels:
                raise Obstacle("stripprefix of something other than the router's path")
            route.labels["strip_path"] = "true"
        # The routers do the work of `redirectscheme` themselves.


def _set_headers(options: Options, route: Route) -> list[str]:
    """Add the header labels to a route, and return the options that have no label.

    A custom request header raises Obstacle: a task may trust the header because the proxy sets it."""
    headers, left_out = {}, []
    for key, value in options.items():
        group, _dot, name = key.partition(".")
        if group == "allowedhosts" or (group == "customrequestheaders" and name != "x-forwarded-proto"):
            raise Obstacle(f"headers.{key}")
        if group == "customresponseheaders" or key in _HEADERS:
            headers[name or _HEADERS[key]] = " ".join(value.split())
        elif key in _SWITCHED_HEADERS:
            headers = dict([_SWITCHED_HEADERS[key]] if value.lower() == "true" else []) | headers
        elif key == "stsseconds":
            flags = [flag for option, flag in _STS_FLAGS.items() if options.get(option, "").lower() == "true"]
            headers["strict-transport-security"] = f"max-age={value}{''.join(flags)}"
        elif key not in _STS_FLAGS and group != "customrequestheaders":
            left_out.append(key)
    route.labels |= {f"header.{name}": value for name, value in headers.items()}
    return left_out
