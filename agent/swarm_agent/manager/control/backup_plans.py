"""Which volumes a service's backup labels cover, and the checks of those labels against the store."""

from __future__ import annotations

import base64
from collections.abc import Container
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.access.borrowing import LEAVE_OUT, find_lender, list_covered_mounts
from swarm_agent.access.ownership import Owners, find_mounts
from swarm_agent.manager.predicates import is_live
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backup_keys import read_keys
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.backup.backups import STATE, BackupPlan, BackupState, HostFolder
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.errors import InvalidArgument, concerning, refusing
from swarm_agent.model.levels import V0_11
from swarm_agent.model.objects import Secret, Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import COMPOSE, dependencies
from swarm_agent.model.service.runs import is_run, stack_in
from swarm_agent.model.specs import Mount, ServiceSpec
from swarm_agent.model.volume import volume_labels
from swarm_agent.model.volume.volume_labels import local_mounts
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.view import Reader

from . import default_plans, folder_plans, levels


class Coverage(NamedTuple):
    """Why a volume is backed up. `together`: the volumes of its task that are saved with it, itself included.
    `stack`: the project in whose backups it is."""

    service_id: str
    plan: BackupPlan
    together: tuple[str, ...]
    stack: str = ""
    folder: HostFolder | None = None


def uses(view: Reader) -> dict[str, Coverage]:
    """The volumes that the services' labels or the default backups cover, by name."""
    labelled, setting = list_labelled(view), default_plans.find_setting(view)
    managed = labelled | (list_defaults(view, setting, labelled) if setting is not None else {})
    return list_folders(view, setting) | managed


def list_labelled(view: Reader) -> dict[str, Coverage]:
    """The volumes whose services name a repository."""
    found: dict[str, Coverage] = {}
    owners, defaults = Owners(view), default_plans.Defaults(view, default_plans.find_setting(view))
    for service in view.all(Service):
        if (plan := _plan(view, service.spec)) is not None:
            spec, plan = service.spec, defaults.add_schedule(plan, service)
            for slot in _list_slots(view, service):
                asked = [name for name in _names(spec, plan, slot) if not _is_external(view, name)]
                names = tuple(name for name in asked if not _is_covered_by_lender(owners, spec, name))
                found = {it: Coverage(service.id, plan, names, _find_stack(owners, spec, it)) for it in names} | found
    return found


def _is_external(view: Reader, name: str) -> bool:
    return any(volume.state is VolumeState.EXTERNAL for volume in view.find(Volume, volume=name))


def _find_stack(owners: Owners, spec: ServiceSpec, volume: str) -> str:
    """A volume of no stack belongs to the project that writes to it, but not to one that only reads it."""
    is_writer = any(not mount.read_only for mount in find_mounts(spec, volume))
    return owners.volume(volume) or (stack_in(spec.labels) if is_writer else "")


def list_folders(view: Reader, setting: DefaultBackups | None) -> dict[str, Coverage]:
    """The folders with backups, by name. Of several services, one with labels comes last, so it counts."""
    if levels.current(view) < V0_11:
        return {}
    found = {}
    owners, defaults = Owners(view), default_plans.Defaults(view, setting)
    services = [it for it in view.all(Service) if it.spec.task_template.container.mounts and not is_run(it)]
    for service in sorted(services, key=lambda it: (bool(_ours(it.spec)), it.spec.name)):
        own, stack = _plan(view, service.spec), stack_in(service.spec.labels)
        plan = defaults.add_schedule(own, service) if own else defaults.make_plan(service, service.spec.labels)
        mounts = folder_plans.list_folder_mounts(service, plan) if plan is not None else []
        if plan is None or not mounts or previews.find_owner(view, service):
            continue
        folders = {it.name: it for mount in mounts for it in folder_plans.list_folders(view, service, mount)}
        for name, folder in folders.items():
            is_own = not folder.volume or (owners.volume(folder.volume) or stack) == stack
            is_local = bool(folder.path) or not owners.has_driver(folder.volume)
            if is_own and is_local and not view.find(Volume, volume=name):
                has_own_keep = backup_labels.KEEP in service.spec.labels
                continued = plan if own else default_plans.continue_plan(view, plan, name, has_own_keep=has_own_keep)
                found[name] = Coverage(service.id, replace(continued, command=""), (name,), stack, folder)
    return found


