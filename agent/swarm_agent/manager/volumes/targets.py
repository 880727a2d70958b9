"""Which volumes belong together, and which node can take them with all their tasks."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import new_task, replicas_of
from swarm_agent.manager.predicates import has_ended, is_live, mode_of, node_is_lost, occupies_node
from swarm_agent.manager.scheduler.filters import Demand, explain, objections
from swarm_agent.manager.scheduler.node_set import NodeInfo, NodeSet
from swarm_agent.manager.scheduler.pins import StoreLedger, owned
from swarm_agent.manager.scheduler.placement import Search
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_labels import BESIDE, mounts_of
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.view import Reader

from .records import by_name

Usage = Mapping[str, Sequence[Service]]


def tasks_of(view: Reader, usage: Usage, names: Iterable[str]) -> list[Task]:
    """The tasks that will need these volumes: one for each slot, with its service's current spec. A service without
    a task, such as a new one or a scheduled job, gets stand-ins. Tasks of global services cannot follow a volume."""
    found: dict[tuple[str, int], Task] = {}
    for name in names:
        live = [task for task in view.find(Task, volume=name) if is_live(task) and not has_ended(task)]
        for service in usage.get(name, ()):
            if not mode_of(service.spec).is_per_node:
                own = [task for task in live if task.service_id == service.id]
                for task in own or _stand_ins(service, name):
                    found[service.id, task.slot] = replace(task, spec=service.spec.task_template)
    return list(found.values())


def _stand_ins(service: Service, name: str) -> list[Task]:
    """The service's future tasks on this volume. They need their slots, because volumes' names may contain the slot."""
    count = replicas_of(service) if service.spec.mode.replicated is not None else 1
    slots = range(1, max(count, 1) + 1)
    tasks = [replace(new_task(service, f"{service.id}.{slot}", ""), slot=slot) for slot in slots]
    return [task for task in tasks if name in mounts_of(task)]


def group_of(view: Reader, usage: Usage, volume: Volume) -> list[Volume]:
    """The volume, and all that must be on its node because a chain of tasks links them."""
    group = {volume.name: volume}
    todo = [volume.name]
    while todo:
        for task in tasks_of(view, usage, [todo.pop()]):
            for name in sorted(mounts_of(task).keys() - group.keys()):
                if (other := by_name(view, name)) is not None and other.state is not VolumeState.EXTERNAL:
                    group[name] = other
                    todo.append(name)
    return list(group.values())


def list_companions(view: Reader, volume: Volume, tasks: Iterable[Task]) -> list[Volume]:
    """Return the volumes of the same stack that the label BESIDE of these tasks names."""
    names = {name for task in tasks for name in task.service_labels.get(BESIDE, "").split(",")}
    named = filter(None, (by_name(view, name) for name in sorted(names)))
    stack = stack_in(volume.labels)
    return [it for it in named if stack_in(it.labels) == stack and it.state is not VolumeState.EXTERNAL]


class Room:
    """The nodes with their load. A task that waits for a volume counts where that volume is, or will be."""

    def __init__(self, view: Reader, now: int) -> None:
        self._now = now
        self._nodes = NodeSet()
        tasks, ledger = view.all(Task), StoreLedger(view)
        self._nodes.load([*view.all(Node), *tasks], now)
        for task in tasks:
            if is_live(task) and not has_ended(task) and (volumes := owned(ledger, task)):
                move = volumes[0].move
                if move is not None or not occupies_node(task):
                    self.charge([task], move.target if move is not None else volumes[0].node_id)

    def charge(self, tasks: Iterable[Task], node_id: str) -> None:
        for task in tasks:
            self._nodes.charge(replace(task, node_id=node_id, status=replace(task.status, state=TaskState.ASSIGNED)))

    def refusal(self, tasks: Sequence[Task], node_id: str) -> str:
        """Why the node cannot run all these tasks; "" if it can."""
        info, ids = self._nodes.nodes[node_id], {task.id for task in tasks}
        trial = NodeInfo(info.node, (task for task in info.tasks.values() if task.id not in ids))
        for task in tasks:
            if reasons := objections(Demand(task, {}), trial):
                return f"service {task.service_name}: {reasons[0]}"
            trial.add(task)
        return ""

    def choose(self, tasks: Sequence[Task], *, without: Collection[str] = ()) -> str:
        """The best node for all these tasks, by the scheduler's rules for the first one; "" if there is none."""
        ranked = list(self._nodes.by_load)
        if tasks:
            ranked.sort(key=lambda info: info.by_service.get(tasks[0].service_id, 0))
            best = next(iter(Search(self._nodes, Demand(tasks[0], self._nodes.verdicts), self._now)), None)
            ranked[:0] = [best] if best is not None else []
        return next((it.id for it in ranked if it.id not in without and not self.refusal(tasks, it.id)), "")

    def beside(self, tasks: Sequence[Task], group: Iterable[Volume], source: str) -> str:
        """A node other than the source that has or gets a volume of the group, and can run the tasks; else ""."""
        homes = [it.move.target if it.move is not None else it.node_id for it in group]
        others = [it for it in homes if it != source and it in self._nodes.nodes]
        return next((it for it in others if not self.refusal(tasks, it)), "")

    def no_node(self, task: Task) -> str:
        """The scheduler's text for a task that fits nowhere."""
        reasons = explain(map(Demand(task, {}).refuses, self._nodes.nodes.values()))
        return f"no suitable node ({reasons})" if reasons else "no suitable node"

    def no_target(self, tasks: Sequence[Task], source: str) -> str:
        """Why no other node can take these tasks, with one node as an example."""
        other = next((info for info in self._nodes.by_load if info.id != source), None)
        if other is None:
            return f"no other node accepts tasks{self._name_drained(source)}"
        return f"no other node can run its tasks ({other.node.description.hostname}: {self.refusal(tasks, other.id)})"

    def _name_drained(self, source: str) -> str:
        """Name another node that is up but drained, in parentheses; "" if there is none."""
        others = [info.node for info in self._nodes.nodes.values() if info.id != source and not node_is_lost(info.node)]
        drained = [node.description.hostname for node in others if node.spec.availability == "drain"]
        return f" ({min(drained)} is drained)" if drained else ""
