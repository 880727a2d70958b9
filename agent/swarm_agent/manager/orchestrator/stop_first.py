"""Finds start-first replacements that can only start after their own predecessor has stopped.

The old task may hold a host-mode port that the new one needs, or the node's last place under `MaxReplicas`. If no other
node has room, Swarm's update waits forever. Reservations are left out: an update may wait for a larger cluster.
"""

from __future__ import annotations

from collections.abc import Collection

from swarm_agent.manager.predicates import is_live, occupies_node
from swarm_agent.manager.scheduler.filters import Demand, Filter
from swarm_agent.manager.scheduler.node_set import NodeInfo, host_ports
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.states import TaskState
from swarm_agent.store.view import Reader


def is_unplaceable(task: Task) -> bool:
    """Whether the scheduler has tried the task and found no node."""
    return task.status.state is TaskState.PENDING and bool(task.status.err) and is_live(task)


def finds_room_soon(view: Reader, new: Task, leaving: Collection[str]) -> bool:
    """Whether a node can take the task when the stopping tasks, and those with an id in `leaving`, have gone."""
    demand = Demand(new, {})
    for node in view.all(Node):
        staying = (it for it in view.find(Task, node_id=node.id) if is_live(it) and it.id not in leaving)
        if demand.refuses(NodeInfo(node, filter(occupies_node, staying))) is None:
            return True
    return False


def obstacle(view: Reader, old: Task, new: Task) -> str:
    """What the old task holds that the new one needs; empty unless the new one fits on that node without it."""
    node, demand = view.get(Node, old.node_id), Demand(new, {})
    if node is None or not occupies_node(old) or not (demand.ports or demand.placement.max_replicas):
        return ""
    info = NodeInfo(node, (it for it in view.find(Task, node_id=node.id) if occupies_node(it) and it.id != old.id))
    if demand.refuses(info) is not None:
        return ""
    shared = [port for port in host_ports(old) if port in demand.ports]
    if shared:
        return f"the old task holds host port {shared[0][1]}/{shared[0][0]}"
    info.add(old)
    return "no node may have another replica" if demand.refuses(info) is Filter.MAX_REPLICAS else ""
