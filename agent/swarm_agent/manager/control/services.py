"""Services: create, update, roll back, pause an update, remove.

An update saves the previous spec for rollback, advances the *spec version* and clears the update status. The
orchestrators use the spec version, not `version`, to find outdated tasks.
"""

from __future__ import annotations

import random

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.allocator import ports
from swarm_agent.manager.orchestrator.defaults import update_config
from swarm_agent.manager.orchestrator.former_routes import keep_former_routes
from swarm_agent.manager.orchestrator.tasks import changed_ns
from swarm_agent.manager.predicates import ACTIVE, PAUSED_STATES, UpdatePhase, is_running, mode_of, update_state
from swarm_agent.model import limits
from swarm_agent.model.errors import BadRequest, FailedPrecondition, InvalidArgument, Unimplemented, concerning
from swarm_agent.model.ids import new_id
from swarm_agent.model.network import predefined
from swarm_agent.model.network.addresses import DEFAULT_GOSSIP_PORT
from swarm_agent.model.objects import (
    CheckState,
    Config,
    Endpoint,
    JobStatus,
    Network,
    Secret,
    Service,
    Task,
    UpdateStatus,
    Version,
)
from swarm_agent.model.routing.answer_checks import begin_check
from swarm_agent.model.service.extensions import CRON, allows_manual_runs, bound_ports, publish_addresses
from swarm_agent.model.specs import NetworkAttachmentConfig, ServiceSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.job_labels import MANUAL, keep_waiting

from . import backup_plans, capacity, labels, routes, service_spec, volume_defaults, volume_rules
from .dependencies import check_dependencies
from .fixed_addresses import check_fixed_addresses
from .lookup import candidates, find
from .normalize import normalize_service


def create_service(
    tx: Tx,
    spec: ServiceSpec,
    rng: random.Random,
    *,
    registry_auth: str = "",
    gossip_port: int = DEFAULT_GOSSIP_PORT,
    shares_routes: bool = False,
) -> Service:
    """Store a new service. `registry_auth` is the client's X-Registry-Auth header, passed on to the nodes that pull.
    Raises BadRequest, InvalidArgument, NotFound (network), AlreadyExists (name), FailedPrecondition (no ingress)."""
    spec = _resolve_networks(tx, spec)
    spec = volume_defaults.with_default(tx, normalize_service(spec, rng))
    limits.check_spec(spec)
    labels.check_service_names(tx, spec)
    service_spec.validate(spec)
    previews.check_write(tx, Service(spec=spec))
    _check_networks(tx, spec)
    _check_ports(tx, spec, gossip_port)
    _check_references(tx, spec)
    check_dependencies(tx, spec)
    routes.check_service(tx, spec, shares_routes=shares_routes)
    volume_rules.check_service(tx, spec)
    volume_defaults.check_default(tx, spec)
    backup_plans.check_service(tx, spec)
    labels.check_service_levels(tx, spec)
    _check_ingress(tx, spec)
    capacity.check_room(tx, Service)
    capacity.check_tasks(tx, spec)
    scheduled = CRON in spec.labels  # a scheduled job has not run yet
    service = Service(
        id=new_id(rng),
        spec=spec,
        endpoint=Endpoint(),  # set by the allocator; stays empty for a service without ports and VIPs
        job_status=JobStatus(last_execution="" if scheduled else tx.now) if mode_of(spec).is_job else None,
        scheduled_to=tx.now if scheduled else "",
        registry_auth=registry_auth,
        takes_routes_from=routes.list_givers(tx, spec) if shares_routes else [],
    )
    return tx.create(service)


