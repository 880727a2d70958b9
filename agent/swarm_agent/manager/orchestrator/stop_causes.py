"""Names the reason why the orchestrator stops a task. Pure."""

from __future__ import annotations

from swarm_agent.manager.predicates import UpdatePhase, is_drained, node_is_lost, update_state
from swarm_agent.model.host.checks import engine_is_silent, is_shutting_down
from swarm_agent.model.host.reboots import is_rebooting
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.ends import EndCause

from .tasks import is_dirty, may_run_on


def choose_stop_cause(service: Service, task: Task, node: Node | None, given: EndCause | None) -> EndCause:
    """`given`: the step's own reason. A drain or a reboot comes before a move, which is only its means."""
    if node is None or node_is_lost(node):
        return EndCause.HOST_LOST
    if given is not None and given not in (EndCause.VOLUME, EndCause.REBALANCE):
        return given
    if is_drained(node):
        return EndCause.DRAIN
    if is_rebooting(node) or is_shutting_down(node):
        return EndCause.REBOOT
    if engine_is_silent(node):
        return EndCause.ENGINE_SILENT
    if given is not EndCause.VOLUME and is_dirty(service, task, node):
        return EndCause.ROLLBACK if update_state(service) == UpdatePhase.ROLLBACK_STARTED else EndCause.DEPLOYMENT
    return given or (EndCause.SURPLUS if may_run_on(service, node) else EndCause.PLACEMENT)
