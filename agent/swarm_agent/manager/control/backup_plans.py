"""Which volumes a service's backup labels cover, and the checks of those labels against the store."""

from __future__ import annotations

import base64
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.manager.predicates import is_live
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backup_keys import read_keys
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.backup.backups import STATE, BackupPlan, BackupState
from swarm_agent.model.errors import InvalidArgument, concerning
from swarm_agent.model.objects import Secret, Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import COMPOSE
from swarm_agent.model.specs import Mount, ServiceSpec
from swarm_agent.model.volume import volume_labels
from swarm_agent.model.volume.kept_folders import is_inside, is_kept
from swarm_agent.store.view import Reader


class Coverage(NamedTuple):
    """Why a volume is backed up. `together`: the volumes of its task that are saved with it, itself included."""

    service_id: str
    plan: BackupPlan
    together: tuple[str, ...]


def uses(view: Reader) -> dict[str, Coverage]:
    """The volumes that the services' labels cover, by name."""
    found: dict[str, Coverage] = {}
    for service in view.all(Service):
        if (plan := _plan(view, service.spec)) is not None:
            slots = {task.slot for task in view.find(Task, service_id=service.id) if is_live(task)}
            for slot in sorted(slots) or [1]:
                names = _names(service.spec, plan, slot)
                found = dict.fromkeys(names, Coverage(service.id, plan, names)) | found
    return found


def _plan(view: Reader, spec: ServiceSpec) -> BackupPlan | None:
    """The service's plan with the full names of its secrets. A secret of the service's own stack goes first."""
    plan = backup_labels.plan_of(spec.labels)
    if plan is None or STACK not in spec.labels:
        return plan

    def full(name: str) -> str:
        of_stack = f"{spec.labels[STACK]}_{name}"
        return of_stack if name and view.by_name(Secret, of_stack) is not None else name

    return replace(plan, password_secret=full(plan.password_secret), keys_secret=full(plan.keys_secret))


def _mounts(spec: ServiceSpec, plan: BackupPlan) -> list[Mount]:
    mounts = volume_labels.local_mounts(spec.task_template)
    chosen = [it for it in mounts if not plan.targets or it.target in plan.targets]
    if plan.command:
        return chosen if plan.targets else [it for it in chosen if not is_kept(it)] or chosen
    inside = [it for it in mounts if any(is_inside(it.target, target) for target in plan.targets)]
    return [it for it in mounts if it in chosen or (is_kept(it) and it in inside)]


def _names(spec: ServiceSpec, plan: BackupPlan, slot: int) -> tuple[str, ...]:
    return tuple(sorted({volume_labels.name_of(mount, spec.name, slot) for mount in _mounts(spec, plan)} - {""}))


def access(view: Reader, plan: BackupPlan, name: str) -> Access:
    """The repository of the volume `name`. Raises ValueError if a secret is missing or unusable."""
    password = _secret(view, backup_labels.PASSWORD, plan.password_secret)
    if not password.strip():
        raise ValueError(f"label {backup_labels.PASSWORD}: secret {plan.password_secret} holds only white space")
    keys = _secret(view, backup_labels.KEYS, plan.keys_secret) if plan.keys_secret else b""
    try:
        read_keys(plan.repository, keys)
    except ValueError as error:
        raise ValueError(f"label {backup_labels.KEYS}: secret {plan.keys_secret} is not valid: {error}") from None
    return Access(f"{plan.repository}/{name}", password, keys)


def _secret(view: Reader, label: str, name: str) -> bytes:
    secret = view.by_name(Secret, name)
    if secret is None:
        remedy = "correct the name, declare it under `secrets` in the compose file, or run `swarm secret create`"
        raise ValueError(f"label {label} names a secret that does not exist; {remedy}")
    return base64.b64decode(secret.spec.data)


def check_unused(view: Reader, secret: Secret) -> None:
    """Raise InvalidArgument if backups need this secret."""
    if (state := view.get(BackupState, STATE)) is not None and _needs(state.plan, secret):
        raise InvalidArgument(
            f"secret '{secret.spec.name}' is in use by the state backups", remedy="see swarm state --help"
        )
    for service in view.all(Service):
        plan = _plan(view, service.spec)
        if plan is not None and _needs(plan, secret):
            raise InvalidArgument(f"secret '{secret.spec.name}' is in use by the backups of {service.spec.name}")


def may_mean(plan: BackupPlan, secret: Secret) -> bool:
    """Whether the plan names the secret, or one that it hides within a stack."""
    name = f"_{secret.spec.name.lower()}"
    return any(name.endswith(f"_{it.lower()}") for it in (plan.password_secret, plan.keys_secret) if it)


def _needs(plan: BackupPlan, secret: Secret) -> bool:
    return secret.spec.name.lower() in (plan.password_secret.lower(), plan.keys_secret.lower())


@concerning("Labels")
def check_service(view: Reader, spec: ServiceSpec, stored: ServiceSpec | None = None) -> None:
    """Raise InvalidArgument unless the service's backup labels can work. Older releases stored labels unchecked, so an
    update of a service without managed volumes may leave them as they are."""
    if stored is not None and not volume_labels.is_managed(stored.labels) and _ours(spec) == _ours(stored):
        return
    try:
        if backup_labels.read_plan(spec.labels) is not None and (plan := _plan(view, spec)) is not None:
            _check_client(spec)
            _check_mounts(spec, plan)
            _check_others(view, spec, plan)
            access(view, plan, "")
    except ValueError as error:
        raise InvalidArgument(str(error)) from None


def _ours(spec: ServiceSpec) -> dict[str, str]:
    return {name: text for name, text in spec.labels.items() if name.startswith(backup_labels.PREFIX)}


def _check_client(spec: ServiceSpec) -> None:
    """`docker stack deploy` would run the migration without a backup."""
    if backup_labels.BEFORE in spec.labels and COMPOSE not in spec.labels:
        raise ValueError(f"label {backup_labels.BEFORE} needs `swarm deploy`, or swarm_stack with mode: compose")


def _check_mounts(spec: ServiceSpec, plan: BackupPlan) -> None:
    mounts = _mounts(spec, plan)
    if not volume_labels.is_managed(spec.labels):
        raise ValueError(
            f"only managed volumes are backed up; add the label {volume_labels.LABEL}={volume_labels.MANAGED}"
        )
    if missing := sorted(set(plan.targets) - {mount.target for mount in mounts}):
        raise ValueError(f"label {backup_labels.VOLUMES}: the service mounts no managed volume at {missing[0]}")
    if not mounts:
        raise ValueError("the service has no named volume to back up")
    if plan.command and len(mounts) > 1:
        raise ValueError(
            f"the output of {backup_labels.COMMAND} is the backup of one volume, but the service has {len(mounts)}; "
            f"name its path in {backup_labels.VOLUMES}"
        )


def _check_others(view: Reader, spec: ServiceSpec, plan: BackupPlan) -> None:
    names = set(_names(spec, plan, 1))
    for other in view.all(Service):
        theirs = backup_labels.plan_of(other.spec.labels) if other.spec.name != spec.name else None
        if theirs is not None and (shared := names.intersection(_names(other.spec, theirs, 1))):
            raise ValueError(
                f"service {other.spec.name} already backs up volume {min(shared)}; "
                f"leave it out with {backup_labels.VOLUMES}, or remove the backup labels of one service. "
                "If you renamed the service, deploy with --prune instead"
            )
