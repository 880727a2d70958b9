"""HTTPS by hostname: the labels, the table that routers get, what they report, and what the API shows.

A *route* is a name and a path prefix that lead to a service. A *router* is a node with the label `swarm.http.router`.
Managers set that label, not the host, because routers get all private keys.

    service labels   swarm.http.host          names, comma-separated; `*.example.com` stands for one more label
                     swarm.http.path          a path prefix; it matches whole segments and is passed on unchanged
                     swarm.http.port          the tasks' port; the default is the image's exposed port
                     swarm.http.protocol      http (default), or h2c or grpc for HTTP/2 without TLS
                     swarm.http.certificate   secrets, comma-separated, that hold a chain and its key as PEM
    node label       swarm.http.router        true or false
    cluster labels   see router_settings.py

The leader sends each router the complete `RouteTable` whenever it changes. The router answers with a `RouterReport`.
Tasks are not in the table: routers learn them from gossip.

    GET  /swarm-agent/v1/routes              RouteList               swarmctl route ls [NAME]
    GET  /swarm-agent/v1/routes/ca           {"Certificate": PEM}    swarmctl route ca
    POST /swarm-agent/v1/routes/NAME/renew                           swarmctl route renew NAME
    GET  /swarm, POST /swarm/update          the cluster's labels    swarmctl route set [SETTING=VALUE…]
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import ClassVar

from . import levels
from .base import Object, always
from .certificates import CertificateStatus
from .http_labels import PREFIX, Readers, choice, items, list_of, parse, secret_name
from .message import SessionMessage
from .objects import Node, Stored

HOST = "swarm.http.host"
PATH = "swarm.http.path"
PORT = "swarm.http.port"
PROTOCOL = "swarm.http.protocol"
CERTIFICATE = "swarm.http.certificate"

ROUTER = "swarm.http.router"

CHALLENGE_PATH = "/.well-known/acme-challenge/"

MAX_NAMES = 100  # of one service
MAX_PATH = 255  # characters

_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_NAME = re.compile(rf"(?:\*\.)?(?:{_LABEL}\.)*(?=[a-z]){_LABEL}")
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


SERVICE_LABELS: Readers = {
    HOST: ("hosts", read_names),
    PATH: ("path", read_path),
    PORT: ("port", _read_port),
    PROTOCOL: ("protocol", choice({"http": "http", "h2c": "h2c", "grpc": "h2c"})),
    CERTIFICATE: ("secrets", list_of(secret_name)),
}
NODE_LABELS: Readers = {ROUTER: ("router", choice({"true": True, "false": False}))}
# --- what users declare ----------------------------------------------------------------------------------------------


class Routing(Object, frozen=True):
    """A service's labels. `port` 0: the image's exposed port. `protocol`: http or h2c."""

    hosts: tuple[str, ...]
    path: str = ""
    port: int = 0
    protocol: str = "http"
    secrets: tuple[str, ...] = ()


def read_routing(labels: Mapping[str, str]) -> Routing | None:
    """What a service's labels ask for; None if they ask for nothing. Raises ValueError."""
    values = parse(labels, SERVICE_LABELS)
    if values and HOST not in labels:
        raise ValueError(
            f"label {min(name for name in labels if name.startswith(PREFIX))} has no effect without {HOST}"
        )
    return Routing(**values) if values else None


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


class HttpRoute(Object, frozen=True):
    """One name and path prefix. An exact name wins over a wildcard, and then the longest prefix wins."""

    host: str
    path: str  # "" or "/a/b", which matches /a/b and /a/b/…, but not /a/bc
    service_id: str
    service_name: str
    port: int = 0  # 0: the image's exposed port
    protocol: str = "http"  # or h2c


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


class RouterReport(Object, frozen=True):
    """A router's complete state. It is sent at the start of a session and when it changes. Managers store it."""

    digest: str = ""  # of the table that the proxy serves now
    error: str = ""  # why the proxy does not run, or does not serve the latest table
    version: str = ""  # the proxy's
    problems: dict[str, str] = {}  # by service id: why its running tasks get no requests, such as an unknown port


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


class RouterStatus(Object, frozen=True):
    node_id: str = always(str)
    hostname: str = always(str)
    addr: str = always(str)
    state: str = always(str)  # ready, updating (it lacks the latest table), failing or down
    version: str = always(str)
    error: str = always(str)


class RouteList(Object, frozen=True):
    """Routes by name and path, and routers by hostname."""

    routes: list[RouteStatus] = always(list)
    routers: list[RouterStatus] = always(list)
