"""Reads the labels of caddy-docker-proxy. A directive that is not known to be harmless may be a guard."""

from __future__ import annotations

import re

from ..nodes import Node
from .proxy import Proxy
from .site import EVERY_NAME, Obstacle, Route, Site, split_words

_SITE = re.compile(r"caddy(_[0-9]+)?")
_ORDER = re.compile(r"^[0-9]+_|_[0-9]+$")
_UPSTREAMS = re.compile(r"(?:(?P<path>/\S*?)/?\* +)?\{\{ *upstreams(?: +(?P<protocol>https?))?(?: +(?P<port>\d+))? *}}")
_HARMLESS = ("header", "log", "tls")
_HARMLESS_OPTION = re.compile(r"acme_.*|debug|email|local_certs|log")

Directives = dict[str, str]
"""Arguments by the dotted names of directives and their subdirectives."""


def find_proxy(services: Node) -> Proxy:
    """Return the project's Caddy proxy. Caddy reads a file only if its command, a variable or a directive names one."""
    proxy = Proxy(services, "caddy-docker-proxy")
    proxy.doubts += proxy.describe_other_variables(r"CADDY_INGRESS_NETWORKS|(?!CADDY_).*")
    proxy.doubts += ["the proxy's command"] if proxy.service["command"] else []
    for _name, service in services.items():
        labels = _read_labels(service)
        for block, option, *_inner in (key.split(".") for key in labels if "." in key):
            is_global = _SITE.fullmatch(block) and not labels.get(block)
            if is_global and not _HARMLESS_OPTION.fullmatch(_ORDER.sub("", option)):
                proxy.doubts.append(f"the global option {option}")
    return proxy


def _read_labels(service: Node) -> dict[str, str]:
    return {key: str(value or "").strip() for key, value in service.get("labels", {}).items()}


def read_site(service: Node, site: Site, services: Node, proxy: Proxy) -> None:
    """Add the service's site blocks to its site."""
    labels = _read_labels(service)
    for block, addresses in labels.items():
        if _SITE.fullmatch(block) and addresses and not addresses.startswith("("):  # not global options or a snippet
            site.lends_guards = True  # the blocks of one name are merged
            site.obstacles += proxy.list_doubts(service)
            hosts = [re.sub("^https?://", "", address) for address in split_words(addresses)]
            try:
                _read_block(hosts, _group_directives(labels, block), site, services)
            except Obstacle as obstacle:
                site.obstacles.append(str(obstacle))
                site.unclear |= {re.split("[:/]", host)[0].lower() or EVERY_NAME for host in hosts}


def _group_directives(labels: dict[str, str], block: str) -> list[tuple[str, Directives]]:
    """Return each directive's name, with its arguments under "" and its subdirectives."""
    groups: dict[str, Directives] = {}
    for key, value in labels.items():
        if key.startswith(f"{block}."):
            directive, *inner = key.split(".")[1:]
            groups.setdefault(directive, {"": ""})[".".join(_ORDER.sub("", word) for word in inner)] = value
    return [(_ORDER.sub("", directive), parts) for directive, parts in groups.items()]


def _read_block(hosts: list[str], directives: list[tuple[str, Directives]], site: Site, services: Node) -> None:
    guards, routes, unknown = Route(hosts), [], []
    for name, parts in directives:
        if route := _make_route(hosts, name, parts):
            routes.append(route)
        elif name in ("basicauth", "basic_auth") and parts[""] in ("", "*", "/*", "bcrypt"):
            site.add_basic_auth(guards, hosts[0].removeprefix("*."))
        elif name == "forward_auth" and parts.keys() <= {"", "uri", "copy_headers"} and "uri" in parts:
            copied_headers = split_words(parts.get("copy_headers", ""))
            site.add_forward_auth(guards, parts[""] + parts["uri"], copied_headers, services)
        elif name == "encode":
            if len(parts) == 1 and set(split_words(parts[""])) <= {"gzip", "zstd", "br"}:
                guards.labels["compress"] = "true"
            else:  # it may exempt answers that must not be compressed
                site.left_out.append("the directive encode with a matcher or options")
        elif name in _HARMLESS and not any(part.startswith("client_auth") for part in parts):
            site.left_out.append(f"the directive {name}")
        else:
            unknown.append(f"the directive {name}")
    if unknown or not routes:
        raise Obstacle(", ".join(dict.fromkeys(unknown)) or "a site without reverse_proxy")
    for route in routes:
        route.labels |= guards.labels
        site.add_route(route)


def _make_route(hosts: list[str], name: str, parts: Directives) -> Route | None:
    """Return the route of a directive that only passes requests to the service."""
    if name == "reverse_proxy" and len(parts) == 1:
        found, labels = _UPSTREAMS.fullmatch(parts[""]), {}
    elif name == "handle_path" and parts.keys() == {"", "reverse_proxy"}:
        found, labels = _UPSTREAMS.fullmatch(f"{parts['']} {parts['reverse_proxy']}"), {"strip_path": "true"}
    else:
        return None
    if found is None:
        return None
    path = (found["path"] or "").removesuffix("/")
    target = {"port": found["port"] or ("443" if found["protocol"] == "https" else "80")}
    if found["protocol"]:
        target["protocol"] = found["protocol"]
    return Route(list(hosts), path, target | (labels if path else {}), len(path))