def _list_slots(view: Reader, service: Service) -> list[int]:
    return sorted({task.slot for task in view.find(Task, service_id=service.id) if is_live(task)}) or [1]


def list_defaults(view: Reader, setting: DefaultBackups, labelled: Container[str]) -> dict[str, Coverage]:
    """The other managed volumes that a service mounts. Of several services, the labels of the volume's owners count,
    and one that leaves the volume out wins. A dump leaves nothing out: the service's other volumes keep their files."""
    owners, left_out, defaults = Owners(view), set[str](), default_plans.Defaults(view, setting)
    claims: list[tuple[tuple[bool, ...], Service, BackupPlan, list[str]]] = []
    for service in (it for it in view.all(Service) if local_mounts(it.spec.task_template)):
        if is_run(service) or previews.find_owner(view, service):
            continue
        spec = service.spec
        has_dump = backup_labels.COMMAND in spec.labels and not backup_labels.declines_default(spec.labels)
        for slot in _list_slots(view, service):
            mounts = {volume_labels.name_of(it, spec.name, slot): it for it in local_mounts(spec.task_template)}
            managed = sorted(name for name in mounts if name not in labelled and view.find(Volume, volume=name))
            managed = [name for name in managed if not _is_external(view, name)]
            own = [name for name in managed if _may_decide(owners, spec, name, mounts[name])]
            plan = defaults.make_plan(service, spec.labels, slot)
            chosen = [name for name in own if plan is not None and name in _names(spec, plan, slot)]
            rest = [name for name in own if name not in chosen]
            left_out.update(() if has_dump else rest)
            rank = _rank_claim(service, is_reader=all(mounts[name].read_only for name in chosen))
            claims += [(rank, service, plan, chosen)] if plan is not None else []
            if plain := defaults.make_plan(service, {}, slot):
                last = (True,) * (len(rank) + 1)
                claims += [(last, service, plain, [name]) for name in managed if name not in own]
                claims += [(last, service, plain, rest)] if has_dump else []
    found: dict[str, Coverage] = {}
    for _, service, plan, asked in sorted(claims, key=lambda claim: (claim[0], claim[1].spec.name)):
        names = tuple(name for name in asked if name not in found and name not in left_out)
        has_own_keep = backup_labels.KEEP in service.spec.labels and backup_labels.adjusts_default(service.spec.labels)
        for name in names:
            continued = default_plans.continue_plan(view, plan, name, has_own_keep=has_own_keep)
            found[name] = Coverage(service.id, continued, names, _find_stack(owners, service.spec, name))
    return found


def _rank_claim(service: Service, *, is_reader: bool) -> tuple[bool, ...]:
    """A restore test starts the first service, without a network. So that is the one with the best check."""
    labels = service.spec.labels
    return (
        not backup_labels.adjusts_default(labels),
        backup_labels.VERIFY_COMMAND not in labels,
        service.job_status is not None,
        is_reader,
        not service.spec.task_template.container.has_healthcheck,
        bool(dependencies(labels)),
    )


def _may_decide(owners: Owners, spec: ServiceSpec, name: str, mount: Mount) -> bool:
    owner = owners.volume(name)
    return owner == stack_in(spec.labels) or (not owner and not mount.read_only)


def _is_covered_by_lender(owners: Owners, spec: ServiceSpec, name: str) -> bool:
    """Return whether the service borrows the volume from a stack that backs it up. Until then, a borrower keeps the
    backups that an older release has accepted, because they are the only ones."""
    lender = find_lender(owners, stack_in(spec.labels), name)
    users = owners.find_users(name) if lender else []
    return any(stack_in(user.labels) == lender and _asks_for(user, name) for user in users)


def _asks_for(spec: ServiceSpec, name: str) -> bool:
    plan = backup_labels.plan_of(spec.labels)
    return plan is not None and any(it in list_covered_mounts(spec, plan) for it in find_mounts(spec, name))


