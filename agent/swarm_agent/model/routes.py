"""HTTPS by hostname: the labels, the table that routers get, what they report, and what the API shows.

A *route* is a name and a path prefix that lead to a service. A *router* is a node with the label `swarm.http.router`.
Managers set that label, not the host, because routers get all private keys.

    service labels   swarm.http.host          names, comma-separated; `*.example.com` stands for one more label
                     swarm.http.path          a path prefix; it matches whole segments and is passed on unchanged
                     swarm.http.port          the tasks' port; the default is the image's exposed port
                     swarm.http.protocol      http (default), or h2c or grpc for HTTP/2 without TLS
                     swarm.http.certificate   secrets, comma-separated, that hold a chain and its key as PEM
    node label       swarm.http.router        true or false
    cluster labels   see `RouterSettings`

The leader sends each router the complete `RouteTable` whenever it changes. The router answers with a `RouterReport`.
Tasks are not in the table: routers learn them from gossip.

    GET  /swarm-agent/v1/routes              RouteList               swarmctl route ls [NAME]
    GET  /swarm-agent/v1/routes/ca           {"Certificate": PEM}    swarmctl route ca
    POST /swarm-agent/v1/routes/NAME/renew                           swarmctl route renew NAME
    GET  /swarm, POST /swarm/update          the cluster's labels    swarmctl route set [SETTING=VALUE…]
"""

from __future__ import annotations

import enum
import ipaddress
import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, ClassVar, TypeVar
from urllib.parse import urlsplit

from . import levels
from .base import Object, always
from .message import SessionMessage
from .objects import Node, Stored

T = TypeVar("T")

PREFIX = "swarm.http."

HOST = "swarm.http.host"
PATH = "swarm.http.path"
PORT = "swarm.http.port"
PROTOCOL = "swarm.http.protocol"
CERTIFICATE = "swarm.http.certificate"

ROUTER = "swarm.http.router"

ACME_DIRECTORY = "swarm.http.acme.directory"
ACME_CA = "swarm.http.acme.ca"
ACME_CONTACT = "swarm.http.acme.contact"
ACME_EAB_ID = "swarm.http.acme.eab_id"
ACME_EAB_SECRET = "swarm.http.acme.eab_secret"
CHECK_NAMES = "swarm.http.check_names"
LOCAL_CA = "swarm.http.local_ca"
TRUSTED_PROXIES = "swarm.http.trusted_proxies"
PROXY_PROTOCOL = "swarm.http.proxy_protocol"
ACCESS_LOG = "swarm.http.access_log"

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
CHALLENGE_PATH = "/.well-known/acme-challenge/"

LOCAL_DOMAINS = ("localhost", "test", "internal", "home.arpa", "local", "example", "invalid")
"""Domains that are reserved, so that no public CA signs names in them. The local CA can sign only these."""

MAX_NAMES = 100  # of one service
MAX_PATH = 255  # characters

_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_NAME = re.compile(rf"(?:\*\.)?(?:{_LABEL}\.)*(?=[a-z]){_LABEL}")
_PATH = re.compile(r"(?:/[A-Za-z0-9._~-]+)*")
_SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_MAIL = re.compile(r"[A-Za-z0-9._+=-]{1,64}@[A-Za-z0-9.-]{1,253}")
_VISIBLE = re.compile(r"[!-~]{1,1024}")


# --- parsers of single values; they raise ValueError for invalid input -----------------------------------------------


def _items(text: str) -> list[str]:
    return list(dict.fromkeys(part.strip(" ") for part in text.split(",")))


def read_names(text: str) -> tuple[str, ...]:
    """Parse comma-separated DNS names into lower case. The result holds only a-z, 0-9, "-", "." and a leading "*."."""
    names = _items(text)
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


def _choice(meanings: Mapping[str, T]) -> Callable[[str], T]:
    def read(text: str) -> T:
        if text not in meanings:
            raise ValueError(f"{text!r:.300} is not one of {', '.join(meanings)}")
        return meanings[text]

    return read