def update_service(
    tx: Tx,
    term: str,
    version: int,
    spec: ServiceSpec,
    rng: random.Random,
    *,
    rollback: str = "",
    registry_auth: str = "",
    registry_auth_from: str = "",
    gossip_port: int = DEFAULT_GOSSIP_PORT,
    shares_routes: bool = False,
    keeps_previous: bool = False,
) -> Service:
    """Replace the spec of the service that `term` names, or with rollback="previous" swap it with the previous spec.

    `version` is the version that the client read. Raises OutOfSequence if the spec has changed since, Unimplemented for
    changes that Swarm does not allow, and the errors of `create_service`.
    """
    if rollback not in ("", "none", "previous"):
        raise BadRequest(f"unrecognized rollback option {rollback}")
    spec = _resolve_networks(tx, spec)
    service = find(tx, Service, term)
    spec = volume_defaults.with_default(tx, normalize_service(spec, rng), service.spec)
    spec = _keep_job_waiting(spec, service.spec)
    limits.check_spec(spec, service.spec)
    labels.check_service_names(tx, spec)
    auth = registry_auth or _kept_auth(service, registry_auth_from)
    service_spec.validate(spec)
    _check_networks(tx, spec)
    if _publishing(spec) != _publishing(service.spec):
        _check_ports(tx, spec, gossip_port, service.id)
    # Networks at the top of the spec (before API 1.25) can change only if the task's networks change too.
    if spec.networks != service.spec.networks and spec.task_template.networks == service.spec.task_template.networks:
        raise Unimplemented("networks must be migrated to TaskSpec before being changed")
    _check_references(tx, spec)
    if mode_of(spec) != mode_of(service.spec):
        raise Unimplemented("service mode change is not allowed")
    if spec.name != service.spec.name:
        raise Unimplemented("renaming services is not supported")
    if rollback == "previous":
        changed = _rolled_back(service, tx.now)
        changed = replace(changed, spec=_keep_job_waiting(changed.spec, service.spec))
    else:
        if _is_forced(spec, service.spec):
            require_manual_runs(spec)
        volume_defaults.check_default(tx, spec)
        volume_defaults.check_lost_host(tx, spec, service.spec)
        volume_defaults.check_renamed_volumes(tx, spec, service.spec)
        volume_rules.release_local_volumes(tx, spec, service.spec)
        is_unproven = update_state(service) in _UNFINISHED or _has_continued_in_vain(tx, service)
        changed = with_new_spec(service, spec, tx.now, keeps_previous=keeps_previous and is_unproven)
        if spec.task_template.force_update > service.spec.task_template.force_update:
            changed = replace(changed, restart=0)  # a restart that was rolled back may have had this number
    previews.check_write(tx, changed, service)
    check_dependencies(tx, changed.spec, service.spec)
    routes.check_service(tx, changed.spec, service, shares_routes=shares_routes)
    volume_rules.check_service(tx, changed.spec)
    backup_plans.check_service(tx, changed.spec, service.spec)
    labels.check_service_levels(tx, spec, service.spec)
    _check_ingress(tx, changed.spec)
    capacity.check_tasks(tx, changed.spec, service.spec)
    changed = keep_former_routes(tx, service, next_run(service, changed, tx.now))
    if shares_routes:
        changed = replace(changed, takes_routes_from=routes.list_givers(tx, changed.spec))
    return tx.update(replace(changed, version=service.version_read(version), registry_auth=auth, first_node=""))


def with_new_spec(service: Service, spec: ServiceSpec, now: str, *, keeps_previous: bool = False) -> Service:
    """Return the service after a user's update. A version whose answers have not passed their check does not become
    the target of a rollback, and its check begins again. With `keeps_previous`, the present version does not become
    that target either. Swarm lacks that rule for failed updates, so a client must ask for it."""
    check, state = service.answer_check, update_state(service)
    is_accepted = check is None or check.state is CheckState.PASSED or check.excused
    is_unproven = not is_accepted and not state.startswith("rollback")
    never_worked = check is not None and (check.rechecks or check.never_worked)
    previous, previous_version, status = service.spec, service.spec_version, None
    if (keeps_previous or (is_unproven and state in _UNFINISHED)) and service.previous_spec is not None:
        previous, previous_version = service.previous_spec, service.previous_spec_version or Version()
        status = UpdateStatus(state=UpdatePhase.UPDATING, message="update in progress")  # even if no task is outdated
    return replace(
        service,
        spec=spec,
        spec_version=service.version,
        previous_spec=volume_rules.for_rollback(previous, spec),
        previous_spec_version=previous_version,
        update_status=status,
        answer_check=begin_check(spec, now, never_worked=never_worked) if is_unproven else None,
    )