def describe_borrowed(view: Reader, volume: Volume) -> str:
    """Return a warning if a borrower makes the volume's backups, or ""."""
    tasks, owners = view.find(Task, volume=volume.name), Owners(view)
    guests = {task.service_id for task in tasks if stack_in(task.service_labels) != volume.labels.get(STACK, "")}
    for service in filter(None, (view.get(Service, id_) for id_ in sorted(guests))):
        spec = service.spec
        lender = find_lender(owners, stack_in(spec.labels), volume.name) if _asks_for(spec, volume.name) else ""
        if lender and not _is_covered_by_lender(owners, spec, volume.name):
            return f"{spec.name} only borrows the volume, but makes its backups; add backup labels in stack {lender}"
    return ""


def _plan(view: Reader, spec: ServiceSpec) -> BackupPlan | None:
    """The service's plan with the full names of its secrets. A secret of the service's own stack goes first."""
    plan = backup_labels.plan_of(spec.labels)
    if plan is None or STACK not in spec.labels:
        return plan

    def full(name: str) -> str:
        of_stack = f"{spec.labels[STACK]}_{name}"
        return of_stack if name and view.by_name(Secret, of_stack) is not None else name

    return replace(plan, password_secret=full(plan.password_secret), keys_secret=full(plan.keys_secret))


def _names(spec: ServiceSpec, plan: BackupPlan, slot: int) -> tuple[str, ...]:
    names = {volume_labels.name_of(mount, spec.name, slot) for mount in list_covered_mounts(spec, plan)}
    return tuple(sorted(names - {""}))


def access(view: Reader, plan: BackupPlan, name: str) -> Access:
    """The repository of the volume `name`. Raises ValueError if a secret is missing or unusable."""
    password = _secret(view, backup_labels.PASSWORD, plan.password_secret)
    if not password.strip():
        raise ValueError(f"label {backup_labels.PASSWORD}: secret {plan.password_secret} holds only white space")
    keys = _secret(view, backup_labels.KEYS, plan.keys_secret) if plan.keys_secret else b""
    with refusing(f"label {backup_labels.KEYS}: secret {plan.keys_secret} is not valid: ", ValueError):
        read_keys(plan.repository, keys)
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
    if (setting := default_plans.find_setting(view)) is not None:
        defaults = list_defaults(view, setting, list_labelled(view)).values()
        if secret.spec.name == setting.password_secret or any(_needs(it.plan, secret) for it in defaults):
            raise InvalidArgument(f"secret '{secret.spec.name}' is in use by the default backups")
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
    if not (labels := _ours(spec)):
        return
    if stored is not None and not volume_labels.is_managed(stored.labels) and labels == _ours(stored):
        return
    is_off = backup_labels.is_off(spec.labels.get(backup_labels.SCHEDULE, ""))
    if is_off or (not volume_labels.is_managed(spec.labels) and labels.keys() != {backup_labels.DEFAULT}):
        levels.require(
            view, V0_11, "the schedule off" if is_off else "a backup without the label swarm.volumes=managed"
        )
    with refusing():
        if backup_labels.adjusts_default(spec.labels):
            _check_adjustment(view, spec, stored)
        elif backup_labels.read_plan(spec.labels) is not None and (plan := _plan(view, spec)) is not None:
            _check_client(spec)
            _check_mounts(spec, plan)
            _check_borrowed(view, spec, plan, stored)
            _check_others(view, spec, plan)
            access(view, plan, "")
            for name in _names(spec, plan, 1):
                default_plans.check_password(view, spec, plan, name)


def _check_adjustment(view: Reader, spec: ServiceSpec, stored: ServiceSpec | None) -> None:
    """A service stays updatable after the default backups were turned off."""
    setting = default_plans.find_setting(view)
    if setting is None and stored is not None and _ours(spec) == _ours(stored):
        return
    labels = default_plans.complete_labels(setting, spec.labels, spec.name) if setting is not None else spec.labels
    if (plan := backup_labels.read_plan(labels)) is not None:
        if backup_labels.declines_default(labels):
            raise ValueError(f"label {backup_labels.DEFAULT} is false, so the other backup labels have no effect")
        _check_client(spec)
        _check_mounts(spec, plan)
        _check_borrowed(view, spec, plan, stored)