def _matching(pattern: re.Pattern[str], what: str) -> Callable[[str], str]:
    def read(text: str) -> str:
        if not pattern.fullmatch(text):
            raise ValueError(f"{text!r:.300} is not {what}")
        return text

    return read


def _list_of(read: Callable[[str], str]) -> Callable[[str], tuple[str, ...]]:
    return lambda text: tuple(read(item) for item in _items(text))


def _read_subnet(text: str) -> str:
    try:
        if "%" not in text:  # Python accepts any text as an IPv6 zone
            return str(ipaddress.ip_network(text))
    except ValueError:
        pass
    raise ValueError(f"{text!r:.300} is not an IP address or network, such as 10.0.0.5 or 10.0.0.0/24")


def _read_url(text: str) -> str:
    parts = urlsplit(text)
    if not _VISIBLE.fullmatch(text) or parts.scheme != "https" or not parts.hostname or parts.port == 0:
        raise ValueError(f"{text!r:.300} is not an https:// address")
    return text


def _read_roots(text: str) -> str:
    if "PRIVATE KEY" in text or "-----BEGIN CERTIFICATE-----" not in text:
        raise ValueError("the value must be certificates as PEM text, without a key")
    return text


_switch = _choice({"on": True, "off": False, "true": True, "false": False})
_secret_name = _matching(_SECRET, "the name of a secret")

Readers = Mapping[str, tuple[str, Callable[[str], Any]]]
"""By label: the field that it sets, and its parser."""

SERVICE_LABELS: Readers = {
    HOST: ("hosts", read_names),
    PATH: ("path", read_path),
    PORT: ("port", _read_port),
    PROTOCOL: ("protocol", _choice({"http": "http", "h2c": "h2c", "grpc": "h2c"})),
    CERTIFICATE: ("secrets", _list_of(_secret_name)),
}
NODE_LABELS: Readers = {ROUTER: ("router", _choice({"true": True, "false": False}))}
CLUSTER_LABELS: Readers = {
    ACME_DIRECTORY: ("directory", _read_url),
    ACME_CA: ("directory_ca", _read_roots),
    ACME_CONTACT: ("contacts", _list_of(_matching(_MAIL, "a mail address"))),
    ACME_EAB_ID: ("eab_id", _matching(_VISIBLE, "a key id")),
    ACME_EAB_SECRET: ("eab_secret", _secret_name),
    CHECK_NAMES: ("check_names", _switch),
    LOCAL_CA: ("local_ca", _switch),
    TRUSTED_PROXIES: ("trusted_proxies", _list_of(_read_subnet)),
    PROXY_PROTOCOL: ("proxy_protocol", _switch),
    ACCESS_LOG: ("access_log", _switch),
}


def parse(labels: Mapping[str, str], readers: Readers) -> dict[str, Any]:
    """The values of the labels below `swarm.http.`, by field. Raises ValueError for an unknown or malformed one."""
    values = {}
    for name, text in labels.items():
        if not name.startswith(PREFIX):
            continue
        if name not in readers:
            raise ValueError(f"label {name:.300} is not known here; use one of {', '.join(readers)}")
        field, read = readers[name]
        try:
            values[field] = read(text)
        except ValueError as error:
            raise ValueError(f"label {name}: {error}") from None
    return values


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


def is_local(name: str) -> bool:
    """Whether the name lies in a domain that no public CA signs."""
    return any(name == domain or name.endswith(f".{domain}") for domain in LOCAL_DOMAINS)


class RouterSettings(Object, frozen=True):
    """The cluster's labels (CLUSTER_LABELS)."""

    directory: str = LETS_ENCRYPT
    directory_ca: str = ""  # PEM roots that verify the directory's server; "": the public roots
    contacts: tuple[str, ...] = ()  # mail addresses
    eab_id: str = ""  # external account binding: the key's id …
    eab_secret: str = ""  # … and the name of the secret that holds the key, in base64url
    check_names: bool = True  # off for a leader that cannot reach the cluster's public addresses
    local_ca: bool = True  # off: the ACME directory also signs the names in LOCAL_DOMAINS
    trusted_proxies: tuple[str, ...] = ()  # subnets of load balancers whose X-Forwarded-* headers are kept
    proxy_protocol: bool = False  # those balancers begin each connection with a PROXY header
    access_log: bool = False


