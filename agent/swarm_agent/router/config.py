"""Writes HAProxy's configuration and its map of routes (pure). They work with HAProxy 2.6 and later.

HAProxy cannot add a backend at run time. So the configuration declares numbered backends in advance, the *slots*, and a
map leads from name and path to a slot. Only a change of the `Frame` needs a reload.

No label reaches the configuration. Names and paths go into the map, and only after `check` has accepted them.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from swarm_agent.model.routes import CHALLENGE_PATH, HttpRoute, RouteTable

from .plan import ID, Server

FOLDER = Path("/run/swarm-router")  # the systemd unit names it too
FIRST_SLOTS = 128
TRUSTED_HOPS = 3  # load balancers in a row whose X-Forwarded-For is followed
LATENCY_TABLE = "latency"

_NAME = re.compile(r"(\*\.)?[a-z0-9][a-z0-9.-]*")
_PATH = re.compile(r"(/[A-Za-z0-9._~-]+)*")
_WORD = re.compile(r"[A-Za-z0-9_.-]*")
_SUBNET = re.compile(r"[0-9a-f.:]+/[0-9]+")


@dataclass(frozen=True, slots=True)
class Site:
    """Where HAProxy runs. Without a `user`, it keeps the rights that it starts with."""

    folder: Path = FOLDER
    addresses: tuple[str, ...] = ("0.0.0.0", "::")
    http_port: int = 80
    https_port: int = 443
    user: str = ""

    @property
    def config(self) -> Path:
        return self.folder / "haproxy.cfg"

    @property
    def admin_socket(self) -> Path:
        return self.folder / "admin.sock"

    @property
    def master_socket(self) -> Path:
        return self.folder / "master.sock"

    @property
    def routes(self) -> Path:
        return self.folder / "routes.map"

    @property
    def slots(self) -> Path:
        return self.folder / "slots.json"

    @property
    def certificates(self) -> Path:
        return self.folder / "certificates"

    @property
    def certificate_list(self) -> Path:
        return self.certificates / "list"

    @property
    def jail(self) -> Path:
        return self.folder / "jail"


def check(table: RouteTable) -> None:
    """Raise ValueError if a text of the table could mean something to HAProxy. The managers check labels first."""
    texts = [(_WORD, table.thumbprint), *((_SUBNET, subnet) for subnet in table.trusted_proxies)]
    texts += [(_NAME, name) for certificate in table.certificates for name in certificate.names]
    for route in table.routes:
        texts += [(_NAME, route.host), (_PATH, route.path), (ID, route.service_id), (_WORD, route.service_name)]
    for pattern, text in texts:
        if not pattern.fullmatch(text):
            raise ValueError(f"the table of routes has the invalid text {text!r:.100}")


def backend(slot: int) -> str:
    return f"s{slot}"


def route_lines(routes: Iterable[HttpRoute], slots: Mapping[str, int]) -> list[str]:
    """The map's entries. Keys end in a slash, so that a prefix matches whole segments. Longer keys come first."""
    return [
        f"{route.host}{route.path}/ {backend(slots[route.service_id])}:{route.service_id}:{route.service_name}"
        for route in sorted(routes, key=lambda route: (route.host, route.path + "/"), reverse=True)
    ]


def idle(site: Site) -> str:
    """The configuration of a host that routes nothing. The systemd unit writes the same one after a boot."""
    return f"global\n  stats socket {site.admin_socket} mode 600 level admin\n  fd-hard-limit 1024\n"