def _has_continued_in_vain(tx: Tx, service: Service) -> bool:
    """Return whether the update has only completed because it ignores failures, and none of its tasks has lasted."""
    config = update_config(service)
    if update_state(service) != UpdatePhase.COMPLETED or config.failure_action != "continue":
        return False
    tasks = [task for task in tx.find(Task, service_id=service.id) if task.spec == service.spec.task_template]
    proven_before = parse_rfc3339(tx.now) - config.monitor
    has_lasted = any(is_running(task) and changed_ns(task) <= proven_before for task in tasks)
    return not has_lasted and any(task.status.state in (TaskState.FAILED, TaskState.REJECTED) for task in tasks)


_UNFINISHED = (UpdatePhase.UPDATING, UpdatePhase.PAUSED)
_PAUSES: dict[str, str] = dict(zip(ACTIVE, PAUSED_STATES, strict=True))
_CONTINUES = {paused: active for active, paused in _PAUSES.items()}


def pause_update(tx: Tx, term: str, *, pause: bool) -> Service:
    """Pause the service's update or rollback, or resume a paused one. The current and previous specs do not change, so
    the update can still be rolled back. Raises NotFound, BadRequest (ambiguous), FailedPrecondition."""
    service = find(tx, Service, term)
    old = service.update_status or UpdateStatus()
    state = (_PAUSES if pause else _CONTINUES).get(old.state)
    if state is None:
        wanted = "update in progress" if pause else "paused update"
        raise FailedPrecondition(f"service {service.spec.name} has no {wanted}")
    # A resumed update has no start time, so it counts as new and earlier failures do not pause it again.
    word = "rollback" if state.startswith("rollback") else "update"
    message = f"{word} {'paused by a user' if pause else 'in progress'}"
    status = UpdateStatus(state=state, message=message, started_at=old.started_at if pause else None)
    check = service.answer_check
    if check is not None and state == UpdatePhase.UPDATING:
        check = begin_check(service.spec, tx.now)
    return tx.update(replace(service, update_status=status, answer_check=check))


def remove_service(tx: Tx, term: str) -> None:
    """Remove the service; the orchestrators remove its tasks. Raises NotFound, BadRequest (ambiguous)."""
    tx.delete(Service, find(tx, Service, term).id)


def _rolled_back(service: Service, now: str) -> Service:
    if service.previous_spec is None:
        raise FailedPrecondition(f"service {service.id} does not have a previous spec")
    status = UpdateStatus(state=UpdatePhase.ROLLBACK_STARTED, message="manually requested rollback", started_at=now)
    return replace(
        service,
        spec=service.previous_spec,
        spec_version=service.previous_spec_version or Version(),
        answer_check=None,
        previous_spec=service.spec,
        previous_spec_version=service.spec_version,
        update_status=status,
    )


def _is_forced(spec: ServiceSpec, stored: ServiceSpec) -> bool:
    return spec.task_template.force_update != stored.task_template.force_update


def _keep_job_waiting(spec: ServiceSpec, stored: ServiceSpec) -> ServiceSpec:
    """Only a forced update turns a scheduled job into one that runs at once."""
    if not mode_of(spec).is_job or _is_forced(spec, stored):
        return spec
    return replace(spec, labels=keep_waiting(stored.labels, spec.labels))


def require_manual_runs(spec: ServiceSpec) -> None:
    """Raise BadRequest for a job that only its schedule may start."""
    if not allows_manual_runs(spec.labels):
        raise BadRequest(f"job {spec.name} cannot be started by hand, because triggers.manual ({MANUAL}) is false")


def next_run(old: Service, new: Service, now: str) -> Service:
    """Start a job's next iteration after an update. A scheduled job runs at once only if the update is forced.
    Otherwise the change applies at the next scheduled run, and a new schedule counts from now."""
    if old.job_status is None:
        return new
    iteration = old.job_status.job_iteration.index
    scheduled = CRON in new.spec.labels
    if scheduled and old.spec.labels.get(CRON) != new.spec.labels[CRON]:
        new = replace(new, scheduled_to=now)
    if scheduled and not _is_forced(new.spec, old.spec):
        return new
    job = JobStatus(job_iteration=Version(index=iteration + 1), last_execution=now)
    return replace(new, job_status=job, released=iteration + 1 if scheduled else -1)


def _kept_auth(service: Service, source: str) -> str:
    """The stored credentials, used when the client sends none. They are stored per service, not per spec."""
    if source == "previous-spec":
        if service.previous_spec is None:
            raise BadRequest("service does not have a previous spec")
    elif source not in ("", "spec"):
        raise BadRequest("unsupported registryAuthFrom value")
    return service.registry_auth