def settings(labels: Mapping[str, str]) -> RouterSettings:
    """The settings of a cluster with these labels. Raises ValueError."""
    return RouterSettings(**parse(labels, CLUSTER_LABELS))


def needs_own_certificate(name: str, chosen: RouterSettings) -> str:
    """Why neither the local CA nor ACME can give a name a certificate; "" if one of them can."""
    advice = f"put a certificate into a secret and name it in {CERTIFICATE}"
    if name.startswith("*.") and name.count(".") == 1:
        return f"clients accept no certificate for {name}; use a wildcard with one more label, such as *.shop{name[1:]}"
    if chosen.local_ca and is_local(name):
        return ""
    if name.startswith("*."):
        return f"ACME with HTTP-01 gives no certificate for a wildcard such as {name}; {advice}"
    if "." not in name and chosen.directory == LETS_ENCRYPT:
        return f"no public CA signs {name}; use {name}.internal or another full name, or {advice}"
    return ""


class Provenance(enum.StrEnum):
    """Where a certificate comes from."""

    ACME = "acme"
    LOCAL = "local"
    SECRET = "secret"

    @classmethod
    def of(cls, issued_by: str) -> Provenance:
        """The source that `Certificate.issued_by` stands for."""
        return cls(issued_by) if issued_by in (cls.LOCAL, cls.SECRET) else cls.ACME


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


class Issuers(Stored, frozen=True):
    """The local CA and the ACME account. There is one object of this kind, from the first router on."""

    KIND: ClassVar[str] = "issuers"
    ID: ClassVar[str] = "issuers"

    ca_cert: str = ""
    ca_key: str = ""
    account_key: str = ""
    thumbprint: str = ""
    account_url: str = ""
    registered_with: str = ""  # a digest of the settings that `account_url` belongs to
    orders: list[int] = []  # when the recent orders began, in ns since the epoch

    def __repr__(self) -> str:
        return "Issuers(…)"


class AcmeOrder(Object, frozen=True):
    """An ACME order in progress. A new leader continues it."""

    directory: str
    private_key: str
    url: str = ""  # "" until the CA has accepted the order

    def __repr__(self) -> str:
        return f"AcmeOrder({self.url})"


class Certificate(Stored, frozen=True):
    """What the leader knows about the name that is this object's id. Times are ns since the epoch.

    It outlives the name's routes until the certificate expires, so a service that is created again needs no new order.
    """

    KIND: ClassVar[str] = "certificate"

    chain: str = ""  # "" before the first issue
    private_key: str = ""
    issued_by: str = ""  # "local", "secret", or the address of an ACME directory
    issuer: str = ""  # the issuer's common name
    not_before: int = 0
    not_after: int = 0
    renew_at: int = 0
    advice_at: int = 0  # when to ask the CA for renewal advice (ARI) again; 0: never
    order: AcmeOrder | None = None
    failures: int = 0  # orders that failed in a row
    retry_at: int = 0
    error: str = ""  # why the last order failed
    tried_with: str = ""  # a digest of the settings of that order; other settings end the wait
    misdirected: str = ""  # why the name does not lead to the routers
    doubt: str = ""  # the name leads to the routers, but one of its addresses does not answer

    def __repr__(self) -> str:
        return f"Certificate({self.id})"


# --- the API's answers -----------------------------------------------------------------------------------------------


class CertificateStatus(Object, frozen=True):
    """Times are RFC 3339, or "" if they do not apply."""

    id: str = always(str)  # as in ServedCertificate
    source: str = always(str)  # acme, local or secret
    state: str = always(str)  # valid, pending (none yet), failed (none, and an obstacle is known) or expired
    issuer: str = always(str)
    not_before: str = always(str)
    not_after: str = always(str)
    renew_at: str = always(str)
    retry_at: str = always(str)
    error: str = always(str)  # why the first issue or the renewal fails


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
