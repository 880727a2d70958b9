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

from .observe import ContainerPhase, ContainerView, HealthState, exit_text


class Step(enum.Enum):
    """The next action for a task."""

    WAIT = "wait"  # for a new desired state or a change of the container
    REPORT = "report"  # only report a new state
    PREPARE = "prepare"  # image, networks, files, container; then READY
    START = "start"  # start the container, then inspect it
    ANNOUNCE = "announce"  # announce its addresses to the other hosts before it starts
    OPEN_EARLY = "open early"  # let other tasks reach it before it is healthy, and report that it has started
    AWAIT_SETUP = "set up"  # wait until its program has initialised its data
    ACTIVATE = "activate"  # enable traffic
    WITHDRAW = "withdraw"  # the container exited: remove its row from the gossip
    STOP = "stop"  # disable traffic, send the stop signal, kill after the grace period
    STOP_UNHEALTHY = "stop unhealthy"
    STOP_SURVIVOR = "stop forgotten"  # its process lives, but the engine does not know that


@dataclass(frozen=True, slots=True)
class Decision:
    step: Step
    state: TaskState = TaskState.NEW  # to report once the step is done; NEW: nothing
    message: str = ""
    err: str = ""
    sets_up: bool = False  # the task initialises its empty data


@dataclass(frozen=True, slots=True)
class TaskFacts:
    """`networked`: it has addresses of its own on cluster networks. `announced`: peers know them. `active`: peers may
    send traffic to it. `unhealthy`: we stopped it because its healthcheck failed. `opens_early`: OPEN_EARLY is due
    unless it is healthy. `sets_up`: its program initialises empty data. `survives`: the kernel has its process,
    although the engine does not call it running. `forgotten`: we stopped it for that reason. `inherits`: it has yet to
    take over the container of an earlier task."""

    state: TaskState
    desired: TaskState
    container: ContainerView | None
    networked: bool = False
    announced: bool = False
    active: bool = False
    unhealthy: bool = False
    opens_early: bool = False
    sets_up: bool = False
    survives: bool = False
    forgotten: bool = False
    inherits: bool = False


WAIT = Decision(Step.WAIT)
UNHEALTHY = "dockerexec: unhealthy container"
GONE = "container vanished: removed by someone else"
FORGOTTEN = "the engine forgot its container, as after a change of the image store or the data root; it was stopped"

# The decisions before the start, by observed state. The messages are Swarm's.
_BEFORE_START = {
    TaskState.ASSIGNED: Decision(Step.REPORT, TaskState.ACCEPTED, "accepted"),
    TaskState.ACCEPTED: Decision(Step.REPORT, TaskState.PREPARING, "preparing"),
    TaskState.PREPARING: Decision(Step.PREPARE, TaskState.READY, "prepared"),
    TaskState.READY: Decision(Step.REPORT, TaskState.STARTING, "starting"),
}


def decide(facts: TaskFacts) -> Decision:
    """The next step of a task."""
    state, view = facts.state, facts.container
    runs = view is not None and view.life is ContainerPhase.RUNNING
    if facts.announced and not runs and (view is None or view.life is ContainerPhase.ENDED or state.is_terminal):
        return Decision(Step.WITHDRAW)
    if facts.survives:
        return Decision(Step.STOP_SURVIVOR)
    if state.is_terminal or facts.desired.rank >= TaskState.SHUTDOWN.rank:
        if runs:  # also after the task has ended, because Swarm never restarts a task
            return Decision(Step.STOP)
        return WAIT if state.is_terminal else Decision(Step.REPORT, TaskState.SHUTDOWN, "shutdown")
    if state.rank >= TaskState.STARTING.rank:
        return _alive(facts)
    if state.rank < TaskState.ASSIGNED.rank:
        state = TaskState.ASSIGNED
    if state.rank >= facts.desired.rank:
        return WAIT  # stay READY until the desired state becomes RUNNING
    return _BEFORE_START[state]


def _alive(facts: TaskFacts) -> Decision:
    """The next step of a task that is STARTING or RUNNING and should keep running."""
    view = facts.container
    if view is None and facts.inherits:  # the earlier task may have run until now
        return Decision(Step.PREPARE, TaskState.STARTING, "starting")
    if view is None or facts.forgotten:
        return failed(facts.state, FORGOTTEN if facts.forgotten else GONE)
    awaits_health = view.life is ContainerPhase.RUNNING and view.health is HealthState.STARTING
    starts = view.life is ContainerPhase.CREATED or awaits_health
    if starts and facts.networked and not facts.announced:
        return Decision(Step.ANNOUNCE)
    if view.life is ContainerPhase.CREATED:
        if facts.state is TaskState.STARTING:
            return Decision(Step.START)
        return failed(facts.state, "task: container was never started")
    if view.life is ContainerPhase.ENDED:
        return _finish(facts, view)
    if facts.sets_up:
        return Decision(Step.AWAIT_SETUP)
    if view.health is HealthState.UNHEALTHY:
        return Decision(Step.STOP_UNHEALTHY)
    if view.health not in (HealthState.NONE, HealthState.HEALTHY) and facts.state is TaskState.STARTING:
        return Decision(Step.OPEN_EARLY, TaskState.STARTING, "not healthy yet") if facts.opens_early else WAIT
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
    return failed(facts.state, exit_text(view, cause))


def failed(state: TaskState, error: str) -> Decision:
    """The report for a permanent failure: REJECTED before STARTING, FAILED from then on. Its message is that of the
    last state reached, as in Swarm."""
    final = TaskState.REJECTED if state.rank < TaskState.STARTING.rank else TaskState.FAILED
    return Decision(Step.REPORT, final, "started" if state is TaskState.RUNNING else state.value, error)
