"""What the leader and the routers tell each other.

The leader sends each router the complete `RouteTable` whenever it changes. The router answers with a `RouterReport`.
Tasks are not in the table: routers learn them from gossip.
"""

from __future__ import annotations

import enum

from swarm_agent.model.base import Object
from swarm_agent.model.message import SessionMessage

from .maintenance import MaintenanceOrder
from .route_rules import NO_RULES, Pairs, RouteRules

NO_ADDRESS = "the router has no address on the tasks' network; check that the network has a free one"
"""A problem that a router also reports for a moment when running tasks get their first route."""


class TaskListener(Object, frozen=True):
    """A listener of a service's tasks; see DeclaredRoute."""

    service_id: str
    service_name: str
    name: str = ""
    port: int = 0
    protocol: str = "http"

    @property
    def key(self) -> str:
        return f"{self.service_id}.{self.name}" if self.name else self.service_id


class HttpRoute(Object, frozen=True):
    """One name and path prefix. An exact name wins over a wildcard, and then the longest prefix wins."""

    host: str
    path: str  # "" or "/a/b", which matches /a/b and /a/b/…, but not /a/bc
    service_id: str
    service_name: str
    port: int = 0  # 0: the image's exposed port
    protocol: str = "http"  # or h2c or https
    listener: str = ""
    rules: RouteRules = NO_RULES
    # What the rules name. A guard that lacks its part admits nobody.
    users: Pairs = ()  # names and hashes
    authorizer: TaskListener | None = None
    error_page_id: str = ""  # in `RouteTable.error_pages`

    @property
    def target(self) -> TaskListener:
        return TaskListener(self.service_id, self.service_name, self.listener, self.port, self.protocol)

    @property
    def stripped_prefix(self) -> str:
        """The start of `path` that the task does not get."""
        return self.rules.select_stripped_prefix(self.path)

    @property
    def task_prefix(self) -> str:
        """The rest of `path`, with which the task's paths begin."""
        return self.path.removeprefix(self.stripped_prefix)

    def __repr__(self) -> str:
        return f"HttpRoute({self.host}{self.path}, {self.target}, {self.rules})"


class OwnProxy(Object, frozen=True):
    """A service that publishes port 80 or 443. It gets what arrives there for names without a route."""

    service_id: str
    service_name: str
    published: int
    addresses: tuple[str, ...] = ()  # as in PortRow
    nodes: tuple[str, ...] = ()
    send_proxy: bool = False  # its TLS connections begin with a PROXY header


class ServedCertificate(Object, frozen=True):
    """A certificate, and the names to present it for. No name has two. A name that waits for its first has none."""

    id: str  # SHA-256 of the chain, hexadecimal
    names: tuple[str, ...]
    chain: str  # PEM, leaf first
    private_key: str  # PEM

    def __repr__(self) -> str:
        return f"ServedCertificate({self.id}, {self.names})"


class RouteTable(Object, frozen=True):
    """All that a router must serve. It answers CHALLENGE_PATH + TOKEN on port 80 with TOKEN.THUMBPRINT."""

    digest: str = ""  # changes with the content
    routes: tuple[HttpRoute, ...] = ()
    certificates: tuple[ServedCertificate, ...] = ()
    thumbprint: str = ""  # of the ACME account's key, base64url; "" until the leader has made the key
    trusted_proxies: tuple[str, ...] = ()
    proxy_protocol: bool = False
    access_log: bool = False
    own_proxies: tuple[OwnProxy, ...] = ()
    stopped: tuple[str, ...] = ()  # ids of the services with no replicas; their requests do not wait for a task
    stacks: Pairs | None = None  # each service's id and stack; None in a table that a router before 0.8 has saved
    error_pages: Pairs = ()  # each config's id and text
    maintenance: tuple[MaintenanceOrder, ...] = ()
    withheld: tuple[str, ...] = ()  # ids of the tasks whose version has other routes (versions.py)

    def name_services(self) -> dict[str, tuple[str, str]]:
        """Return the stack and the name of each service, by id."""
        names = {route.service_id: route.service_name for route in self.routes}
        names |= {proxy.service_id: proxy.service_name for proxy in self.own_proxies}
        return {id_: (stack, names[id_]) for id_, stack in self.stacks or () if id_ in names}


class FloatingState(enum.StrEnum):
    HOLDS = "holds"
    STANDBY = "standby"
    STOPPED = "stopped"  # keepalived does not run


class FloatingAddress(Object, frozen=True):
    """One router's share in a floating address."""

    address: str
    state: FloatingState


class RouterReport(Object, frozen=True):
    """A router's complete state. It is sent at the start of a session and when it changes. Managers store it."""

    digest: str = ""  # of the table that the proxy serves now
    error: str = ""  # why the proxy does not run, or does not serve the latest table
    version: str = ""  # the proxy's
    problems: dict[str, str] = {}  # by `TaskListener.key`: why running tasks serve no requests
    floating: FloatingAddress | None = None


class Routes(SessionMessage, frozen=True, tag="routes"):
    """To a node. Without a table it is no router: it must stop serving and drop the keys."""

    table: RouteTable | None = None


class RouterNews(SessionMessage, frozen=True, tag="router"):
    """From a router."""

    report: RouterReport
