"""HTTPS by hostname: the labels, the table that routers get, what they report, and what the API shows.

A *route* is a name and a path prefix that lead to a service. A *router* is a node with the label `swarm.http.router`.
Managers set that label, not the host, because routers get all private keys.

    service labels   swarm.http.LABEL              the first route; see SERVICE_LABELS and docs/guide/https.md
                     swarm.http.routes.NAME.LABEL  a further route, which inherits most labels of the first
    node label       swarm.http.router             true or false
    cluster labels   see router_settings.py

The leader sends each router the complete `RouteTable` whenever it changes. The router answers with a `RouterReport`.
Tasks are not in the table: routers learn them from gossip.

    GET  /swarm-agent/v1/routes              RouteList               swarmctl route ls [NAME]
    GET  /swarm-agent/v1/routes/ca           {"Certificate": PEM}    swarmctl route ca
    POST /swarm-agent/v1/routes/NAME/renew                           swarmctl route renew NAME
    GET  /swarm, POST /swarm/update          the cluster's labels    swarmctl route set [SETTING=VALUE…]
"""

from __future__ import annotations

import enum
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, ClassVar
from urllib.parse import urlsplit

from . import levels, route_rules
from .base import Object, always
from .certificates import CertificateStatus
from .http_labels import PREFIX, Readers, choice, items, list_of, parse, secret_name, switch
from .message import SessionMessage
from .objects import Node, Stored
from .route_rules import NO_RULES, Pairs, RouteRules

HOST = "swarm.http.host"
PATH = "swarm.http.path"
PORT = "swarm.http.port"
PROTOCOL = "swarm.http.protocol"
CERTIFICATE = "swarm.http.certificate"
ALLOW = "swarm.http.allow"
BASIC_AUTH = "swarm.http.basic_auth"
FORWARD_AUTH = "swarm.http.forward_auth"
FORWARD_AUTH_HEADERS = "swarm.http.forward_auth_headers"
REDIRECT = "swarm.http.redirect"
REDIRECT_FROM = "swarm.http.redirect_from"
STRIP_PATH = "swarm.http.strip_path"
HSTS = "swarm.http.hsts"
SEND_PROXY = "swarm.http.send_proxy"
HEADER_PREFIX = "swarm.http.header."
ROUTES_PREFIX = "swarm.http.routes."

ROUTER = "swarm.http.router"
LEAVING = "swarm.cluster.leaving"  # a node's label; the playbooks set it to make the health address fail

CHALLENGE_PATH = "/.well-known/acme-challenge/"
HEALTH_PATH = "/.well-known/swarm-router/health"

MAX_NAMES = 100  # in one label
MAX_ROUTES = 16  # further routes of one service; each task's row lists their ports
MAX_PATH = 255  # characters

_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_NAME = re.compile(rf"(?:\*\.)?(?:{_LABEL}\.)*(?=[a-z]){_LABEL}")
_FURTHER = re.compile(rf"{re.escape(ROUTES_PREFIX)}([a-z0-9][a-z0-9_-]{{0,23}})\.(.+)")
_PATH = re.compile(r"(?:/[A-Za-z0-9._~-]+)*")

# --- parsers of single values; they raise ValueError for invalid input -----------------------------------------------


def read_names(text: str) -> tuple[str, ...]:
    """Parse comma-separated DNS names into lower case. The result holds only a-z, 0-9, "-", "." and a leading "*."."""
    names = items(text)
    if len(names) > MAX_NAMES:
        raise ValueError(f"it has {len(names):,} names, but the limit is {MAX_NAMES}")
    for name in names:
        if not name.isascii():
            raise ValueError(f"{name!r:.300} is not ASCII; write an international name in its xn-- form")
        if len(name) > 253 or not _NAME.fullmatch(name.lower()):
            raise ValueError(
                f"{name!r:.300} is not a DNS name; write e.g. shop.example.com or *.example.com, "
                "without scheme, port or path, and separate names with commas"
            )
    return tuple(dict.fromkeys(name.lower() for name in names))


def read_path(text: str) -> str:
    """Parse a path prefix. The result has no slash at its end, so "/" gives ""."""
    path = text.removesuffix("/")
    if not text or len(path) > MAX_PATH or not _PATH.fullmatch(path) or {".", ".."} & set(path.split("/")):
        raise ValueError(
            f"{text!r:.300} is not a path prefix; write e.g. /api, with up to {MAX_PATH} letters, digits and / . _ ~ -"
        )
    if f"{path}/".startswith(CHALLENGE_PATH):
        raise ValueError(f"the routers answer {CHALLENGE_PATH} themselves")
    return path


def _read_port(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= 5 and 0 < int(text) < 65536):
        raise ValueError(f"{text!r:.300} is not a port from 1 to 65535")
    return int(text)


