"""Computes the table that routers get, from the store alone. Other nodes get no table, and so no keys."""

from __future__ import annotations

import hashlib
from functools import lru_cache

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control.routes import precedence, routed
from swarm_agent.manager.control.site_certificates import settings_of
from swarm_agent.manager.feeds import Feed
from swarm_agent.model.certificates import Certificate, Issuers
from swarm_agent.model.objects import Cluster, Node, Service
from swarm_agent.model.routes import HOST, HttpRoute, Routes, RouteTable, ServedCertificate, is_router
from swarm_agent.store.view import Change, Reader


def message_for(view: Reader, node: Node) -> Routes | None:
    """What a node must serve. Nodes hear nothing in a cluster that never had a router."""
    if view.get(Issuers, Issuers.ID) is None:
        return None
    return Routes(table=route_table(view) if is_router(node) else None)


def _matters(change: Change) -> bool:
    if change.kind is Service:
        return any(one is not None and HOST in one.spec.labels for one in (change.old, change.new))
    return change.kind is not Issuers or change.old is None


FEED = Feed(kinds=(Service, Certificate, Issuers, Cluster), compute=message_for, matters=_matters)


def route_table(view: Reader) -> RouteTable | None:
    """The routers' table; None until the leader has made the keys. So every table has the thumbprint."""
    issuers = view.get(Issuers, Issuers.ID)
    if issuers is None:
        return None
    settings, _ = settings_of(view)
    routes = _routes(view)
    certificates = _certificates(view, sorted({route.host for route in routes}))
    table = RouteTable(
        routes=routes,
        thumbprint=issuers.thumbprint,
        trusted_proxies=settings.trusted_proxies,
        proxy_protocol=settings.proxy_protocol,
        access_log=settings.access_log,
    )
    content = msgspec.msgpack.encode([table, [(one.id, one.names) for one in certificates]])
    return replace(table, certificates=certificates, digest=hashlib.sha256(content).hexdigest()[:32])


def _routes(view: Reader) -> tuple[HttpRoute, ...]:
    """One route for each name and path, sorted by both."""
    found: dict[tuple[str, str], HttpRoute] = {}
    for service, wanted in sorted(routed(view), key=lambda pair: precedence(pair[0])):
        for host in wanted.hosts:
            route = HttpRoute(host, wanted.path, service.id, service.spec.name, wanted.port, wanted.protocol)
            found.setdefault((host, wanted.path), route)
    return tuple(found[key] for key in sorted(found))


def _certificates(view: Reader, hosts: list[str]) -> tuple[ServedCertificate, ...]:
    """The names' certificates. Names that share one, from a secret, share an entry."""
    names: dict[tuple[str, str], list[str]] = {}
    for host in hosts:
        record = view.get(Certificate, host)
        if record is not None and record.chain:
            names.setdefault((record.chain, record.private_key), []).append(host)
    return tuple(ServedCertificate(id_of(chain), tuple(served), chain, key) for (chain, key), served in names.items())


@lru_cache(maxsize=4096)
def id_of(chain: str) -> str:
    """The id of a certificate."""
    return hashlib.sha256(chain.encode()).hexdigest()
