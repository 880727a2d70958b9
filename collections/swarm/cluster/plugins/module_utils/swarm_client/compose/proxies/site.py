"""What a proxy does for one service, and the labels that make the cluster's routers do the same."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field

from ..nodes import Node
from ..order import to_cluster_name

GUARDS = ("allow", "basic_auth", "forward_auth")
EVERY_NAME = "*"
_NEUTRAL = {**dict.fromkeys(GUARDS, "none"), "protocol": "http", "compress": "false"}  # they undo an inherited label
_HOST = re.compile(r"(\*\.)?[a-z0-9-]+(\.[a-z0-9-]+)*")
_PATH = re.compile(r"(/[A-Za-z0-9._~-]+)*")
_ADDRESS = re.compile(r"(?:https?://)?([\w.-]+)(:[0-9]+)?(/[!-~]*)?")


class Obstacle(Exception):
    """Something that may keep clients out, and that no label expresses. The text names it."""


@dataclass
class Route:
    """One route of a proxy.

    `labels` are those below `swarm.http.`. Of two routes that match, the proxy takes the higher `priority`."""

    hosts: list[str]
    path: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    priority: int = 0

    @property
    def is_guarded(self) -> bool:
        return any(name in self.labels for name in GUARDS)

    def add_guard(self, name: str, value: str) -> None:
        """Add a guard. A label holds only one of each kind."""
        if self.labels.setdefault(name, value) != value:
            raise Obstacle(f"a second access restriction of the kind {name}")


@dataclass
class Site:
    """The routes of one service.

    A site with `obstacles` gets no labels. `notes` say what the labels need, and `left_out` what they lack."""

    name: str
    routes: list[Route] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    lends_guards: bool = False  # its guards also cover other services with the same names
    unclear: set[str] = field(default_factory=set)  # the names, or patterns, for which it sets something unknown

    @property
    def hosts(self) -> set[str]:
        return {host for route in self.routes for host in route.hosts}

    def add_route(self, route: Route) -> None:
        """Add a route. If the proxy has an open and a guarded one for the same address, the guarded one stays."""
        route.hosts, route.path = [host.lower() for host in route.hosts], route.path.removesuffix("/")
        if odd := [host for host in route.hosts if not _HOST.fullmatch(host)]:
            raise Obstacle(f"the name {odd[0]}")
        if not _PATH.fullmatch(route.path):
            raise Obstacle(f"the path {route.path}")
        for old in (it for it in self.routes if it.path == route.path):
            shared = set(old.hosts) & set(route.hosts)
            if shared and old.is_guarded and route.is_guarded and old.labels != route.labels:
                raise Obstacle(f"two different access-restricted routes for {min(shared)}{route.path}")
            loser = old if route.is_guarded else route
            loser.hosts = [host for host in loser.hosts if host not in shared]
        for old in self.routes:
            if (old.path, old.labels, old.priority) == (route.path, route.labels, route.priority):
                old.hosts, route.hosts = old.hosts + route.hosts, []
        self.routes = [it for it in (*self.routes, route) if it.hosts]

    def add_basic_auth(self, route: Route, source: str) -> None:
        """Add basic authentication to a route.

        The cluster refuses the label until the secret exists. The hashes stay out of messages."""
        secret = re.sub(r"[^A-Za-z0-9_.-]", "-", f"{source}-users")
        route.add_guard("basic_auth", secret)
        self.notes.append(f"declare the secret {secret} with the users; write each line with: htpasswd -nB NAME")

    def add_forward_auth(self, route: Route, address: str, headers: list[str], services: Node) -> None:
        """Add forward authentication to a route. The routers can forward only to a service."""
        names = {one.get("container_name"): name for name, one in services.items()}
        names |= {name: name for name, _one in services.items()}
        if (found := _ADDRESS.fullmatch(address)) is None or found[1] not in names:
            raise Obstacle("a forward auth by something other than a service of the project")
        login, port, path = to_cluster_name(names[found[1]]), found[2] or "", found[3] or ""
        route.add_guard("forward_auth", f"http://{login}{port}{path}")
        if headers:
            route.labels["forward_auth_headers"] = ",".join(headers)
        self.notes.append(f"service {login} needs a route of its own{port and f' to its port {port[1:]}'}")


def split_words(text: str) -> list[str]:
    """Split a list with commas or spaces."""
    return text.replace(",", " ").split()


def format_site_labels(site: Site) -> Iterator[str]:
    """Yield the site's labels as NAME=VALUE. Further routes inherit from the first, so they state each difference."""
    first, *further = sorted(site.routes, key=lambda route: (len(route.path), len(route.labels)))
    inherited = {"host": ",".join(first.hosts)} | first.labels
    inherited.pop("strip_path", None)
    undone = {name: _NEUTRAL.get(name, "") for name in inherited if name in _NEUTRAL or name.startswith("header.")}
    yield from _format_labels("swarm.http.", _collect_values(first))
    for number, route in enumerate(further, 2):
        values = _collect_values(route)
        values |= {name: value for name, value in undone.items() if name not in values}
        if any(it.labels.get("strip_path") and route.path.startswith(f"{it.path}/") for it in site.routes):
            values.setdefault("strip_path", "false")  # or it would strip the prefix of the route around it
        own = {name: value for name, value in values.items() if inherited.get(name) != value}
        yield from _format_labels(f"swarm.http.routes.r{number}.", own or {"host": values["host"]})


def _collect_values(route: Route) -> dict[str, str]:
    return {"host": ",".join(route.hosts), **({"path": route.path} if route.path else {}), **route.labels}


def _format_labels(prefix: str, values: dict[str, str]) -> Iterator[str]:
    return (f"{prefix}{name}={shlex.quote(value) if ' ' in value else value}" for name, value in values.items())