_ROUTE_LABELS: Readers = {
    HOST: ("hosts", read_names),
    PATH: ("path", read_path),
    PORT: ("port", _read_port),
    PROTOCOL: ("protocol", choice({"http": "http", "h2c": "h2c", "grpc": "h2c", "https": "https"})),
    ALLOW: ("allow", route_rules.read_allow),
    BASIC_AUTH: ("basic_auth", route_rules.read_basic_auth),
    FORWARD_AUTH: ("forward_auth", route_rules.read_forward_auth),
    FORWARD_AUTH_HEADERS: ("identity", route_rules.read_identity),
    REDIRECT: ("redirect", route_rules.read_redirect),
    REDIRECT_FROM: ("redirect_from", read_names),
    STRIP_PATH: ("strip_path", switch),
    HSTS: ("hsts", route_rules.read_hsts),
}
SERVICE_LABELS: Readers = {
    **_ROUTE_LABELS,
    CERTIFICATE: ("secrets", list_of(secret_name)),
    SEND_PROXY: ("send_proxy", switch),
}
_NOT_INHERITED = ("path", "redirect", "redirect_from", "strip_path")
NODE_LABELS: Readers = {ROUTER: ("router", choice({"true": True, "false": False}))}
# --- what users declare ----------------------------------------------------------------------------------------------


class DeclaredRoute(Object, frozen=True):
    """One route of a service, with what it inherits. `port` 0: the image's exposed port.

    A *listener* is a port and protocol of the tasks. That of the first route is called "". Each other one has the name
    of the first route that leads to it.
    """

    hosts: tuple[str, ...]
    path: str = ""
    port: int = 0
    protocol: str = "http"  # or h2c or https
    listener: str = ""
    rules: RouteRules = NO_RULES


class Routing(Object, frozen=True):
    """A service's labels. `secrets` hold the certificate of all its names."""

    routes: tuple[DeclaredRoute, ...]
    secrets: tuple[str, ...] = ()

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(host for route in self.routes for host in route.hosts))

    @property
    def claims(self) -> list[tuple[str, str]]:
        """Each name and path."""
        return [(host, route.path) for route in self.routes for host in route.hosts]

    @property
    def listeners(self) -> dict[str, tuple[int, str]]:
        """The port and protocol of each listener that gets requests."""
        return {route.listener: (route.port, route.protocol) for route in self.routes if route.rules.needs_tasks}


def level_of(name: str, text: str) -> int:
    """The feature level that a service's label needs. An older router would serve the route without its rules."""
    is_old = name in (HOST, PATH, PORT, CERTIFICATE) or (name == PROTOCOL and text != "https")
    return levels.V0_5 if is_old or not name.startswith(PREFIX) else levels.V0_6


def read_routing(labels: Mapping[str, str]) -> Routing | None:
    """What a service's labels ask for; None if they ask for no name. Raises ValueError."""
    groups = _by_route(labels)
    first = _values(groups.pop(""), PREFIX, SERVICE_LABELS)
    if HOST not in labels:
        if idle := [name for name in labels if name.startswith(PREFIX) and name != SEND_PROXY]:
            raise ValueError(f"label {min(idle):.300} has no effect without {HOST}")
        return None
    declared = {"": first}
    inherited = {field: value for field, value in first.items() if field not in _NOT_INHERITED}
    for name, group in sorted(groups.items()):
        own = _values(group, f"{ROUTES_PREFIX}{name}.", _ROUTE_LABELS)
        declared[name] = inherited | own | {"headers": first["headers"] | own["headers"]}
    if any("identity" in it for it in declared.values()) and not any("forward_auth" in it for it in declared.values()):
        raise ValueError(f"label {FORWARD_AUTH_HEADERS} has no effect without {FORWARD_AUTH}")
    listeners: dict[tuple[int, str], str] = {}
    found = tuple(route for name, values in declared.items() for route in _routes(name, values, listeners))
    return _checked(Routing(found, first.get("secrets", ())))


def _by_route(labels: Mapping[str, str]) -> dict[str, dict[str, str]]:
    groups: dict[str, dict[str, str]] = {"": {}}
    for name, text in labels.items():
        further = _FURTHER.fullmatch(name)
        if further is None and name.startswith(ROUTES_PREFIX):
            raise ValueError(
                f"label {name:.300}: write {ROUTES_PREFIX}NAME.LABEL, with up to 24 of a-z, 0-9, _ and - as the name"
            )
        groups.setdefault(further[1] if further else "", {})[name] = text
    if len(groups) - 1 > MAX_ROUTES:
        raise ValueError(f"the labels declare {len(groups) - 1:,} further routes, but the limit is {MAX_ROUTES}")
    return groups


def _values(labels: Mapping[str, str], prefix: str, readers: Readers) -> dict[str, Any]:
    """The values of one route's labels, which begin with `prefix`."""
    start = HEADER_PREFIX.replace(PREFIX, prefix)
    plain = {name: text for name, text in labels.items() if not name.startswith(start)}
    values = parse(plain, {name.replace(PREFIX, prefix): reader for name, reader in readers.items()})
    headers = {"strict-transport-security": values["hsts"]} if "hsts" in values else {}
    for name in sorted(labels.keys() - plain.keys()):
        try:
            if (header := route_rules.read_header_name(name.removeprefix(start))) in headers:
                raise ValueError("another label sets this header")
            headers[header] = route_rules.read_header_value(labels[name])
        except ValueError as error:
            raise ValueError(f"label {name:.300}: {error}") from None
    if values.get("strip_path") and not values.get("path"):
        raise ValueError(f"label {prefix}strip_path has no effect without {prefix}path")
    return values | {"headers": headers}


