"""Computes the table that routers get, from the store alone. Other nodes get no table, and so no keys."""

from __future__ import annotations

import contextlib
import hashlib
from functools import lru_cache

import msgspec
from msgspec.structs import replace

from swarm_agent.access.previews import find_login_setup
from swarm_agent.manager.allocator.ports import router_ports
from swarm_agent.manager.control.maintenance import list_maintenance_orders
from swarm_agent.manager.control.route_labels import is_referenced
from swarm_agent.manager.control.route_versions import list_withheld
from swarm_agent.manager.control.routes import authorizer_of, list_served, users_of, wants_tasks
from swarm_agent.manager.control.site_certificates import settings_of
from swarm_agent.manager.control.site_pages import read_error_page
from swarm_agent.manager.feeds import Feed
from swarm_agent.model.network.rows import HTTPS_PORT
from swarm_agent.model.objects import Cluster, Config, Node, Secret, Service, Task
from swarm_agent.model.routing.certificates import Certificate, Issuers
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.routing.route_messages import HttpRoute, OwnProxy, Routes, RouteTable, ServedCertificate
from swarm_agent.model.routing.route_rules import NO_RULES, Pairs
from swarm_agent.model.routing.routes import HOST, SEND_PROXY, DeclaredRoute, is_router
from swarm_agent.model.routing.versions import find_former_routes, is_switching
from swarm_agent.model.service.extensions import port_addresses, publish_nodes
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.stack.previews import PreviewSetup
from swarm_agent.store.view import Change, Reader


def message_for(view: Reader, node: Node) -> Routes | None:
    """What a node must serve. Nodes hear nothing in a cluster that never had a router."""
    if view.get(Issuers, Issuers.ID) is None:
        return None
    return Routes(table=route_table(view) if is_router(node) else None)


def _matters(view: Reader, change: Change) -> bool:
    if change.kind is Task:
        return _may_move_routes(view, change.new or change.old)
    if change.kind is Service:
        if change.old is not None and change.old.former_routes:
            return True
        specs = [one.spec for one in (change.old, change.new) if one is not None]
        # A service without a route can still hide the one that a forward auth meant.
        return any(HOST in it.labels or router_ports(it) or is_referenced(view, it.name) for it in specs)
    if change.kind in (Secret, Config):
        return is_referenced(view, (change.new or change.old).spec.name)
    return change.kind is not Issuers or change.old is None


def _may_move_routes(view: Reader, task: Task) -> bool:
    if (service := view.get(Service, task.service_id)) is None:
        return False
    has_giver = any(view.get(Service, giver_id) for giver_id in service.takes_routes_from)
    return has_giver or is_switching(service) or find_former_routes(service, task) is not None


FEED = Feed(
    kinds=(Service, Task, Secret, Config, Certificate, Issuers, Cluster, Maintenance, PreviewSetup),
    compute=message_for,
    matters=_matters,
)


def route_table(view: Reader) -> RouteTable | None:
    """The routers' table; None until the leader has made the keys. So every table has the thumbprint."""
    issuers = view.get(Issuers, Issuers.ID)
    if issuers is None:
        return None
    settings, _ = settings_of(view)
    routes, proxies = _routes(view), own_proxies(view)
    ids = {route.service_id for route in routes} | {proxy.service_id for proxy in proxies}
    certificates = _certificates(view, sorted({route.host for route in routes}))
    withheld = sorted(id_ for service in view.find(Service, routed="yes") for id_ in list_withheld(view, service))
    table = RouteTable(
        routes=routes,
        thumbprint=issuers.thumbprint,
        trusted_proxies=settings.trusted_proxies,
        proxy_protocol=settings.proxy_protocol,
        access_log=settings.access_log,
        own_proxies=proxies,
        stopped=tuple(sorted(id_ for id_ in ids if _is_stopped(view, id_))),
        stacks=_list_stacks(view, ids),
        error_pages=_list_error_pages(view, routes),
        maintenance=list_maintenance_orders(view),
        withheld=tuple(withheld),
    )
    content = msgspec.msgpack.encode([table, [(one.id, one.names) for one in certificates]])
    return replace(table, certificates=certificates, digest=hashlib.sha256(content).hexdigest()[:32])


def _routes(view: Reader) -> tuple[HttpRoute, ...]:
    """One route for each name and path, sorted by both."""
    found = []
    resolved: dict[tuple[str, DeclaredRoute], HttpRoute] = {}
    for (host, _), (service, declared) in sorted(list_served(view).items()):
        if (service.id, declared) not in resolved:
            resolved[service.id, declared] = _resolved(view, service, declared)
        found.append(replace(resolved[service.id, declared], host=host))
    return tuple(found)


def _resolved(view: Reader, service: Service, declared: DeclaredRoute) -> HttpRoute:
    # msgspec leaves out only the default object itself. Managers of two releases must compute the same digest.
    spec, rules = service.spec, NO_RULES if declared.rules == NO_RULES else declared.rules
    route = HttpRoute(
        "", declared.path, service.id, spec.name, declared.port, declared.protocol, declared.listener, rules
    )
    with contextlib.suppress(ValueError):  # the guard then admits nobody, and the route's status says why
        if rules.basic_auth:
            route = replace(route, users=users_of(view, spec, rules.basic_auth))
        if rules.forward_auth:
            route = replace(route, authorizer=authorizer_of(view, spec, rules.forward_auth))
    if rules.error_page:
        with contextlib.suppress(ValueError):  # the route then has the plain answers, and a warning
            route = replace(route, error_page_id=read_error_page(view, spec, rules.error_page)[0])
    setup = find_login_setup(view, spec)
    return route if setup is None else _add_preview_login(route, setup)


def _add_preview_login(route: HttpRoute, setup: PreviewSetup) -> HttpRoute:
    """A request has one Authorization header, so the login replaces the route's own users. Its other guards stay."""
    users = ((setup.login.user, setup.login.hashed),) if setup.login is not None else ()
    return replace(route, users=users, rules=replace(route.rules, basic_auth=setup.id, pass_preflight=False))


def _list_error_pages(view: Reader, routes: tuple[HttpRoute, ...]) -> Pairs:
    pages = set()
    for route in routes:
        if route.error_page_id and (service := view.get(Service, route.service_id)):
            pages.add(read_error_page(view, service.spec, route.rules.error_page))
    return tuple(sorted(pages))


def own_proxies(view: Reader) -> tuple[OwnProxy, ...]:
    """The services that publish a port of the routers."""
    found = [
        OwnProxy(
            service.id,
            service.spec.name,
            port.published_port,
            port_addresses(service.spec.labels, service.spec.endpoint_spec, port),
            publish_nodes(service.spec.labels),
            port.published_port == HTTPS_PORT and service.spec.labels.get(SEND_PROXY) in ("true", "on"),
        )
        for service in view.all(Service)
        for port in router_ports(service.spec)
    ]
    return tuple(sorted(found, key=lambda one: (one.published, one.service_id)))


def _is_stopped(view: Reader, service_id: str) -> bool:
    service = view.get(Service, service_id)
    return service is not None and not wants_tasks(service)


def _list_stacks(view: Reader, service_ids: set[str]) -> Pairs:
    services = (view.get(Service, service_id) for service_id in sorted(service_ids))
    return tuple((service.id, stack_in(service.spec.labels)) for service in services if service is not None)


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
