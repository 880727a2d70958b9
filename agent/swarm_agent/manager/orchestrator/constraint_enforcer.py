"""The constraint enforcer: rejects tasks that no longer fit their node.

When a node's labels, role, platform or resources change, tasks that no longer fit become REJECTED. The orchestrators
replace them like any ended task. Only active nodes are checked: a drained node is emptied anyway, and a paused node
keeps its tasks.

A task that an update has yet to replace is checked against its own constraints, all others against the service's.
"""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.manager.predicates import is_active, is_live, occupies_node
from swarm_agent.manager.scheduler import generic_resources
from swarm_agent.manager.scheduler.node_set import NodeInfo
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service import constraints
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.states import TaskState
from swarm_agent.store.view import Reader

from .tasks import age_order, constraints_of

MESSAGE = "task rejected by constraint enforcer"
ERROR = "assigned node no longer meets constraints"


def plan_enforcement(reader: Reader, node_id: str, now: str) -> list[Task]:
    """Return the node's tasks that no longer fit, with state REJECTED. `now` is RFC 3339."""
    node = reader.get(Node, node_id)
    if node is None or not is_active(node):
        return []
    counted = NodeInfo(node)
    rejected = []
    for task in sorted(reader.find(Task, node_id=node_id), key=age_order):
        if not is_live(task) or not occupies_node(task):
            continue
        if _meets_constraints(reader, task, node) and _has_room(counted, task):
            counted.add(task)
            continue
        status = replace(task.status, timestamp=now, state=TaskState.REJECTED, message=MESSAGE, err=ERROR)
        rejected.append(replace(task, status=status, stop_cause=EndCause.PLACEMENT.value))
    return rejected


def affects_placement(old: Node | None, new: Node) -> bool:
    """Whether a node's change may have made tasks unfit for it."""
    return old is None or _placement_inputs(old) != _placement_inputs(new)


def _placement_inputs(node: Node) -> tuple[object, ...]:
    description = node.description
    labels = description.engine.labels
    return node.spec, description.resources, description.platform, description.hostname, labels, node.status.addr


def _meets_constraints(reader: Reader, task: Task, node: Node) -> bool:
    spec = task.spec
    service = reader.get(Service, task.service_id) if task.service_id else None
    if service is not None and (task.spec_version == service.spec_version or _is_settled(service)):
        spec = service.spec.task_template
    return constraints.node_satisfies(constraints_of(spec), node)


def _is_settled(service: Service) -> bool:
    return service.update_status is None or service.update_status.completed_at is not None


def _has_room(info: NodeInfo, task: Task) -> bool:
    """Whether the task's reservations and its assigned generic resources fit next to the tasks counted so far."""
    wanted = task.spec.resources.reservations if task.spec.resources is not None else None
    if wanted is None:
        return True
    fits = wanted.nano_cpus <= info.cpus and wanted.memory_bytes <= info.memory
    return fits and generic_resources.has(info.free_generic(), task.generic_resources)