def _ours(spec: ServiceSpec) -> dict[str, str]:
    return {name: text for name, text in spec.labels.items() if name.startswith(backup_labels.PREFIX)}


def _check_client(spec: ServiceSpec) -> None:
    """`docker stack deploy` would run the migration without a backup."""
    if backup_labels.BEFORE in spec.labels and COMPOSE not in spec.labels:
        raise ValueError(f"label {backup_labels.BEFORE} needs `swarm deploy`, or swarm_stack with mode: compose")


def _check_mounts(spec: ServiceSpec, plan: BackupPlan) -> None:
    mounts = list_covered_mounts(spec, plan)
    written = [mount for mount in spec.task_template.container.mounts if not mount.read_only]
    bound = [mount for mount in written if folder_plans.read_bound_path(mount)]
    if plan.command and not volume_labels.is_managed(spec.labels):
        label = f"{volume_labels.LABEL}={volume_labels.MANAGED}"
        raise ValueError(f"only a managed volume gets the output of {backup_labels.COMMAND}; add the label {label}")
    if missing := sorted(set(plan.paths) - {mount.target.rstrip("/") for mount in bound}):
        raise ValueError(f"label {backup_labels.PATHS}: the service mounts no writable host path at {missing[0]}")
    volumes = mounts if plan.command else [*mounts, *(mount for mount in bound if mount.type == "volume")]
    if missing := sorted(set(plan.targets) - {mount.target for mount in volumes}):
        raise ValueError(f"label {backup_labels.VOLUMES}: the service mounts no local volume at {missing[0]}")
    if not volumes and (plan.command or not plan.paths):
        raise ValueError(f"the service has no named volume to back up; for a host path, see {backup_labels.PATHS}")
    if plan.command and len(mounts) > 1:
        raise ValueError(
            f"the output of {backup_labels.COMMAND} is the backup of one volume, "
            f"but the service has {len(mounts)} volumes; "
            f"put the path of the dumped volume in {backup_labels.VOLUMES}"
        )


def _check_borrowed(view: Reader, spec: ServiceSpec, plan: BackupPlan, stored: ServiceSpec | None) -> None:
    owners = Owners(view)
    for name in _names(spec, plan, 1):
        lender = find_lender(owners, stack_in(spec.labels), name)
        if lender and not (stored is not None and _asks_for(stored, name)):
            raise ValueError(f"volume {name} belongs to stack {lender}, and only its owner backs it up; {LEAVE_OUT}")


def _check_takeover(view: Reader, plan: BackupPlan, borrower: ServiceSpec, name: str) -> None:
    """Raise ValueError if the owner's labels would turn a borrower's working backups into failing ones."""
    theirs = _plan(view, borrower)
    if theirs is None or theirs.repository != plan.repository:
        return
    if access(view, theirs, name).password != access(view, plan, name).password:
        raise ValueError(
            f"service {borrower.name} backs up volume {name} to this repository with the password in secret "
            f"{theirs.password_secret}; to take over, use that password or another repository"
        )


def _check_others(view: Reader, spec: ServiceSpec, plan: BackupPlan) -> None:
    owners, stack = Owners(view), stack_in(spec.labels)
    names = {name for name in _names(spec, plan, 1) if not _is_covered_by_lender(owners, spec, name)}
    for other in view.all(Service):
        theirs = backup_labels.plan_of(other.spec.labels) if other.spec.name != spec.name else None
        shared = names.intersection(_names(other.spec, theirs, 1)) if theirs is not None else set()
        is_guest = bool(stack) and stack_in(other.spec.labels) not in ("", stack)
        lent = {name for name in shared if is_guest and owners.volume(name) == stack}
        for name in sorted(lent):
            if not _is_covered_by_lender(owners, other.spec, name):
                _check_takeover(view, plan, other.spec, name)
        if shared := shared - lent:
            raise ValueError(
                f"service {other.spec.name} already backs up volume {min(shared)}; "
                f"leave it out with {backup_labels.VOLUMES}, or remove the backup labels of one service. "
                "If you renamed the service, deploy with --prune instead"
            )
