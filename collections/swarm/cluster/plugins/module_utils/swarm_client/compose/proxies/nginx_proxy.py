"""Reads the variables of nginx-proxy."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ..nodes import Node
from .proxy import Proxy
from .site import EVERY_NAME, Obstacle, Route, Site, split_words

_INTERNAL = "127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16"
_LABELS = "com.github.nginx-proxy."
_UNKNOWN_VARIABLES = ("VIRTUAL_HOST_MULTIPORTS", "EXTERNAL_HTTP_PORT", "EXTERNAL_HTTPS_PORT")
_HARMLESS_VARIABLES = r"DEFAULT_HOST|DHPARAM_.*|ENABLE_(HTTP2|HTTP3|IPV6)|HSTS|LOG_.*|SSL_POLICY|TRUST_DOWNSTREAM_PROXY"
_HARMLESS_FILE = re.compile(
    r"/etc/nginx/(dhparam(/.*)?|certs/(?!(.*\.)?ca\.crt$).*\.(crt|key|pem))|/usr/share/nginx/.*"
)
_FILE_OF_A_NAME = re.compile(r"/etc/nginx/(?:htpasswd|vhost\.d|certs)/([^_/]+?)(?:_.*|\.ca\.crt)?")


def find_proxy(services: Node) -> Proxy:
    proxy = Proxy(services, "nginx-proxy")
    proxy.doubts += proxy.describe_other_variables(_HARMLESS_VARIABLES)
    proxy.doubts += ["the proxy's command"] if proxy.service["command"] else []
    return proxy


def read_site(service: Node, site: Site, services: Node, proxy: Proxy) -> None:
    """Add the service's virtual host to its site."""
    variables, hosts = _read_variables(service), _list_hosts(service)
    if variables.get("VIRTUAL_HOST_MULTIPORTS"):
        hosts.append(EVERY_NAME)
    if not hosts:
        return
    site.lends_guards = True  # the containers of one name share its settings
    other_names = {host for _name, other in services.items() for host in _list_hosts(other)} - set(hosts)
    exact_names = {it for it in other_names if "*" not in it}
    site.obstacles += [*proxy.list_doubts(service), *_find_guard_files(proxy, exact_names)]
    try:
        if odd := [f"the variable {name}" for name in _UNKNOWN_VARIABLES if variables.get(name)]:
            raise Obstacle(odd[0])
        if odd := [f"the label {name}" for name in service.get("labels", {}) if name.startswith(_LABELS)]:
            raise Obstacle(odd[0])
        site.add_route(_make_route(hosts, variables))
    except Obstacle as obstacle:
        site.obstacles.append(str(obstacle))
        site.unclear.update(hosts)


def _read_variables(service: Node) -> dict[str, str]:
    return {name: str(value or "").strip() for name, value in service.get("environment", {}).items()}


def _list_hosts(service: Node) -> list[str]:
    return split_words(_read_variables(service).get("VIRTUAL_HOST", "").lower())


def _find_guard_files(proxy: Proxy, other_names: set[str]) -> Iterator[str]:
    """Yield the mounted files that may guard a site. NAME_location, NAME.ca.crt and the like apply only to NAME."""
    for path in proxy.list_files():
        named = _FILE_OF_A_NAME.fullmatch(path)
        if not _HARMLESS_FILE.fullmatch(path) and not (named and named[1] in other_names):
            yield f"the proxy's {path}"


def _make_route(hosts: list[str], variables: dict[str, str]) -> Route:
    path = variables.get("VIRTUAL_PATH", "").removesuffix("/")
    destination, protocol = variables.get("VIRTUAL_DEST", ""), variables.get("VIRTUAL_PROTO", "")
    if destination not in ("", "/"):
        raise Obstacle(f"VIRTUAL_DEST={destination}")
    if protocol not in ("", "http", "https", "grpc"):
        raise Obstacle(f"VIRTUAL_PROTO={protocol}")
    labels = {
        "port": variables.get("VIRTUAL_PORT", ""),
        "protocol": protocol,
        "strip_path": "true" if path and destination else "",
        "allow": _INTERNAL if variables.get("NETWORK_ACCESS") == "internal" else "",
    }
    return Route(hosts, path, {name: value for name, value in labels.items() if value}, len(path))