@dataclass(frozen=True)
class Frame:
    """The part of the configuration that a running HAProxy cannot change. A `closed` one has no ports."""

    site: Site
    slots: int
    thumbprint: str = ""
    trusted: tuple[str, ...] = ()
    proxy_protocol: bool = False
    access_log: bool = False
    closed: bool = False

    @cached_property
    def digest(self) -> str:
        """HAProxy reports it as its description."""
        return hashlib.sha256(f"{self.slots}{self._sections}".encode()).hexdigest()[:16]

    def text(self, servers: Mapping[int, Iterable[Server]]) -> str:
        """The whole configuration, with these servers in the slots."""
        lines = [f"# Written by swarm-agent.\nglobal\n  description {self.digest}", self._sections]
        for slot in range(self.slots):
            lines.append(f"backend {backend(slot)} from tasks")
            lines += [f"  server {server.name} {server.options}" for server in servers.get(slot, ())]
        return "\n".join(lines) + "\n"

    @cached_property
    def _sections(self) -> str:
        return "\n".join((self._global(), _DEFAULTS, self._entry(), self._successor(), _TASKS))

    def _global(self) -> str:
        site = self.site
        confined = f"  user {site.user}\n  chroot {site.jail}\n" if site.user else ""
        return f"""\
  stats socket {site.admin_socket} mode 600 level admin
  fd-hard-limit 65536
  # Fail if another program has the port, instead of sharing its requests.
  noreuseport
  ssl-load-extra-files none
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20
  tune.pattern.cache-size 0
{confined}"""

    def _entry(self) -> str:
        site = self.site
        lines = ["frontend web from common"]
        if self.closed:  # HAProxy takes certificates only for a list that a listener uses
            lines.append(f"bind unix@{site.folder / 'closed.sock'} ssl crt-list {site.certificate_list}")
        for address in () if self.closed else site.addresses:
            only = " v6only" if ":" in address else ""
            lines.append(f"bind {address}:{site.http_port}{only}")
            lines.append(
                f"bind {address}:{site.https_port}{only} ssl crt-list {site.certificate_list} alpn h2,http/1.1"
            )
        lines += [*self._logging(), *self._client(), *self._routing()]
        return "\n  ".join(lines) + "\n"

    def _logging(self) -> list[str]:
        if not self.access_log:
            return []
        return [
            "log stdout len 4096 format raw local0",
            "option dontlognull",
            f"log-format '{_LOG_FORMAT}'",
            "http-request set-var(txn.path) path",
        ]

    def _client(self) -> list[str]:
        """Find the client's address and scheme, and replace all headers that tell them to the task."""
        lines = []
        if self.proxy_protocol and self.trusted:
            lines += [f"acl balancer src {subnet}" for subnet in self.trusted]
            lines.append("tcp-request connection expect-proxy layer4 if balancer")
        lines += ["http-request set-var(txn.client) src", "http-request set-var(txn.scheme) ssl_fc,iif(https,http)"]
        if self.trusted and not self.proxy_protocol:  # a balancer that passes TCP on leaves the client's headers in
            lines += [f"acl trusted var(txn.client) -m ip {subnet}" for subnet in self.trusted]
            lines.append(
                "http-request set-var(txn.scheme) str(https) if trusted { req.hdr(x-forwarded-proto,-1) -i https }"
            )
            lines += [
                f"http-request set-var(txn.client) req.hdr_ip(x-forwarded-for,-{hop}) if trusted"
                for hop in range(1, TRUSTED_HOPS + 1)
            ]
        return [
            *lines,
            "http-request del-header '^(x[-_]forwarded[-_]|x[-_]real[-_]ip$|forwarded$)' -m reg",
            "http-request add-header X-Forwarded-For %[var(txn.client)]",
            "http-request add-header X-Real-IP %[var(txn.client)]",
            "http-request add-header X-Forwarded-Proto %[var(txn.scheme)]",
            "http-request add-header X-Forwarded-Host %[req.hdr(host)]",
        ]

    def _routing(self) -> list[str]:
        lookup = f"concat(,req.path,/),map_beg({self.site.routes})"
        port = "" if self.site.https_port == 443 else f":{self.site.https_port}"
        challenge = (
            f"http-request return status 200 content-type text/plain lf-string '%[path,field(4,/)].{self.thumbprint}' "
            f"if !{{ ssl_fc }} {{ path_reg '^{CHALLENGE_PATH.replace('.', '[.]')}[A-Za-z0-9_-]+$' }}"
        )
        return [
            "http-request set-var(txn.host) req.hdr(host),field(1,:),lower,rtrim(.)",
            f"http-request return status 400 {_page('The Host header is not a name.')} if {{ req.hdr(host) -m sub / }}",
            *([challenge] if self.thumbprint else []),
            "http-request set-var(req.path) path",
            f"http-request set-var(txn.route) var(txn.host),{lookup}",
            "acl routed var(txn.route) -m found",
            "http-request set-var(req.parent) var(txn.host),field(2,.,0) if !routed",
            f"http-request set-var(txn.route) str(*.),concat(,req.parent),{lookup} if !routed",
            f"http-request redirect code 308 location https://%[var(txn.host)]{port}%[pathq] "
            "if routed { var(txn.scheme) -m str http }",
            *_TIMING,
            "use_backend successor if { stopping } { var(txn.scheme) -m str https }",
            *_DISPATCH,
        ]

    def _successor(self) -> str:
        """After a reload, the old process gets no more changes. So it passes its remaining requests to the new one."""
        socket = self.site.jail / "successor.sock"
        dispatch = "\n  ".join((*_TIMING, *_DISPATCH))
        return f"""\
backend successor from common
  http-request set-header X-Forwarded-Route %[var(txn.host)]%[path]/
  http-request set-header X-Forwarded-Wildcard *.%[var(txn.host),field(2,.,0)]%[path]/
  server successor unix@{f"/{socket.name}" if self.site.user else socket} proto h2

frontend predecessors from common
  bind unix@{socket} mode 666 proto h2
  http-request set-var(txn.host) req.hdr(x-forwarded-route),field(1,/)
  http-request set-var(txn.route) req.fhdr(x-forwarded-wildcard),map_beg({self.site.routes})
  http-request set-var(txn.route) req.fhdr(x-forwarded-route),map_beg({self.site.routes})
  http-request del-header X-Forwarded-Route
  http-request del-header X-Forwarded-Wildcard
  {dispatch}
"""


