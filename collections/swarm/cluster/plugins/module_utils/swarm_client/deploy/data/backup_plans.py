"""Plans the backups that the label swarm.backup.before asks for, and finds those that undo a migration. No I/O.

A backup comes just before the first named service changes, so that it lacks as few writes as possible. The labelled
service is updated first if it can be: a deployment that fixes its backup labels must not fail at the old ones.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from ...api.parts import image_of, labels_of, replicas_of, spec_of
from ...api.schema import DeploymentBackup, Mount, ServiceSpec, VolumeInfo
from ...resources.backup_jobs import ID
from ...resources.blobs import BACKUP_PASSWORD
from ...resources.origins import Entry
from ...rules import keep_rules
from ...rules.findings import Finding, Kind, Severity
from ...rules.words import format_stamp, split_list
from ..changes import INVALID, BackUp, DeclareService, Plan
from ..desired import Desired, Options
from ..graphs import Needs, add_waits, collect_reachable
from ..state import SERVICE_NAME, SLOT, State, list_mounts
from .kept_folders import FOLDER
from .project_folders import read_mount_labels

BACKUPS = Kind("backups", Severity.WARNING, "the service", "Backups may fail, be deleted, or no longer open.")
BEFORE, REPOSITORY = "swarm.backup.before", "swarm.backup.repository"
COMMAND, _TARGETS = "swarm.backup.command", "swarm.backup.volumes"
_KEEP = "swarm.backup.keep"


def plan_backups(
    desired: Desired, state: State, declared: dict[str, DeclareService], needs: Needs, plan: Plan
) -> tuple[list[BackUp], Needs]:
    """Return the backups, and `needs` with the waits that they add."""
    backups = []
    for short in (*desired.services, *desired.inactive):
        spec = declared[short].spec if short in declared else state.find_spec(short) or {}
        named = list_backup_triggers(labels_of(spec))
        unknown = [name for name in named if name not in (*desired.services, *desired.inactive)]
        if unknown and short in desired.services:
            text = f"label {BEFORE}: the project has no service {unknown[0]!r}; it has {', '.join(desired.services)}"
            plan.findings.append(Finding(INVALID, short, desired.prefix_place(short, "Labels", text)))
        due = tuple(name for name in named if name in declared and _starts_tasks(declared[name]))
        if not due:
            continue
        ordered = add_waits(needs, due, short) if short in declared else needs
        names = _list_volumes_with_data(short, spec, state, plan, is_first=ordered is not None)
        if not names:
            plan.notes.append(f"No backup is made before {', '.join(due)}, because {short} has no data yet.")
        elif ordered is not None:
            needs = ordered
            backups.append(BackUp(short, names, due, labels_of(spec).get(REPOSITORY, "")))
        elif _has_backups(short, names, state):
            backups.append(BackUp(short, names, due, ""))
        else:
            text = (
                f"volume {names[0]} has data, but gets its backup labels only after {due[0]} has changed. "
                f"Deploy the backup labels first, without a change of {due[0]}."
            )
            plan.findings.append(Finding(INVALID, short, desired.prefix_place(short, "Labels", text)))
    return backups, needs


def plan_image_backups(
    desired: Desired,
    state: State,
    declared: dict[str, DeclareService],
    planned: list[BackUp],
    options: Options,
    plan: Plan,
) -> list[BackUp]:
    """Return the backups before new images that the project does not build: such a program may convert its data.

    In a run that updates tags, the volumes of the services that it depends on count too. Other runs leave them alone,
    because a pipeline may bring a new image many times a day."""
    before: dict[str, list[str]] = {}  # by the service that has the volumes
    steps = (desired.whole or desired).steps
    last_specs = [it["Spec"] for it in (*state.departed.values(), *state.services.values())]
    for short, change in declared.items() if options.backs_up_images else ():
        last, own = state.find_last_spec(short), set(_list_written(change.spec))
        former = [last] if last else [it for it in last_specs if not own.isdisjoint(_list_written(it))]  # it is renamed
        if former and not steps[short]["build"] and image_of(change.spec) not in map(image_of, former):
            updates_tags = options.resolve_image == "always" or options.min_age is not None
            needed = (
                collect_reachable([short], lambda it: steps[it]["after"] if it in steps else ()) if updates_tags else []
            )
            for owner in sorted({short, *needed}):
                before.setdefault(owner, []).append(short)
    backups, methods = [], _find_backup_methods(state)
    for owner, due in before.items():
        spec = state.find_last_spec(owner) or (declared[owner].spec if owner in declared else None)
        written = {name for name in _list_written(spec) if methods.get(name)}
        written -= {name for it in planned if set(due) <= set(it.before) for name in it.volumes}
        service = state.find_service(owner)
        is_running = service is not None and any(it["ServiceID"] == service["ID"] for it in state.running_tasks)
        if dumps := sorted(name for name in written if methods[name] == "dump" and not is_running):
            plan.notes.append(
                f"No dump of {', '.join(dumps)} is made before {', '.join(due)}, because {owner} does not run."
            )
        if names := tuple(sorted(written - set(dumps))):
            backups.append(BackUp(owner, names, tuple(due), "", is_labelled=False))
    return backups


def _find_backup_methods(state: State) -> dict[str, str]:
    """Return "files" or "dump" for each volume with backups. The cluster remembers the labels of a removed service."""
    methods = {volume["Name"]: method for volume in state.volumes if (method := volume.get("BackupMethod"))}
    for spec in (it["Spec"] for it in state.departed.values() if REPOSITORY in labels_of(it["Spec"])):
        names = state.managed_names.intersection(list_covered(spec))
        methods = dict.fromkeys(names, "dump" if COMMAND in labels_of(spec) else "files") | methods
    return methods


def _list_written(spec: ServiceSpec | None) -> Iterator[str]:
    """Yield the names of the volumes that a service writes to."""
    if spec is not None:
        yield from _expand_names(
            spec, [it for it in list_mounts(spec) if it.get("Type") == "volume" and not it.get("ReadOnly")]
        )


def add_backups(backups: list[BackUp], plan: Plan) -> None:
    """Insert each backup into the plan before the first of its services."""
    for backup in backups:
        first = next(it for short, it in plan.services.items() if short in backup.before)
        plan.changes.insert(plan.changes.index(first), backup)


def check_backup_labels(before: ServiceSpec | None, spec: ServiceSpec) -> Iterator[Finding]:
    """Yield a warning if the service's new spec has another backup password, or keeps fewer backups."""
    old_labels, new_labels = labels_of(before or {}), labels_of(spec)
    old_password, new_password = old_labels.get(BACKUP_PASSWORD), new_labels.get(BACKUP_PASSWORD)
    if old_password and new_password and old_password != new_password:
        fact = (
            f"service {spec['Name']} gets another backup password, which opens its existing backups only after "
            "`restic key add`. Keep the old password. `swarm status` shows a problem if the new one does not open them."
        )
        yield Finding(BACKUPS, spec["Name"], fact)
    try:
        old, new = (keep_rules.read_keep(it[_KEEP]) if _KEEP in it else {} for it in (old_labels, new_labels))
    except ValueError:  # the cluster refuses such a label
        return
    if REPOSITORY not in old_labels or not keep_rules.is_lowered(old, new):
        return
    change = f"{spec['Name']} lowers {_KEEP} from {keep_rules.describe_keep(old)} to {keep_rules.describe_keep(new)}"
    days = keep_rules.GRACE_DAYS
    remedy = f"The backups that it no longer keeps are deleted after {days} days, unless you raise it again."
    yield Finding(BACKUPS, spec["Name"], change, remedy)


