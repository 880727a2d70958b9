"""The *subjects* of backups. The jobs treat the cluster's state as a volume that one of the managers owns and dumps,
and a `HostFolder` as a volume of its host."""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.predicates import is_drained, node_is_lost
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_labels import (
    BEFORE,
    COMMAND,
    DEFAULT,
    MAX_PAUSE,
    PATHS,
    PREFIX,
    PROOF_FIELDS,
    VOLUMES,
    read_plan,
)
from swarm_agent.model.backup.backups import STATE, BackupPlan, BackupState, HostFolder, identify_folder
from swarm_agent.model.errors import BadRequest, Conflict, refusing
from swarm_agent.model.host.disks import disk_is_full, disk_is_short
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.view import Reader

MIN_SECRET = 8  # bytes; scrypt slows guessing, but cannot protect a four-letter password


def read_state_plan(view: Reader, labels: Mapping[str, str]) -> BackupPlan | None:
    """Return the plan that these labels ask for; None without labels. Raises BadRequest."""
    for name in labels:
        if name in (BEFORE, COMMAND, DEFAULT, MAX_PAUSE, PATHS, VOLUMES, *PROOF_FIELDS) or not name.startswith(PREFIX):
            raise BadRequest(f"label {name} has no effect on state backups")
    with refusing(kind=BadRequest):
        if (plan := read_plan(labels)) is None:
            return None
        if len(plans.access(view, plan, STATE).password.strip()) < MIN_SECRET:
            raise ValueError(f"the password in secret {plan.password_secret} must have at least {MIN_SECRET} bytes")
    return plan


def make_coverage(plan: BackupPlan) -> plans.Coverage:
    return plans.Coverage("", plan, (STATE,))


def list_coverages(view: Reader) -> dict[str, plans.Coverage]:
    """Return the backup coverage of each volume and of the cluster's state, by name."""
    state = view.get(BackupState, STATE)
    return plans.uses(view) | ({STATE: make_coverage(state.plan)} if state else {})


def make_state_volume(view: Reader, state: BackupState) -> Volume:
    """Return a volume record for the cluster's state. It is never stored.

    Its owner is a manager, if possible one with free disk space and the earlier backups."""
    holders = {it.hostname for it in state.copies}
    folder_host = state.last.hostname if state.last else None

    def rank_node(node: Node) -> tuple[bool | str, ...]:
        return (
            node_is_lost(node),
            disk_is_full(node),
            is_drained(node),
            node.description.hostname != folder_host,  # another manager would begin a second repository
            disk_is_short(node),
            node.description.hostname not in holders,
            node.id,
        )

    manager = min(view.find(Node, manages="yes"), key=rank_node, default=None)
    owner = manager.id if manager is not None else ""
    return Volume(id=STATE, name=STATE, state=VolumeState.READY, node_id=owner, hostname=records.hostname(view, owner))


def make_folder_volume(folder: HostFolder) -> Volume:
    """Return a volume record for a folder. It is never stored."""
    return Volume(
        id=folder.id, name=folder.name, state=VolumeState.EXTERNAL, node_id=folder.node_id, hostname=folder.hostname
    )


def get_subject(view: Reader, id_: str) -> Volume | None:
    """Return the volume that the BackupState with this id belongs to."""
    state = view.get(BackupState, id_)
    if state is not None and state.folder is not None:
        return make_folder_volume(state.folder)
    return make_state_volume(view, state) if state is not None and id_ == STATE else view.get(Volume, id_)


def list_folders(view: Reader) -> list[Volume]:
    return [make_folder_volume(state.folder) for state in view.all(BackupState) if state.folder is not None]


def get_subject_by_name(view: Reader, name: str) -> Volume | None:
    return records.by_name(view, name) or get_subject(view, STATE if name == STATE else identify_folder(name))


def find_subject(view: Reader, name: str) -> Volume:
    """Return the volume or folder with this name, or the cluster's state. Raises NotFound, Conflict."""
    found = get_subject_by_name(view, name)
    if found is None and name == STATE:
        raise Conflict("the cluster has no state backups", remedy="turn them on with swarm state set")
    return found or records.find_volume(view, name)
