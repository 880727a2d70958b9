"""Finds the logins and address lists that a service states for Traefik, caddy-docker-proxy or nginx-proxy. No I/O.

Unlike compose/proxies, it translates nothing. It only tells that a restriction is meant, also without the proxy.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from .address_ranges import find_ranges

_PRIVATE = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")
_MIDDLEWARES = re.compile(r"traefik\.http\.routers\.[^.]+\.middlewares")
_LOGINS = ("basicauth", "digestauth", "forwardauth")
_LISTS = ("ipallowlist", "ipwhitelist")
_NAME_OF_LOGIN = re.compile("auth|login|sso|oidc")
_NAME_OF_LIST = re.compile("(allow|white)-?list")
_CADDY_LOGIN = re.compile(r"caddy(_\d+)?\.(.*\.)?(\d+_)?(basic_?auth|forward_auth)(_\d+)?(?=\.|$)")
_CADDY_LIST = re.compile(r"caddy(_\d+)?\..*\b(remote_ip|client_ip)\b.*")


class ProxyGuard(NamedTuple):
    """`source` is the label or variable. It never has the name of a user."""

    source: str
    is_login: bool  # or else a list of addresses
    ranges: tuple[str, ...] = ()  # those of a list, as far as they are known


def list_proxy_guards(
    labels: Mapping[str, str], variables: Mapping[str, str], definitions: Mapping[str, str]
) -> Iterator[ProxyGuard]:
    """Yield a service's restrictions. `definitions` has the labels of all services, which share their middlewares."""
    for label, text in labels.items():
        if _MIDDLEWARES.fullmatch(label.lower()):
            lowered = {key.lower(): value for key, value in definitions.items()}
            yield from _read_middlewares(label, text, lowered, set())
        elif login := _CADDY_LOGIN.match(label):
            yield ProxyGuard(login[0], is_login=True)
        elif _CADDY_LIST.fullmatch(f"{label} {text}"):
            yield ProxyGuard(label, False, _PRIVATE if "private_ranges" in text else tuple(find_ranges(text)))
    if variables.get("VIRTUAL_HOST") and variables.get("NETWORK_ACCESS") == "internal":
        yield ProxyGuard("NETWORK_ACCESS", False, _PRIVATE)


def _read_middlewares(label: str, names: str, definitions: Mapping[str, str], seen: set[str]) -> Iterator[ProxyGuard]:
    """Of a middleware from a file or another cluster, only the name is known."""
    for written in names.lower().replace(",", " ").split():
        name = re.sub("@(docker|swarm)$", "", written)
        if name in seen:
            continue
        seen.add(name)
        prefix = f"traefik.http.middlewares.{name}."
        options = {key.removeprefix(prefix): text for key, text in definitions.items() if key.startswith(prefix)}
        kinds = {key.partition(".")[0] for key in options}
        if kinds.intersection(_LOGINS) or (kinds <= {"plugin"} and _NAME_OF_LOGIN.search(name)):
            yield ProxyGuard(label, is_login=True)
        if kinds.intersection(_LISTS) or (not kinds and _NAME_OF_LIST.search(name)):
            listed = " ".join(text for key, text in options.items() if ".sourcerange" in key)
            yield ProxyGuard(label, False, tuple(find_ranges(listed)))
        yield from _read_middlewares(label, options.get("chain.middlewares", ""), definitions, seen)