def list_backup_triggers(labels: Mapping[str, str]) -> list[str]:
    """Return the services before whose change a service with these labels is backed up."""
    return split_list(labels.get(BEFORE, ""))


def _starts_tasks(change: DeclareService) -> bool:
    """Return whether a change starts new tasks. New labels alone do not."""
    old, new = spec_of(change.current), change.spec
    return old.get("TaskTemplate") != new.get("TaskTemplate") or old.get("Mode") != new.get("Mode")


def _list_volumes_with_data(short: str, spec: ServiceSpec, state: State, plan: Plan, is_first: bool) -> tuple[str, ...]:
    """Return the service's volumes that its backups cover, unless they are about to begin empty."""
    names = list(dict.fromkeys(list_covered(spec)))
    if is_first and state.find_service(short):  # a volume that it gains may take over a container's folder
        return tuple(name for name in names if name in state.managed_names | plan.volumes)
    return tuple(name for name in names if name in state.managed_names | state.unmanaged_data)


def list_covered(spec: ServiceSpec) -> Iterator[str]:
    """Yield the names of the volumes that the service's backups would cover."""
    labels = labels_of(spec)
    mounts = [it for it in list_mounts(spec) if it.get("Type") == "volume" and it.get("Source")]
    if targets := split_list(labels.get(_TARGETS, "")):
        mounts = [it for it in mounts if it["Target"] in targets]
    elif COMMAND in labels:
        mounts = [it for it in mounts if FOLDER not in read_mount_labels(it)] or mounts
    return _expand_names(spec, mounts)


