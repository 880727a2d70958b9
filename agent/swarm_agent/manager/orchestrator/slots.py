"""Keeps drains and updates from stopping a second slot of a service that replicates its own data. Pure.

Such a service has a managed volume for each slot. A slot is *down* unless it has a running task, which includes the
health check, on a node that is ready. A slot whose volume moves counts as down, because the move will stop it.
Callers ask in the transaction that stops the task, so two drains cannot both take the last turn.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from swarm_agent.manager.predicates import Mode, is_live, is_running, mode_of
from swarm_agent.manager.scheduler import pins
from swarm_agent.model.host.checks import engine_is_silent
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.extensions import MAX_DOWN, max_down
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_labels import is_managed, is_per_slot, local_mounts
from swarm_agent.store.view import Reader

from .tasks import by_slot, replicas_of


def is_replicated_by_slots(service: Service) -> bool:
    """Whether the service has several replicas, each with a managed volume of its own."""
    spec = service.spec
    if not is_managed(spec.labels) or mode_of(spec) is not Mode.REPLICATED or replicas_of(service) < 2:
        return False
    return any(is_per_slot(mount) and not mount.read_only for mount in local_mounts(spec.task_template))


def down_slots(view: Reader, service: Service) -> list[int]:
    """The slots that are down, in order. One that has done its work and is not restarted does not count."""
    slots = by_slot(view.find(Task, service_id=service.id), Mode.REPLICATED).values()
    wanted = (tasks for tasks in slots if is_live(tasks[-1]) or tasks[-1].status.state is not TaskState.COMPLETE)
    return sorted(tasks[0].slot for tasks in wanted if not any(_is_up(view, task) for task in tasks))


def _is_up(view: Reader, task: Task) -> bool:
    node, ledger = view.get(Node, task.node_id), pins.StoreLedger(view)
    if not (is_live(task) and is_running(task)) or node is None or node.status.state != "ready":
        return False
    if engine_is_silent(node):
        return False
    return not pins.must_stop(ledger, task) and all(volume.move is None for volume in pins.owned(ledger, task))


def why_needed(view: Reader, service: Service, tasks: Collection[Task], *, at_least: int = 1) -> str:
    """Why these tasks of the service must keep running; "" if they may stop. `at_least` raises its limit."""
    if not is_replicated_by_slots(service) or not any(is_live(task) and is_running(task) for task in tasks):
        return ""
    own = {task.slot for task in tasks}
    down = [slot for slot in down_slots(view, service) if slot not in own]
    if len(down) < max(at_least, max_down(service.spec.labels)):
        return ""
    name = service.spec.name
    return (
        f"slot {down[0]} of service {name} is down or moving, so slot {min(own)} keeps running; "
        f"to stop it anyway, run: swarm docker service update --detach --label-add {MAX_DOWN}={len(down) + 1} {name}"
    )


def why_volumes_stay(view: Reader, names: Iterable[str]) -> str:
    """Why a drain must not stop the tasks of these volumes now; "" if it may."""
    users: dict[str, list[Task]] = {}
    for name in names:
        for task in filter(is_live, view.find(Task, volume=name)):
            users.setdefault(task.service_id, []).append(task)
    reasons = (why_needed(view, service, tasks) for id_, tasks in users.items() if (service := view.get(Service, id_)))
    return next(filter(None, reasons), "")
