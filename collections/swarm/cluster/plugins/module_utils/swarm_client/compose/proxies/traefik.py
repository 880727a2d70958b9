"""Reads the labels of Traefik 2 and 3."""

from __future__ import annotations

import re

from ..nodes import Node
from .proxy import Proxy
from .site import EVERY_NAME, Obstacle, Site, words_of
from .traefik_middlewares import Middlewares, Options, below
from .traefik_rules import names_of, routes_of
from .traefik_settings import Settings, is_true

_KNOWN_LABEL = re.compile(r"traefik\.(enable|(docker|swarm|http\.(routers|services|middlewares))\..*)")
_ROUTER_OPTION = re.compile(
    r"rule|rulesyntax|entrypoints|middlewares|priority|service|observability\..*|tls(\.certresolver|\.domains.*)?"
)


def _labels(service: Node) -> Options:
    """Traefik ignores the case of its keys."""
    labels = service["deploy"].get("labels", {}) | service.get("labels", {})
    return {key.lower(): str(value or "") for key, value in labels.items() if key.lower().startswith("traefik.")}


def _disputed(labelled: list[Options], kind: str) -> set[str]:
    """The names that two services define differently. Traefik uses neither definition."""
    definitions = [item for labels in labelled for item in below(labels, f"traefik.http.{kind}.").items()]
    last = dict(definitions)
    return {name for name, options in definitions if options != last[name]}


class Traefik:
    """The Traefik of a project."""

    def __init__(self, services: Node) -> None:
        self._proxy = Proxy(services, "traefik")
        self._settings = Settings(self._proxy)
        labelled = [_labels(service) for _name, service in services.items()]
        labels = {key: value for own in labelled for key, value in own.items()}
        self._middlewares = Middlewares(labels, _disputed(labelled, "middlewares"), services)
        self._disputed = _disputed(labelled, "routers")

    def read(self, service: Node, site: Site) -> None:
        """Add the service's routers to its site."""
        labels = _labels(service)
        is_of_containers = any(key.lower().startswith("traefik.") for key in service.get("labels", {}))
        is_enabled = is_true(labels.get("traefik.enable", str(self._settings.exposes_by_default)))
        if not is_of_containers or not is_enabled:  # Swarm mode sees all hosts
            return
        site.obstacles += [f"the label {key}" for key in labels if not _KNOWN_LABEL.fullmatch(key)]
        if any(map(self._settings.is_public, below(labels, "traefik.tcp.routers.").values())):
            site.unclear.add(EVERY_NAME)  # they come before all routers of HTTP
        routers, targets = (below(labels, f"traefik.http.{kind}.") for kind in ("routers", "services"))
        if not routers and (targets or labels.keys() == {"traefik.enable"}):
            site.obstacles.append("a router that is not in the service's labels")
        for name, router in routers.items():
            if self._only_redirects(router):
                continue
            if router.get("service", "").endswith("@internal"):  # Traefik's own pages hide those of a site
                self._contest(router, site)
                continue
            site.obstacles += self._proxy.doubts_about(service)
            try:
                self._read_router(name, router, targets, site)
            except Obstacle as obstacle:
                site.obstacles.append(f"router {name} ({obstacle})")
                self._contest(router, site)

    def _contest(self, router: Options, site: Site) -> None:
        """The routers would give another service the requests that this router takes."""
        if self._settings.is_public(router):
            site.unclear |= names_of(router.get("rule", ""))

    def _read_router(self, name: str, router: Options, targets: dict[str, Options], site: Site) -> None:
        if odd := [key for key in router if not _ROUTER_OPTION.fullmatch(key)]:
            raise Obstacle(odd[0])
        if name in self._disputed:
            raise Obstacle("another service defines it too")
        if not self._settings.is_public(router):
            raise Obstacle(f"the entry point {', '.join(self._settings.entry_points_of(router))}, which may be private")
        rule, priority = router.get("rule", ""), router.get("priority", "")
        routes, target = list(routes_of(rule)), _target(router, targets)
        for route in routes:
            route.labels = target | route.labels
            route.priority = (int(priority) if re.fullmatch("-?[0-9]{1,19}", priority) else 0) or len(rule)
        inherited = [it.get("http.middlewares", "") for it in self._settings.entry_points_of(router).values()]
        self._middlewares.apply(words_of(",".join([*inherited, router.get("middlewares", "")])), routes, site)
        for route in routes:
            site.add(route)

    def _only_redirects(self, router: Options) -> bool:
        """A router without TLS that redirects to HTTPS serves nothing. The routers redirect by themselves."""
        keys = [*router, *(key for options in self._settings.entry_points_of(router).values() for key in options)]
        has_tls = any(key.startswith(("tls", "http.tls")) for key in keys)
        return not has_tls and self._middlewares.only_redirect(words_of(router.get("middlewares", "")))


def _target(router: Options, targets: dict[str, Options]) -> dict[str, str]:
    """The labels for the port and protocol of the router's service."""
    name = re.sub("@(docker|swarm)$", "", router.get("service", "").lower())
    if (name and name not in targets) or (not name and len(targets) > 1):
        raise Obstacle("a service that its own labels do not identify")
    options = targets[name] if name else next(iter(targets.values()), {})
    found = {"port": options.get("loadbalancer.server.port"), "protocol": options.get("loadbalancer.server.scheme")}
    return {label: value for label, value in found.items() if value}
