"""The findings about memory. The scheduler counts only reservations, so it may move tasks to a host without room."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from swarm_agent.manager.predicates import is_running
from swarm_agent.model.host.losses import BAD, WARNING, LossFinding
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.stack.usage import HostUsage
from swarm_client.rules.words import format_size, join_names

from .simulation import LossSimulation

TIGHT = 0.9  # of a host's memory

Measured = Mapping[str, HostUsage | str]
"""By node id, the present usage or why it is unknown."""

_REMEDY = "add memory or a host, or give the largest services a mem_reservation, so that the scheduler counts them"


def findings(run: LossSimulation, measured: Measured, stack: str) -> Iterator[LossFinding]:
    """Judge each host that would get tasks. With `stack`, only those that would then run a task of it."""
    arrivals: dict[str, Counter[str]] = {}
    for service_id, tasks in run.replacements.items():
        size = _measure_task(run, measured, service_id)
        for task in filter(is_running, tasks):
            arrivals.setdefault(task.node_id, Counter())[service_id] += size
    for node_id, sizes in arrivals.items():
        node = run.before.get(Node, node_id)
        if node is None or (stack and not _runs_stack(run, node_id, stack)):
            continue
        name = node.display_name
        involved = (*run.nodes, node)
        if silent := [it.display_name for it in involved if isinstance(measured.get(it.id), str)]:
            text = f"the tasks that move to {name} may not fit: the memory use of {join_names(silent)} is unknown"
            yield LossFinding("memory", name, WARNING, text, "ask again later", f"perhaps tasks on {name}")
        elif isinstance(usage := measured.get(node_id), HostUsage):
            yield from _judge_host(run, node, usage.memory, sizes, stack)


def _measure_task(run: LossSimulation, measured: Measured, service_id: str) -> int:
    """Return the mean memory of the service's tasks on the lost hosts."""
    sizes = []
    for task in run.before.find(Task, service_id=service_id):
        usage = measured.get(task.node_id)
        if task.node_id in run.ids and isinstance(usage, HostUsage) and task.id in usage.tasks:
            sizes.append(usage.tasks[task.id].memory)
    return sum(sizes) // max(len(sizes), 1)


def _runs_stack(run: LossSimulation, node_id: str, stack: str) -> bool:
    return any(is_running(it) and stack_in(it.service_labels) == stack for it in run.after.find(Task, node_id=node_id))


def _judge_host(run: LossSimulation, node: Node, used: int, sizes: Counter[str], stack: str) -> Iterator[LossFinding]:
    total, needed, name = node.description.resources.memory_bytes, used + sizes.total(), node.display_name
    if not total or not sizes.total() or needed <= TIGHT * total:
        return
    severity, state = (BAD, "runs out of memory") if needed > total else (WARNING, "is short of memory")
    in_use, arriving, installed = (format_size(it, binary=True) for it in (used, sizes.total(), total))
    text = f"{name} {state}: it uses {in_use} of {installed} now, and the tasks that move there use {arriving}"
    if not stack:  # the question of one stack names no other
        largest = (run.before.get(Service, service_id) for service_id, _ in sizes.most_common())
        text += f" ({join_names([it.spec.name for it in largest if it is not None])})"
    cost = f"{'' if severity == BAD else 'perhaps '}tasks on {name} for lack of memory"
    yield LossFinding("memory", name, severity, text, _REMEDY, cost)