def _expand_names(spec: ServiceSpec, mounts: list[Mount]) -> Iterator[str]:
    for slot in range(1, (replicas_of(spec) or 1) + 1):
        yield from (SLOT.sub(str(slot), SERVICE_NAME.sub(spec["Name"], it.get("Source", ""))) for it in mounts)


def _has_backups(short: str, names: tuple[str, ...], state: State) -> bool:
    """Return whether the cluster can back the volumes up as it is now. It remembers the labels of a removed service."""
    spec = state.find_last_spec(short) or {}
    covered = {volume["Name"] for volume in state.volumes if volume.get("BackupMethod")}
    return (REPOSITORY in labels_of(spec) and state.managed_names.issuperset(names)) or covered.issuperset(names)


def reject_stack_file_backups(desired: Desired) -> list[Finding]:
    """Return a refusal for each service with the label BEFORE, because a stack file changes all services at once."""
    text = f"label {BEFORE} needs `swarm deploy`, or swarm_stack with mode: compose"
    labelled = [short for short, given in desired.services.items() if BEFORE in (given.get("labels") or {})]
    return [Finding(INVALID, short, f"service {desired.to_full_name(short)}: {text}") for short in labelled]


def list_finished_backups(entry: Entry) -> list[DeploymentBackup]:
    """Return the finished backups of a history's entry."""
    return [it for it in entry.backups if it.get("Snapshot")]


def describe_backup(backup: DeploymentBackup) -> str:
    """Describe a finished backup for use in a sentence."""
    kind = "dump" if backup["Snapshot"]["Dump"] else "backup"
    return f"{kind} {backup['Snapshot']['ID'][:ID]} of volume {backup['Volume']}"


def find_first_backups(history: list[Entry], number: int) -> dict[str, tuple[Entry, DeploymentBackup]]:
    """Return each volume's first backup after a deployment, with the entry that has made it."""
    first: dict[str, tuple[Entry, DeploymentBackup]] = {}
    for entry in (it for it in history if it.number > number):
        for backup in list_finished_backups(entry):
            first.setdefault(backup["Volume"], (entry, backup))
    return first


def advise_rollback_with_data(state: State, number: int) -> list[str]:
    """Return the line with the command that restores a deployment and its data, if backups of files allow that."""
    backups = [backup for _entry, backup in find_first_backups(state.history, number).values()]
    if not backups or any(it["Snapshot"]["Dump"] for it in backups):
        return []
    names, moment = ", ".join(it["Volume"] for it in backups), min(it["Snapshot"]["Time"] for it in backups)
    result = f"returns the services and {names} to {format_stamp(moment)}, and sets the newer data aside"
    return [f"`swarm rollback -p {state.stack} {number} --with-data` {result}."]


def advise_data_restore(history: list[Entry], number: int, volumes: Sequence[VolumeInfo]) -> list[str]:
    """Explain how to get the data that deployment `number` has left: each volume's first backup after it. `volumes` are
    the managed ones."""
    together: dict[str, list[tuple[Entry, DeploymentBackup]]] = {}
    for name, (entry, backup) in find_first_backups(history, number).items():
        if has_restored_data([entry], [it for it in volumes if it["Name"] == name]):  # again, it would lose writes
            continue
        together.setdefault(backup["Snapshot"].get("Job") or backup["Volume"], []).append((entry, backup))
    lines = []
    for members in together.values():
        for entry, backup in members:
            moment = format_stamp(backup["Snapshot"]["Time"])
            lines.append(
                f"Deployment {entry.number} made {describe_backup(backup)} before {backup['Before']}, at {moment}."
            )
        lines.append(_advise_restore(members[0][1], has_partners=len(members) > 1))
    return lines


def has_restored_data(history: list[Entry], volumes: Sequence[VolumeInfo]) -> bool:
    """Return whether a volume has got other data since the last backup that these deployments have made of it."""
    last = {it["Volume"]: it["Snapshot"].get("Generation") for entry in history for it in list_finished_backups(entry)}
    return any(0 < (last.get(it["Name"]) or 0) < it.get("DataGeneration", 0) for it in volumes)


def _advise_restore(backup: DeploymentBackup, *, has_partners: bool) -> str:
    """Explain how to restore a backup, with the others of its job."""
    aim = "To return to that data and give up all later changes"
    arguments = f"{backup['Volume']} {backup['Snapshot']['ID'][:ID]}"
    if backup["Snapshot"]["Dump"]:
        return f"{aim}, load the output of `swarm volume dump {arguments}` into the database."
    return f"{aim}, run `swarm volume restore {arguments}{' --together' if has_partners else ''}`."
