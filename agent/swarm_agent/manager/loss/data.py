"""The findings about the quorum and about data: the cluster's state, volumes and folders of the host."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from swarm_agent.manager.backups import survivors as backups
from swarm_agent.manager.orchestrator.slots import is_replicated_by_slots
from swarm_agent.manager.predicates import is_live, mode_of
from swarm_agent.manager.scheduler.mobility import host_folders
from swarm_agent.manager.volumes.records import by_name, found_on, names_of
from swarm_agent.model.backups import BackupState, Snapshot
from swarm_agent.model.losses import BAD, OK, WARNING, LossFinding
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.volume_labels import LABEL, LOCAL, MANAGED, REPLICATED, mounts_of, says_replicated
from swarm_agent.model.volumes import Volume
from swarm_agent.model.words import age_text

from .rehearsal import Rehearsal
from .replicas import SPREAD, is_replica
from .services import survivors

_OWN_DATA = f"keep the data in a volume with {LABEL}={MANAGED} and backups, or set {LABEL}={LOCAL} if it need not last"


def _age(run: Rehearsal, backup: Snapshot) -> str:
    return f"{age_text((run.now - parse_rfc3339(backup.time)) / SECOND)} old"


def of_managers(run: Rehearsal) -> Iterator[LossFinding]:
    count = f"{run.managers_left} of {run.managers} managers"
    if run.has_quorum:
        yield LossFinding("quorum", "", OK, f"the quorum holds with {count}")
        return
    text = f"the quorum is lost with {count} left: other hosts' tasks keep running, but nothing can change or move"
    remedy = "run three managers" if run.managers < 3 else "start the managers that are down"
    yield LossFinding("quorum", "", BAD, text, remedy, "the quorum")
    if run.managers > 1:
        return
    if backup := backups.state_backup(run.before, run.node.id):
        text = f"the cluster's state has a backup that is {_age(run, backup)}"
        yield LossFinding("state", "", WARNING, text, "after the loss, run restore.yml", "the state's last changes")
    else:
        text = "the cluster's state, with its secrets, has no backup on another host that the cluster knows of"
        yield LossFinding("state", "", BAD, text, "schedule one with `swarmctl state set`", "the cluster's state")


def of_volume(run: Rehearsal, volume: Volume, users: Sequence[Service]) -> LossFinding:
    name, recover = volume.name, f"swarmctl volume recover {run.host}"
    if any(is_replica(run, user, name) for user in users):
        remedy = f"after a loss for good, `{recover} --empty` replaces the slot"
        return LossFinding("volume", name, OK, f"volume {name} is replicated by slots on other hosts", remedy)
    backup = backups.volume_backup(run.before, volume.id, run.node.id)
    if backup is not None:
        how = f"`{recover} --empty`, and load the dump" if backup.dump else f"`{recover}`"
        text = f"volume {name} has a {'dump' if backup.dump else 'backup'} that is {_age(run, backup)}"
        cost, remedy = f"the last changes of volume {name}", f"after the loss, run {how}"
    else:
        text, cost = f"volume {name} has no backup on another host", f"all data of volume {name}"
        remedy = (
            f"run `swarmctl volume backup {name}`; its repository must not be a folder of this host"
            if run.before.get(BackupState, volume.id)
            else "give its service backups, such as with swarm.backup.repository=cluster"
        )
    if _is_one_of_several(run, name, users):
        if any(says_replicated(user.spec.labels) for user in users):
            text = f"{text}; too few of the slots that replicate it run on other hosts"
            return LossFinding("volume", name, WARNING, text, SPREAD, f"perhaps volume {name}")
        remedy = f"if the slots replicate each other, label the service {REPLICATED}=true; otherwise, {remedy}"
        return LossFinding("volume", name, WARNING, f"{text}; other slots keep running", remedy, f"volume {name}")
    return LossFinding("volume", name, WARNING if backup else BAD, text, remedy, cost)


def _is_one_of_several(run: Rehearsal, name: str, users: Sequence[Service]) -> bool:
    slots = {task.slot for task in run.before.find(Task, volume=name)}
    return len(slots) == 1 and any(is_replicated_by_slots(one) and survivors(run, one)[0] for one in users)


def unmanaged(run: Rehearsal, service: Service) -> Iterator[LossFinding]:
    """The data that the service has on the host and that the cluster does not look after."""
    if service.spec.labels.get(LABEL) == LOCAL:
        return
    view, user = run.before, service.spec.name
    here = [task for task in view.find(Task, service_id=service.id) if task.node_id == run.node.id]
    is_everywhere = mode_of(service.spec).is_per_node and survivors(run, service)[0] > 0
    for name in sorted(names_of(view, service)):
        volume, found = by_name(view, name), found_on(view, run.node.id, name)
        is_here = found.exists and not found.external if found else any(name in mounts_of(task) for task in here)
        if is_here and not (volume and volume.node_id):
            text = f"volume {name} is not managed: it has no backup, and on another host {user} runs without this data"
            yield LossFinding(
                "volume", name, WARNING if is_everywhere else BAD, text, _OWN_DATA, f"all data of volume {name}"
            )
    for path in sorted({path for task in here if is_live(task) and not is_everywhere for path in host_folders(task)}):
        text = f"{user} mounts {path} of this host; unless that is shared storage, other hosts have other files or none"
        yield LossFinding("folder", path, WARNING, text, _OWN_DATA, f"the files in {path}")
