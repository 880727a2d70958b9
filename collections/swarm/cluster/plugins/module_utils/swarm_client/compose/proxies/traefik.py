"""Reads the labels of Traefik 2 and 3."""

from __future__ import annotations

import re

from ..nodes import Node
from .proxy import Proxy
from .site import EVERY_NAME, Obstacle, Site, split_words
from .traefik_middlewares import Middlewares, Options, group_options
from .traefik_rules import find_host_names, parse_routes
from .traefik_settings import Settings, is_true

_KNOWN_LABEL = re.compile(r"traefik\.(enable|(docker|swarm|http\.(routers|services|middlewares))\..*)")
_ROUTER_OPTION = re.compile(
    r"rule|rulesyntax|entrypoints|middlewares|priority|service|observability\..*|tls(\.certresolver|\.domains.*)?"
)


def _read_labels(service: Node) -> Options:
    """Return a service's Traefik labels with keys in lower case, because Traefik ignores their case."""
    labels = service["deploy"].get("labels", {}) | service.get("labels", {})
    return {key.lower(): str(value or "") for key, value in labels.items() if key.lower().startswith("traefik.")}


def _find_disputed_names(labelled: list[Options], kind: str) -> set[str]:
    """Return the names that two services define differently. Traefik uses neither definition."""
    definitions = [item for labels in labelled for item in group_options(labels, f"traefik.http.{kind}.").items()]
    last = dict(definitions)
    return {name for name, options in definitions if options != last[name]}


class Traefik:
    """The Traefik of a project."""

    def __init__(self, services: Node) -> None:
        self._proxy = Proxy(services, "traefik")
        self._settings = Settings(self._proxy)
        labelled = [_read_labels(service) for _name, service in services.items()]
        labels = {key: value for own in labelled for key, value in own.items()}
        self._middlewares = Middlewares(labels, _find_disputed_names(labelled, "middlewares"), services)
        self._disputed = _find_disputed_names(labelled, "routers")

    def read_site(self, service: Node, site: Site) -> None:
        """Add the service's routers to its site."""
        labels = _read_labels(service)
        is_of_containers = any(key.lower().startswith("traefik.") for key in service.get("labels", {}))
        is_enabled = is_true(labels.get("traefik.enable", str(self._settings.exposes_by_default)))
        if not is_of_containers or not is_enabled:  # Swarm mode sees all hosts
            return
        site.obstacles += [f"the label {key}" for key in labels if not _KNOWN_LABEL.fullmatch(key)]
        if any(map(self._settings.is_public, group_options(labels, "traefik.tcp.routers.").values())):
            site.unclear.add(EVERY_NAME)  # they come before all routers of HTTP
        routers, targets = (group_options(labels, f"traefik.http.{kind}.") for kind in ("routers", "services"))
        if not routers and (targets or labels.keys() == {"traefik.enable"}):
            site.obstacles.append("a router that is not in the service's labels")
        for name, router in routers.items():
            if self._is_only_redirect(router):
                continue
            if router.get("service", "").endswith("@internal"):  # Traefik's own pages hide those of a site
                self._mark_names_unclear(router, site)
                continue
            site.obstacles += self._proxy.list_doubts(service)
            try:
                self._read_router(name, router, targets, site)
            except Obstacle as obstacle:
                site.obstacles.append(f"router {name} ({obstacle})")
                self._mark_names_unclear(router, site)

    def _mark_names_unclear(self, router: Options, site: Site) -> None:
        """Mark the host names of a public Traefik router as unclear.

        The cluster's routers would send that router's requests to another service."""
        if self._settings.is_public(router):
            site.unclear |= find_host_names(router.get("rule", ""))

    def _read_router(self, name: str, router: Options, targets: dict[str, Options], site: Site) -> None:
        if odd := [key for key in router if not _ROUTER_OPTION.fullmatch(key)]:
            raise Obstacle(odd[0])
        if name in self._disputed:
            raise Obstacle("another service defines it too")
        if not self._settings.is_public(router):
            entry_points = ", ".join(self._settings.find_entry_points(router))
            raise Obstacle(f"the entry point {entry_points}, which may be private")
        rule, priority = router.get("rule", ""), router.get("priority", "")
        routes, target = list(parse_routes(rule)), _make_target_labels(router, targets)
        for route in routes:
            route.labels = target | route.labels
            route.priority = (int(priority) if re.fullmatch("-?[0-9]{1,19}", priority) else 0) or len(rule)
        inherited = [it.get("http.middlewares", "") for it in self._settings.find_entry_points(router).values()]
        self._middlewares.apply(split_words(",".join([*inherited, router.get("middlewares", "")])), routes, site)
        for route in routes:
            site.add_route(route)

    def _is_only_redirect(self, router: Options) -> bool:
        """Return whether a Traefik router has no TLS and only redirects to HTTPS, as the cluster does by itself."""
        keys = [*router, *(key for options in self._settings.find_entry_points(router).values() for key in options)]
        has_tls = any(key.startswith(("tls", "http.tls")) for key in keys)
        return not has_tls and self._middlewares.is_only_redirect(split_words(router.get("middlewares", "")))


def _make_target_labels(router: Options, targets: dict[str, Options]) -> dict[str, str]:
    """Return the labels for the port and protocol of the router's service."""
    name = re.sub("@(docker|swarm)$", "", router.get("service", "").lower())
    if (name and name not in targets) or (not name and len(targets) > 1):
        raise Obstacle("a service that its own labels do not identify")
    options = targets[name] if name else next(iter(targets.values()), {})
    found = {"port": options.get("loadbalancer.server.port"), "protocol": options.get("loadbalancer.server.scheme")}
    return {label: value for label, value in found.items() if value}
