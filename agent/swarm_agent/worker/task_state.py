"""The task state machine. Pure; `runner` carries the steps out.

Each step follows from three facts: the task's observed state, its desired state, and its container as last seen. So a
step that a crash interrupted is chosen again, and an existing container is adopted.

The sequence of states is SwarmKit's (agent/exec/controller.go, Do): assigned → accepted → preparing → ready → starting
→ running → complete or failed; an error before starting is REJECTED, after that FAILED; a stop on request is SHUTDOWN.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

from swarm_agent.model.states import TaskState

from .observe import ContainerView, HealthState, Life, exit_text


class Step(enum.Enum):
    """The next action for a task."""

    WAIT = "wait"  # for a new desired state or a change of the container
    REPORT = "report"  # only report a new state
    PREPARE = "prepare"  # image, networks, files, container; then READY
    START = "start"  # start the container, then inspect it
    ANNOUNCE = "announce"  # announce its addresses to the other hosts before it starts
    ACTIVATE = "activate"  # enable traffic
    WITHDRAW = "withdraw"  # the container exited: remove its row from the gossip
    STOP = "stop"  # disable traffic, send the stop signal, kill after the grace period
    STOP_UNHEALTHY = "stop unhealthy"


@dataclass(frozen=True, slots=True)
class Decision:
    step: Step
    state: TaskState = TaskState.NEW  # to report once the step is done; NEW: nothing
    message: str = ""
    err: str = ""


@dataclass(frozen=True, slots=True)
class TaskFacts:
    """`networked`: it has addresses of its own on cluster networks. `announced`: peers know them. `active`: peers may
    send traffic to it. `unhealthy`: we stopped it because its healthcheck failed."""

    state: TaskState
    desired: TaskState
    container: ContainerView | None
    networked: bool = False
    announced: bool = False
    active: bool = False
    unhealthy: bool = False


WAIT = Decision(Step.WAIT)
UNHEALTHY = "dockerexec: unhealthy container"
GONE = "container vanished: removed by someone else"

# Observed state → next state and Swarm's message for it, for transitions that need no action.
_REPORTS = {
    TaskState.ASSIGNED: (TaskState.ACCEPTED, "accepted"),
    TaskState.ACCEPTED: (TaskState.PREPARING, "preparing"),
    TaskState.READY: (TaskState.STARTING, "starting"),
}


def decide(facts: TaskFacts) -> Decision:
    """The next step of a task."""
    state, view = facts.state, facts.container
    runs = view is not None and view.life is Life.RUNNING
    if facts.announced and not runs and (view is None or view.life is Life.ENDED or state.is_terminal):
        return Decision(Step.WITHDRAW)
    if facts.desired.rank >= TaskState.SHUTDOWN.rank:
        if runs:
            return Decision(Step.STOP)
        return WAIT if state.is_terminal else Decision(Step.REPORT, TaskState.SHUTDOWN, "shutdown")
    if state.is_terminal:
        # Swarm never restarts a task, so stop a container that still runs after its task has ended.
        return Decision(Step.STOP) if runs else WAIT
    if state.rank >= TaskState.STARTING.rank:
        return _alive(facts)
    if state.rank < TaskState.ASSIGNED.rank:
        state = TaskState.ASSIGNED
    if state.rank >= facts.desired.rank:
        return WAIT  # stay READY until the desired state becomes RUNNING
    if state is TaskState.PREPARING:
        return Decision(Step.PREPARE, TaskState.READY, "prepared")
    after, message = _REPORTS[state]
    return Decision(Step.REPORT, after, message)


def _alive(facts: TaskFacts) -> Decision:
    """The next step of a task that is STARTING or RUNNING and should keep running."""
    view = facts.container
    if view is None:
        return _failure(facts, GONE)
    starts = view.life is Life.CREATED or (view.life is Life.RUNNING and view.health is HealthState.STARTING)
    if starts and facts.networked and not facts.announced:
        return Decision(Step.ANNOUNCE)
    if view.life is Life.CREATED:
        if facts.state is TaskState.STARTING:
            return Decision(Step.START)
        return _failure(facts, "task: container was never started")
    if view.life is Life.ENDED:
        return _finish(facts, view)
    if view.health is HealthState.UNHEALTHY:
        return Decision(Step.STOP_UNHEALTHY)
    if view.health is HealthState.STARTING and facts.state is TaskState.STARTING:
        return WAIT
    if not facts.active:
        return Decision(Step.ACTIVATE)
    if facts.state is TaskState.STARTING:
        return Decision(Step.REPORT, TaskState.RUNNING, "started")
    return WAIT


def _finish(facts: TaskFacts, view: ContainerView) -> Decision:
    """The final state of a task whose container exited by itself or was stopped as unhealthy."""
    cause = UNHEALTHY if facts.unhealthy else ""
    if view.exit_code == 0 and not cause and not view.error and not view.exit_cause:
        return Decision(Step.REPORT, TaskState.COMPLETE, "finished")
    return _failure(facts, exit_text(view, cause))


def _failure(facts: TaskFacts, error: str) -> Decision:
    """The report of a failed container. Its message is that of the last state reached, as in Swarm."""
    message = "started" if facts.state is TaskState.RUNNING else "starting"
    return Decision(Step.REPORT, TaskState.FAILED, message, error)


def failed(state: TaskState, error: str) -> Decision:
    """The report for a permanent failure: REJECTED before STARTING, FAILED from then on."""
    if state.rank < TaskState.STARTING.rank:
        return Decision(Step.REPORT, TaskState.REJECTED, state.value, error)
    return Decision(Step.REPORT, TaskState.FAILED, "starting", error)
