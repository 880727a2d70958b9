"""Predicates on services, tasks and nodes, shared by the control loops and the API.

A task is *live* while its desired state is READY, RUNNING or (for jobs) COMPLETE. It *occupies* its node from its
assignment until it is observed to have ended, including while it is being stopped.
"""

from __future__ import annotations

import enum
from functools import cached_property

from swarm_agent.model.host.checks import Effect, effect_on
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.states import TaskState
from swarm_agent.store.view import Reader
from swarm_client.rules.reasons import FOR_DEPENDENCY

# Tuples, most frequent state first: the scheduler checks every task, and hashing an enum is slower.
_LIVE = (TaskState.RUNNING, *(state for state in TaskState if state.rank <= TaskState.COMPLETE.rank))
_ON_NODE = (
    TaskState.RUNNING,
    *(state for state in TaskState if TaskState.ASSIGNED.rank <= state.rank < TaskState.RUNNING.rank),
)


class Mode(enum.StrEnum):
    """The four kinds of service."""

    REPLICATED = "replicated"
    GLOBAL = "global"
    REPLICATED_JOB = "replicated-job"
    GLOBAL_JOB = "global-job"

    @cached_property
    def is_job(self) -> bool:
        """Whether the service's tasks run to completion."""
        return self in (Mode.REPLICATED_JOB, Mode.GLOBAL_JOB)

    @cached_property
    def is_per_node(self) -> bool:
        """Whether the service has one task on each node."""
        return self in (Mode.GLOBAL, Mode.GLOBAL_JOB)


class UpdatePhase(enum.StrEnum):
    """The values of `UpdateStatus.state`."""

    UPDATING = "updating"
    PAUSED = "paused"
    COMPLETED = "completed"
    ROLLBACK_STARTED = "rollback_started"
    ROLLBACK_PAUSED = "rollback_paused"
    ROLLBACK_COMPLETED = "rollback_completed"


ACTIVE = (UpdatePhase.UPDATING, UpdatePhase.ROLLBACK_STARTED)
PAUSED_STATES = (UpdatePhase.PAUSED, UpdatePhase.ROLLBACK_PAUSED)
"""The states of a paused update, in the order of `ACTIVE`."""


def update_state(service: Service) -> str:
    """The state of the service's last update; empty if it has had none."""
    return service.update_status.state if service.update_status is not None else ""


def mode_of(spec: ServiceSpec) -> Mode:
    """The service's mode; replicated when none is given."""
    mode = spec.mode
    if mode.global_ is not None:
        return Mode.GLOBAL
    if mode.replicated_job is not None:
        return Mode.REPLICATED_JOB
    if mode.global_job is not None:
        return Mode.GLOBAL_JOB
    return Mode.REPLICATED


def is_live(task: Task) -> bool:
    """Whether the task's desired state is READY, RUNNING or COMPLETE."""
    return task.desired_state in _LIVE


def is_running(task: Task) -> bool:
    return task.status.state is TaskState.RUNNING


WAITING = "waiting for "
"""Begins the text that says why a task or an update waits."""


def is_held(task: Task) -> bool:
    """Whether the task is ready to start and says which dependency it waits for."""
    return task.status.state is TaskState.READY and task.status.waits(FOR_DEPENDENCY)


def has_ended(task: Task) -> bool:
    """The task's observed state is terminal."""
    return task.status.state.is_terminal


def was_assigned(task: Task) -> bool:
    """The task reached ASSIGNED or a later state, so a node may have a container for it."""
    return task.status.state.rank >= TaskState.ASSIGNED.rank


def ended_with_host(task: Task) -> bool:
    """Whether it ended while its host or its engine was down. That says nothing about how its service runs there."""
    return task.status.end is not None and task.status.end.cause == EndCause.ENGINE_LOST


def occupies_node(task: Task) -> bool:
    """Whether the task is assigned to a node and has not ended."""
    return task.status.state in _ON_NODE


def still_stops(task: Task, node: Node | None) -> bool:
    """Whether the task should stop and has not yet, on a node that is not lost."""
    return not is_live(task) and not has_ended(task) and was_assigned(task) and not node_is_lost(node)


def accepts_tasks(node: Node | None) -> bool:
    """The node gets new tasks: it is ready and active, and no fault keeps them away."""
    return node is not None and node.status.state == "ready" and is_active(node) and not is_unfit(node)


def is_unfit(node: Node | None) -> bool:
    """Whether a failed check keeps new tasks from the node."""
    return node is not None and effect_on(node) >= Effect.REFUSE


def is_active(node: Node) -> bool:
    """Whether the node is neither paused nor drained. An empty availability means active."""
    return node.spec.availability in ("active", "")


def is_paused(node: Node | None) -> bool:
    return node is not None and node.spec.availability == "pause"


def is_drained(node: Node | None) -> bool:
    return node is not None and node.spec.availability == "drain"


def node_is_lost(node: Node | None) -> bool:
    """Whether the node is down or was removed. A node in an unknown state (after a leader change) is not lost."""
    return node is None or node.status.state == "down"


def serving_routers(view: Reader) -> list[Node]:
    """The routers that are up and serve a table, and so answer challenges. An error may concern only a later table."""
    states = ((node, view.get(RouterState, node.id)) for node in view.find(Node, router="yes"))
    return [node for node, state in states if state is not None and state.report.digest and not node_is_lost(node)]


def evicts_tasks(node: Node | None) -> bool:
    """The node is lost or drained, so its tasks must leave."""
    return node_is_lost(node) or is_drained(node)
