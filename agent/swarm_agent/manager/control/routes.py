"""Checks the labels below `swarm.http.` (model/routes.py), and says which service holds a name and path.

Older releases stored such labels unchecked. So a change that leaves them as they are is not refused for their form.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from msgspec.structs import replace

from swarm_agent.manager.predicates import mode_of
from swarm_agent.model import limits, predefined, routes
from swarm_agent.model.depends_on import STACK
from swarm_agent.model.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, concerning
from swarm_agent.model.levels import V0_5
from swarm_agent.model.objects import Node, Secret, Service
from swarm_agent.model.routes import Certificate, RouterSettings, Routing
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.times import parse_rfc3339, rfc3339
from swarm_agent.pki.authority import certificates_in
from swarm_agent.pki.sites import SiteCertificate, read_site
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import levels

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


def settings_of(view: Reader) -> tuple[RouterSettings, str]:
    """The cluster's settings and "", or the defaults and what is wrong with the stored labels."""
    cluster = view.cluster()
    try:
        return routes.settings(cluster.spec.labels if cluster is not None else {}), ""
    except ValueError as error:
        return RouterSettings(), f"the cluster's router settings are invalid: {error}"


def secret_text(secret: Secret) -> str:
    """A secret's data as text."""
    return base64.b64decode(secret.spec.data).decode(errors="replace")


def own_certificate(view: Reader, spec: ServiceSpec, wanted: Routing) -> SiteCertificate:
    """The certificate in the secrets that a service names. Raises ValueError."""
    texts = []
    for name in wanted.secrets:
        if (secret := _secret(view, spec, name)) is None:
            raise ValueError(f"there is no secret {name}")
        texts.append(secret_text(secret))
    try:
        site = read_site("\n".join(texts))
    except ValueError as error:
        raise ValueError(f"secret {', '.join(wanted.secrets)}: {error}") from None
    if missing := [host for host in wanted.hosts if not site.covers(host)]:
        valid = ", ".join(site.names[:10]) or "no DNS name"
        raise ValueError(f"the certificate is not valid for {missing[0]}, but for {valid!r:.500}")
    return site


def _secret(view: Reader, spec: ServiceSpec, name: str) -> Secret | None:
    """The secret of the service's stack with this name, or else the secret with this full name."""
    of_stack = view.by_name(Secret, f"{spec.labels[STACK]}_{name}") if STACK in spec.labels else None
    return of_stack or view.by_name(Secret, name)


def warnings(view: Reader, spec: ServiceSpec) -> list[str]:
    """What the client that declares this service should be told."""
    wanted = routes.routing(spec.labels)
    if wanted is None or view.find(Node, router="yes"):
        return []
    return [f"{wanted.hosts[0]} is not served, because {NO_ROUTER}"]


# --- checks ----------------------------------------------------------------------------------------------------------


def _ours(labels: Mapping[str, str]) -> dict[str, str]:
    return {name: text for name, text in labels.items() if name.startswith(routes.PREFIX)}


def _changes(view: Reader, labels: Mapping[str, str], stored: Mapping[str, str]) -> bool:
    """Whether there are labels to check. Raises FailedPrecondition while some agents are too old for them."""
    ours = _ours(labels)
    if not ours or ours == _ours(stored):
        return False
    levels.require(view, V0_5, f"the label {min(ours):.100}")
    return True


@contextmanager
def _refusing(prefix: str = "") -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise InvalidArgument(f"{prefix}{error}") from None


@concerning("Labels")
def check_service(tx: Tx, spec: ServiceSpec, stored: Service | None = None) -> None:
    """Raise InvalidArgument, AlreadyExists or FailedPrecondition. `stored`: the service that the spec changes."""
    changed = _changes(tx, spec.labels, stored.spec.labels if stored is not None else {})
    with _refusing():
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
        _check_certificate(tx, spec, wanted)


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


def _check_certificate(tx: Tx, spec: ServiceSpec, wanted: Routing) -> None:
    if not wanted.secrets:
        settings, _ = settings_of(tx)
        for host in wanted.hosts:
            if reason := routes.needs_own_certificate(host, settings):
                raise InvalidArgument(f"label {routes.HOST}: {reason}")
        return
    with _refusing(f"label {routes.CERTIFICATE}: "):
        site = own_certificate(tx, spec, wanted)
        if not site.not_before <= parse_rfc3339(tx.now) < site.not_after:
            start, end = (rfc3339(moment)[:19] for moment in (site.not_before, site.not_after))
            raise ValueError(f"the certificate is valid only from {start}Z to {end}Z")


def check_node(view: Reader, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Check a node's new labels. Raises InvalidArgument, FailedPrecondition."""
    if _changes(view, labels, stored):
        with _refusing():
            routes.parse(labels, routes.NODE_LABELS)


def check_settings(view: Reader, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Check the cluster's new labels. Raises InvalidArgument, FailedPrecondition."""
    if not _changes(view, labels, stored):
        return
    with _refusing():
        settings = routes.settings(labels)
    if bool(settings.eab_id) != bool(settings.eab_secret):
        raise InvalidArgument(f"an account binding needs both {routes.ACME_EAB_ID} and {routes.ACME_EAB_SECRET}")
    if settings.proxy_protocol and not settings.trusted_proxies:
        raise InvalidArgument(f"label {routes.PROXY_PROTOCOL} has no effect without {routes.TRUSTED_PROXIES}")
    if settings.eab_secret and view.by_name(Secret, settings.eab_secret) is None:
        # The value is not quoted, because it may be the key itself.
        raise InvalidArgument(f"label {routes.ACME_EAB_SECRET}: there is no secret of that name")
    if settings.directory_ca:
        try:
            certificates_in(settings.directory_ca)
        except InvalidArgument:
            raise InvalidArgument(f"label {routes.ACME_CA}: the certificates cannot be read") from None


def check_unused(view: Reader, secret: Secret) -> None:
    """Raise InvalidArgument if the secret holds a service's certificate or the account binding."""
    users = [
        service.spec.name
        for service, wanted in routed(view)
        if any(_secret(view, service.spec, name) == secret for name in wanted.secrets)
    ]
    if users:
        raise InvalidArgument(
            f"secret '{secret.spec.name}' is in use by the following service{'s' if len(users) > 1 else ''}: "
            f"{', '.join(users)} (label {routes.CERTIFICATE})"
        )
    if settings_of(view)[0].eab_secret.lower() == secret.spec.name.lower():
        raise InvalidArgument(f"secret '{secret.spec.name}' is in use by the cluster (label {routes.ACME_EAB_SECRET})")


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
