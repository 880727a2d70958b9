"""What a drain of a host would cost. Tasks leave at once, and managed volumes follow them if another host has room."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from swarm_agent.manager.orchestrator import evacuation
from swarm_agent.manager.orchestrator.slots import why_needed
from swarm_agent.manager.orchestrator.tasks import may_run_on
from swarm_agent.manager.predicates import accepts_tasks, is_live, is_running, mode_of, was_assigned
from swarm_agent.manager.scheduler import mobility
from swarm_agent.manager.volumes import borrowers, commands, records, unmanaged
from swarm_agent.manager.volumes.targets import Room, group_of, tasks_of
from swarm_agent.model.host.losses import BAD, LossFinding
from swarm_agent.model.host.reboots import is_rebooting
from swarm_agent.model.objects import Node, Service, Stored, Task, Version
from swarm_agent.model.service.extensions import schedule
from swarm_agent.model.times import rfc3339
from swarm_agent.model.volume.volume_labels import LABEL, LOCAL, MANAGED, mounts_of
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.tx import Tx
from swarm_client.rules.folders import SCRATCH
from swarm_client.rules.words import join_names

from .services import survivors
from .simulation import LossSimulation, copy_of, simulate_eviction

_ROOM = "make room on another host, or relax its constraints"
_DISPOSABLE = f"If the data is disposable or on every host, label the service {LABEL}={LOCAL}"


def predict(objects: Sequence[Stored], now: int, node: Node) -> list[LossFinding]:
    """Return each service that would stop (kind service), or run elsewhere without its data (kind data)."""
    tables = copy_of(objects)
    tx = Tx(tables, {}, Version(), rfc3339(now))
    tx.update(replace(node, spec=replace(node.spec, availability="drain")))
    following = _plan_volumes(tx, node, now)
    run = simulate_eviction(tables, tx, node, now)
    found = list(_find_left_data(run))
    for service in sorted(run.before.all(Service), key=lambda it: it.spec.name):
        if reason := _explain_stop(run, service, following):
            found.append(
                LossFinding("service", service.spec.name, BAD, f"{service.spec.name} stops, because {reason}", _ROOM)
            )
    return found


def _plan_volumes(tx: Tx, node: Node, now: int) -> set[str]:
    """Mark the volumes that no host can take, as volumes/plan.py would. Returns the tasks that follow the others."""
    usage, room = records.usage(tx), Room(tx, now)
    following, planned = set[str](), set[str]()
    for volume in tx.find(Volume, node_id=node.id):
        if volume.name not in usage or volume.name in planned:
            continue
        linked = group_of(tx, usage, volume)
        group = [it for it in linked if it.node_id == node.id]
        planned.update(it.name for it in group)
        tasks = borrowers.select_deciding_tasks(tx, room, tasks_of(tx, usage, [it.name for it in group]), node.id)
        is_busy = any(it.move is not None or (it.state is VolumeState.ARRIVING and not it.hold) for it in group)
        obstacle = "" if is_busy else commands.why_unmovable(tx, group)
        target = "" if obstacle else room.beside(tasks, linked, node.id) or room.choose(tasks)
        if target:
            room.charge(tasks, target)
            following.update(task.id for task in tasks)
            continue
        for staying in group:
            tx.update(replace(staying, stranded=obstacle or room.no_target(tasks, node.id)))
    return following


def _explain_stop(run: LossSimulation, service: Service, following: Collection[str]) -> str:
    """Return why the service would have no task left, or ""."""
    node = run.nodes[0]
    if mode_of(service.spec).is_job:
        has_other = any(accepts_tasks(it) and may_run_on(service, it) for it in run.after.all(Node))
        is_stranded = schedule(service.spec.labels) and may_run_on(service, node) and not has_other
        return "no other host may run this scheduled job" if is_stranded else ""
    here = _list_running(run, service)
    kept, _leaving = survivors(run, service)
    is_moving = _has_moved(run, service) or any(task.id in following for task in here)
    if not here or kept or is_moving or why_needed(run.before, service, here):
        return ""
    if not any(may_run_on(service, it) for it in run.before.all(Node) if it.id != node.id):
        return f"it can run only on {run.host}"
    errors = (task.status.err for task in run.replacements.get(service.id, ()))
    return next((f"its new task cannot start: {error}" for error in errors if error), "no other host would start it")


def _find_left_data(run: LossSimulation) -> Iterator[LossFinding]:
    """Yield the unmanaged volumes and the writable host folders of the tasks that move."""
    warnings = [it for it in unmanaged.drain_warnings(run.before, run.nodes[0].id) if not it.folder]
    for service in mobility.services_on(run.before, run.nodes[0].id):
        name, waiting = service.spec.name, _list_waiting(run, service)
        here = [*_list_running(run, service), *waiting]
        is_moving = _has_moved(run, service) or any(task.claims for task in here)
        if not is_moving or service.spec.labels.get(LABEL) == LOCAL:
            continue
        volumes = {it.volume for it in warnings if it.service_id == service.id}
        for task in (it for it in waiting if not it.claims):
            volumes.update(volume for volume, mount in mounts_of(task).items() if not mount.read_only)
        for volume in sorted(volumes):
            text = f"{name} starts on another host without the data of volume {volume}, which is not managed"
            yield LossFinding("data", name, BAD, text, f"label the service {LABEL}={MANAGED}. {_DISPOSABLE}")
        for folder in sorted({path for task in here for path in _list_written_folders(task)}):
            text = f"{name} starts on another host without the files that it has in {folder} on {run.host}"
            yield LossFinding("data", name, BAD, text, f"keep them in a managed volume. {_DISPOSABLE}")
        if paths := sorted({path for task in here for path in task.status.own_data}):
            text = f"{name} starts on another host without {join_names(paths)}, which only its container has"
            remedy = (
                f"save the data with `swarm cp`, and mount a volume for it. List temporary data in the label {SCRATCH}"
            )
            yield LossFinding("data", name, BAD, text, remedy)


def _list_written_folders(task: Task) -> set[str]:
    writable = {posixpath.normpath(it.source) for it in task.spec.container.mounts if not it.read_only}
    return writable.intersection(mobility.host_folders(task))


def _list_running(run: LossSimulation, service: Service) -> list[Task]:
    return [task for task in evacuation.tasks_on(run.before, service, run.nodes[0].id) if is_running(task)]


def _list_waiting(run: LossSimulation, service: Service) -> list[Task]:
    """Return the tasks that wait with their data for the end of the node's reboot. A drain cancels the reboot."""
    node = run.nodes[0]
    tasks = run.before.find(Task, service_id=service.id) if is_rebooting(node) else []
    return [task for task in tasks if task.node_id == node.id and is_live(task) and not was_assigned(task)]


def _has_moved(run: LossSimulation, service: Service) -> bool:
    return any(map(is_running, run.replacements.get(service.id, ())))