# --- references to other objects -------------------------------------------------------------------------------------


def with_ids(view: Reader, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with the ids of the secrets and configs that it only names, or that have been replaced under
    their names. Raises NotFound."""

    def identify(kind: type[Secret] | type[Config], id_: str, name: str) -> str:
        return id_ if view.get(kind, id_) is not None else find(view, kind, name).id

    container = spec.task_template.container_spec
    if container is None:
        return spec
    container = replace(
        container,
        secrets=[replace(it, secret_id=identify(Secret, it.secret_id, it.secret_name)) for it in container.secrets],
        configs=[replace(it, config_id=identify(Config, it.config_id, it.config_name)) for it in container.configs],
    )
    return replace(spec, task_template=replace(spec.task_template, container_spec=container))


@concerning("Networks")
def _resolve_networks(view: Reader, spec: ServiceSpec) -> ServiceSpec:
    """Replace network names with ids, the form that services store. Raises NotFound."""
    resolved = [_resolve(view, network) for network in spec.task_template.networks]
    return replace(spec, task_template=replace(spec.task_template, networks=resolved))


def _resolve(view: Reader, config: NetworkAttachmentConfig) -> NetworkAttachmentConfig:
    if not candidates(view, Network, config.target) and config.target in predefined.NETWORKS:
        return config
    return replace(config, target=find(view, Network, config.target).id)


def unknown_networks(view: Reader, spec: ServiceSpec) -> list[str]:
    """Networks in the spec that the cluster does not have. The API refuses those that are local to a host."""
    targets = [network.target for network in spec.task_template.networks if network.target not in predefined.NETWORKS]
    return [target for target in targets if not candidates(view, Network, target)]


@concerning("Networks")
def _check_networks(view: Reader, spec: ServiceSpec) -> None:
    check_fixed_addresses(view, spec)
    for config in spec.task_template.networks:
        network = view.get(Network, config.target)
        if network is not None and network.spec.ingress:
            raise InvalidArgument(f'Service cannot be explicitly attached to the ingress network "{network.spec.name}"')
    # A container on `host` or `none` cannot join any other network, including ingress.
    targets = {config.target for config in spec.task_template.networks}
    alone = next((name for name in predefined.ALONE if name in targets), None)
    if alone is not None and len(targets) > 1:
        raise InvalidArgument(f"network {alone} cannot be combined with other networks; remove it or the others")
    if alone is not None and ports.needs_ingress(spec.endpoint_spec):
        raise InvalidArgument(
            f"ports cannot be published in ingress mode on network {alone}, "
            "because its containers cannot also join the ingress network; remove the ports, or use an overlay network"
        )


def _publishing(spec: ServiceSpec) -> object:
    return spec.endpoint_spec, publish_addresses(spec.labels), bound_ports(spec.labels)


@concerning("Ports")
def _check_ports(view: Reader, spec: ServiceSpec, gossip_port: int, service_id: str = "") -> None:
    reason = ports.reserved_port(view, spec, gossip_port) or ports.port_conflict(view, spec, service_id)
    if reason:
        raise InvalidArgument(reason)


@concerning("Ports")
def _check_ingress(view: Reader, spec: ServiceSpec) -> None:
    if ports.needs_ingress(spec.endpoint_spec) and not any(item.spec.ingress for item in view.all(Network)):
        raise FailedPrecondition("service needs ingress network, but no ingress network is present")


def _check_references(view: Reader, spec: ServiceSpec) -> None:
    container = spec.task_template.container
    _refuse_missing(view, Secret, [(ref.secret_id, ref.secret_name) for ref in container.secrets])
    _refuse_missing(view, Config, [(ref.config_id, ref.config_name) for ref in container.configs])


def _refuse_missing(view: Reader, kind: type[Secret] | type[Config], references: list[tuple[str, str]]) -> None:
    """Raise InvalidArgument unless each (id, name) reference matches a stored object."""
    names = {obj.id: obj.spec.name for id_, _ in references if (obj := view.get(kind, id_)) is not None}
    missing = [name for id_, name in references if names.get(id_) != name]
    if missing:
        raise InvalidArgument(f"{kind.KIND}{'s' if len(missing) > 1 else ''} not found: {', '.join(missing)}")