def _page(text: str) -> str:
    return f'content-type "text/plain; charset=utf-8" lf-string "{text}\\n" hdr X-Content-Type-Options nosniff'


def _error(status: int, text: str) -> str:
    return f"http-error status {status} {_page(text)} hdr Cache-Control no-store"


_LOG_FORMAT = (
    '{"time":"%[date,utime(%Y-%m-%dT%H:%M:%SZ)]","client":"%[var(txn.client)]","method":"%[capture.req.method,json]",'
    '"host":"%[var(txn.host),json(utf8s)]","path":"%[var(txn.path),json(utf8s)]","status":%ST,"bytes":%B,"ms":%Ta,'
    '"service":"%[var(txn.route),field(3,:)]","task":"%[srv_name,field(1,.)]","end":"%ts"}'
)

_TIMING = (
    "http-request set-var(txn.start) date(0,ms)",
    # The key is the service, the number of digits of the milliseconds, and their first digit (statistics.py).
    "http-response set-var-fmt(res.ms) %[date(0,ms),sub(txn.start)]",
    "http-response set-var-fmt(res.key) %[var(txn.route),field(2,:)]:%[var(res.ms),length]:%[var(res.ms),bytes(0,1)]",
    f"http-response track-sc0 var(res.key) table {LATENCY_TABLE} if !{{ be_name successor }}",
    "http-response sc-inc-gpc0(0)",
)
_DISPATCH = ("use_backend %[var(txn.route),field(1,:)]", "default_backend unknown")

_COMMON = """\
  mode http
  timeout connect 2s
  timeout http-request 30s
  timeout http-keep-alive 2m
  timeout client 1h
  timeout server 1h
  timeout tunnel 24h
  timeout client-fin 30s
  timeout server-fin 30s
  option tcpka
  clitcpka-idle 60s
  srvtcpka-idle 60s
  # At a reload, close a kept-alive connection with its next response. Its client may be sending a request right now.
  option idle-close-on-response
"""

_DEFAULTS = f"defaults common\n{_COMMON}"

_TASKS = f"""\
backend unknown from common
  http-request return status 404 {_page("No service has a route for %[var(txn.host)] and this path.")}

backend {LATENCY_TABLE} from common
  stick-table type string len 72 size 200k store gpc0

defaults tasks
{_COMMON}\
  balance roundrobin
  http-reuse safe
  retries 3
  option redispatch 1
  retry-on conn-failure empty-response
  # A request that reached a task is repeated only if its method is safe.
  http-request disable-l7-retry unless {{ method GET HEAD OPTIONS }}
  http-request return status 503 {_page("The service for %[var(txn.host)] has no running task.")} \
hdr Cache-Control no-store if {{ be_name,nbsrv eq 0 }}
  {_error(502, "The service for %[var(txn.host)] gave no valid answer.")}
  {_error(503, "The service for %[var(txn.host)] does not accept connections.")}
  {_error(504, "The service for %[var(txn.host)] did not answer in time.")}
"""
