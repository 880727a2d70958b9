"""Checks the labels below `swarm.http.` (model/routes.py), and says which service holds a name and path.

Older releases stored such labels unchecked. So a change that leaves them as they are is not refused for their form.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.manager.predicates import mode_of
from swarm_agent.model import http_labels, limits, predefined, routes
from swarm_agent.model.certificates import Certificate
from swarm_agent.model.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, concerning
from swarm_agent.model.objects import Node, Secret, Service
from swarm_agent.model.routes import Routing
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .route_labels import changes, named_secret, refusing
from .site_certificates import check_certificate

NO_ROUTER = "no host runs a router: set swarm_router: true in the inventory and run site.yml"


# --- reading ---------------------------------------------------------------------------------------------------------


def routed(view: Reader) -> list[tuple[Service, Routing]]:
    """All services with valid routing labels."""
    return _with_routing(view.find(Service, routed="yes"))


def claimants(view: Reader, host: str) -> list[tuple[Service, Routing]]:
    """The services that ask for a name, the strongest claim first."""
    return sorted(_with_routing(view.find(Service, http_host=host)), key=lambda pair: precedence(pair[0]))


def _with_routing(services: list[Service]) -> list[tuple[Service, Routing]]:
    return [(service, wanted) for service in services if (wanted := routes.routing(service.spec.labels)) is not None]


def precedence(service: Service) -> tuple[bool, str, str]:
    """Orders equal claims. An automatic rollback can bring back a name that another service has taken meanwhile."""
    rolled_back = service.update_status is not None and service.update_status.state.startswith("rollback")
    return rolled_back, service.created_at, service.id


def holder(view: Reader, host: str, path: str) -> Service | None:
    """The service that gets the requests for this name and path."""
    return next((service for service, wanted in claimants(view, host) if wanted.path == path), None)


def warnings(view: Reader, spec: ServiceSpec) -> list[str]:
    """What the client that declares this service should be told."""
    wanted = routes.routing(spec.labels)
    if wanted is None or view.find(Node, router="yes"):
        return []
    return [f"{wanted.hosts[0]} is not served, because {NO_ROUTER}"]


# --- checks ----------------------------------------------------------------------------------------------------------


@concerning("Labels")
def check_service(tx: Tx, spec: ServiceSpec, stored: Service | None = None) -> None:
    """Raise InvalidArgument, AlreadyExists or FailedPrecondition. `stored`: the service that the spec changes."""
    changed = changes(tx, spec.labels, stored.spec.labels if stored is not None else {})
    with refusing():
        wanted = routes.read_routing(spec.labels) if changed else routes.routing(spec.labels)
    if wanted is None and _on_containers(spec) and (stored is None or not _on_containers(stored.spec)):
        raise InvalidArgument(
            f"label {routes.HOST} has no effect on containers; make it a label of the service "
            "(--label, or deploy.labels in a stack file)"
        )
    if wanted is None:
        return
    _check_reachable(spec)
    _check_claims(tx, wanted, stored)
    if changed:
        _check_room(tx, wanted, stored)
        check_certificate(tx, spec, wanted)


def _on_containers(spec: ServiceSpec) -> bool:
    container = spec.task_template.container_spec
    return container is not None and routes.HOST in container.labels


def _check_reachable(spec: ServiceSpec) -> None:
    if mode_of(spec).is_job:
        raise InvalidArgument(f"label {routes.HOST}: a job cannot get requests; use mode replicated or global")
    for network in spec.task_template.networks:
        if network.target in predefined.ALONE:
            raise InvalidArgument(f"label {routes.HOST}: routers cannot reach tasks on network {network.target}")


def _check_claims(view: Reader, wanted: Routing, stored: Service | None) -> None:
    for host in wanted.hosts:
        other = holder(view, host, wanted.path)
        if other is not None and (stored is None or other.id != stored.id):
            raise AlreadyExists(
                f"label {routes.HOST}: service {other.spec.name} already serves {host}{wanted.path}; "
                f"remove the name there first, or set another {routes.PATH}"
            )


def _check_room(view: Reader, wanted: Routing, stored: Service | None) -> None:
    before = routes.routing(stored.spec.labels) if stored is not None else None
    added = len(wanted.hosts) - (len(before.hosts) if before is not None else 0)
    total = added + sum(len(one.hosts) for _, one in routed(view)) if added > 0 else 0
    if total > limits.ROUTES.most:
        raise InvalidArgument(f"label {routes.HOST}: {limits.refusal(limits.ROUTES, total)}")


def check_node(view: Reader, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Check a node's new labels. Raises InvalidArgument, FailedPrecondition."""
    if changes(view, labels, stored):
        with refusing():
            http_labels.parse(labels, routes.NODE_LABELS)


def check_unused(view: Reader, secret: Secret) -> None:
    """Raise InvalidArgument if the secret holds a service's certificate."""
    users = [
        service.spec.name
        for service, wanted in routed(view)
        if any(named_secret(view, service.spec, name) == secret for name in wanted.secrets)
    ]
    if users:
        raise InvalidArgument(
            f"secret '{secret.spec.name}' is in use by the following service{'s' if len(users) > 1 else ''}: "
            f"{', '.join(users)} (label {routes.CERTIFICATE})"
        )


# --- changes ---------------------------------------------------------------------------------------------------------


def renew(tx: Tx, name: str) -> None:
    """Make a name's certificate due now, and end its back-off. Raises NotFound, FailedPrecondition."""
    name = name.lower()
    claims = claimants(tx, name)
    if not claims:
        raise NotFound(f"no service has the name {name}; see: swarmctl route ls")
    if any(wanted.secrets for _, wanted in claims):
        raise FailedPrecondition(
            f"{name} has its own certificate; create a secret with the new one and name it in {routes.CERTIFICATE}"
        )
    if not tx.find(Node, router="yes"):
        raise FailedPrecondition(NO_ROUTER)
    if (record := tx.get(Certificate, name)) is not None:
        tx.update(replace(record, renew_at=parse_rfc3339(tx.now), retry_at=0, error="", misdirected=""))