def _routes(name: str, values: dict[str, Any], listeners: dict[tuple[int, str], str]) -> Iterator[DeclaredRoute]:
    """The route, and one for the names that redirect to it."""
    hosts, path, headers = values["hosts"], values.get("path", ""), tuple(sorted(values["headers"].items()))
    fields = {field: values[field] for field in RouteRules.__struct_fields__ if field in values} | {"headers": headers}
    target = values.get("port", 0), values.get("protocol", "http")
    yield DeclaredRoute(hosts, path, *target, listeners.setdefault(target, name), RouteRules(**fields))
    if others := values.get("redirect_from"):
        if hosts[0].startswith("*"):
            raise ValueError(f"label {REDIRECT_FROM} leads to the route's first name, which must not be a wildcard")
        yield DeclaredRoute(others, path, rules=RouteRules(redirect=f"https://{hosts[0]}{path}", headers=headers))


def _checked(wanted: Routing) -> Routing:
    (host, path), count = Counter(wanted.claims).most_common(1)[0]
    if count > 1:
        raise ValueError(f"the labels declare {host}{path} twice; give each route its own host or path")
    for route in wanted.routes:
        sizes = [len(name) + len(value) for name, value in route.rules.headers]
        if len(sizes) > route_rules.MAX_HEADERS or sum(sizes) > route_rules.MAX_HEADER_BYTES:
            raise ValueError(
                f"labels {HEADER_PREFIX}*: a route has {len(sizes):,} headers with {sum(sizes):,} bytes, "
                f"but the limits are {route_rules.MAX_HEADERS} and {route_rules.MAX_HEADER_BYTES:,}"
            )
        if _loops(route):
            raise ValueError(f"label {REDIRECT}: {route.rules.redirect} leads back to the same route")
    return wanted


def _loops(route: DeclaredRoute) -> bool:
    if route.rules.needs_tasks:
        return route.rules.redirect == (route.path or "/")
    target = urlsplit(route.rules.redirect)
    return target.netloc.lower() in route.hosts and f"{target.path}/".startswith(f"{route.path}/")


def routing(labels: Mapping[str, str]) -> Routing | None:
    """The routing of a stored service. Malformed labels, which an older release may have stored, give None."""
    if HOST not in labels:
        return None
    return _routing(tuple(item for item in labels.items() if item[0].startswith(PREFIX)))


@lru_cache(maxsize=8192)
def _routing(labels: tuple[tuple[str, str], ...]) -> Routing | None:
    try:
        return read_routing(dict(labels))
    except ValueError:
        return None


def is_router(node: Node) -> bool:
    """Whether the managers have made this node a router."""
    return node.spec.labels.get(ROUTER) == "true"


# --- between the leader and the routers ------------------------------------------------------------------------------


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

    @property
    def target(self) -> TaskListener:
        return TaskListener(self.service_id, self.service_name, self.listener, self.port, self.protocol)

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

    @property
    def needs(self) -> int:
        return levels.V0_5


class RouterNews(SessionMessage, frozen=True, tag="router"):
    """From a router."""

    report: RouterReport

    @property
    def needs(self) -> int:
        return levels.V0_5


# --- stored objects; the API never returns them ----------------------------------------------------------------------


class RouterState(Stored, frozen=True):
    """The last report of the router whose node has this id."""

    KIND: ClassVar[str] = "router"

    report: RouterReport = always(RouterReport)


# --- the API's answers -----------------------------------------------------------------------------------------------


class RouteStatus(Object, frozen=True):
    """`problems` say why the route does not work, and `warnings` what needs attention although it works."""

    host: str = always(str)
    path: str = always(str)
    service_id: str = always(str)
    service_name: str = always(str)
    port: int = always(int)
    protocol: str = always(str)
    tasks: int = always(int)  # running
    state: str = always(str)  # ready, pending (its problems should pass without help) or failing
    certificate: CertificateStatus = always(CertificateStatus)
    problems: list[str] = always(list)
    warnings: list[str] = always(list)
    guards: list[str] = always(list)  # of allow, basic_auth and forward_auth
    redirect: str = always(str)


class RouterStatus(Object, frozen=True):
    node_id: str = always(str)
    hostname: str = always(str)
    addr: str = always(str)
    state: str = always(str)  # ready, updating (it lacks the latest table), failing or down
    version: str = always(str)
    error: str = always(str)


class FloatingStatus(Object, frozen=True):
    """A floating address, with the hostnames of the routers that are up and hold it, or could."""

    address: str = always(str)
    holders: list[str] = always(list)
    standby: list[str] = always(list)
    problem: str = always(str)


class RouteList(Object, frozen=True):
    """Routes by name and path, and routers by hostname."""

    routes: list[RouteStatus] = always(list)
    routers: list[RouterStatus] = always(list)
    own_proxies: list[OwnProxy] = []
    floating: list[FloatingStatus] = []
