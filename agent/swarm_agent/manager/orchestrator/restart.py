"""The restart supervisor: keeps each slot at one live task.

A task that ended, or whose node was lost or is being drained, is retired (desired SHUTDOWN). At once a new task takes
its place with desired READY, so its image is fetched meanwhile. It is lifted to RUNNING when the restart delay is over
and its predecessors have stopped, but waits for them at most a minute. Drain and node loss know no delay.

All of it is read from the store: the delay is in `Task.restart_after`, and attempts are counted from the slot's
history. So a new leader goes on where the old one stopped.

Beyond Swarm: when the service updates start-first, so does a drain (moby #34139).
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence

from swarm_agent.manager.predicates import (
    Mode,
    has_ended,
    is_drained,
    is_live,
    is_paused,
    is_running,
    node_is_lost,
    was_assigned,
)
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339

from .defaults import STOP_TIMEOUT, Condition, Order, restart_policy, update_config
from .service_plan import ServicePlan
from .tasks import Cause, age_order, changed_ns, created_ns, is_waiting, restart_ns

ROLLBACK_STARTED = "rollback_started"
PAUSED_STATES = ("paused", "rollback_paused")


def is_rolling_back(service: Service) -> bool:
    return service.update_status is not None and service.update_status.state == ROLLBACK_STARTED


def should_restart(task: Task, history: Iterable[Task]) -> bool:
    """Whether the task's policy wants a replacement. `history`: all known tasks of its slot, oldest first. Attempts are
    restarts with this version of the spec, with a window only those within it before the task ended. For jobs *any*
    means *on-failure*."""
    policy = restart_policy(task.spec)
    if policy.condition is Condition.NONE:
        return False
    if task.status.state is TaskState.COMPLETE and (
        policy.condition is Condition.ON_FAILURE or task.job_iteration is not None
    ):
        return False
    if not policy.attempts:
        return True
    until_now = [other for other in history if other.created_at <= task.created_at]
    of_version = itertools.takewhile(lambda other: other.spec_version == task.spec_version, reversed(until_now))
    attempts = [other for other in of_version if other.restart_after]
    if policy.window:
        since = changed_ns(task) - policy.window
        attempts = [other for other in attempts if created_ns(other) > since]
    return len(attempts) < policy.attempts


def updatable(tasks: list[Task], *, rolling_back: bool) -> list[Task]:
    """The tasks that stand for a slot, oldest first: its live ones, or the newest one when that ended and is not to be
    restarted, so that nothing fills the slot and an update reaches it. None: the slot is to be filled again. A rollback
    always leads to a full service."""
    if len(tasks) == 1 and is_live(tasks[0]):
        return tasks
    live = [task for task in tasks if is_live(task)]
    if live:
        return live
    if not tasks or rolling_back or should_restart(tasks[-1], tasks):
        return []
    return [tasks[-1]]


def heal(plan: ServicePlan, tasks: Sequence[Task]) -> None:
    """Retire what ended or is in the wrong place, replace it, and start replacements whose time has come. `tasks`: one
    slot's, oldest first."""
    if _is_settled(plan, tasks):
        return
    for task in tasks:
        if not is_live(task):
            continue
        if has_ended(task):
            if not (plan.mode.is_job and task.status.state is TaskState.COMPLETE):
                _replace_ended(plan, task, tasks)
        elif task.node_id and node_is_lost(plan.node_of(task)):
            _replace_lost(plan, task, tasks)
        elif task.node_id and is_drained(plan.node_of(task)):
            _leave_drained(plan, task, tasks)
        elif task.cause == Cause.REBALANCE and not was_assigned(task):
            _give_up_move(plan, task, tasks)
    _shed(plan, tasks)
    for task in plan.current(tasks):
        if is_live(task) and is_waiting(task) and not has_ended(task):
            lift(plan, task, tasks)


def _is_settled(plan: ServicePlan, tasks: Sequence[Task]) -> bool:
    """Nothing to do, as nearly always: the only live task is the newest, is wanted to run, and is in a good place."""
    last = tasks[-1]
    if has_ended(last) or is_waiting(last) or not is_live(last):
        return False
    if _is_misplaced(plan, last):
        return False
    return len(tasks) == 1 or not any(is_live(task) for task in tasks[:-1])


def _is_misplaced(plan: ServicePlan, task: Task) -> bool:
    node = plan.node_of(task)
    return bool(task.node_id) and (node_is_lost(node) or is_drained(node))


def lift(plan: ServicePlan, task: Task, tasks: Iterable[Task]) -> None:
    """Start a waiting replacement if its delay is over and its predecessors have stopped."""
    if not plan.is_due(restart_ns(task)):
        return
    before = [other for other in plan.current(tasks) if other.id != task.id]
    if any(_still_stops(plan, other) for other in before) and not plan.is_due(created_ns(task) + STOP_TIMEOUT):
        return
    plan.desire(task, TaskState.COMPLETE if plan.mode.is_job else TaskState.RUNNING)


def _still_stops(plan: ServicePlan, task: Task) -> bool:
    """It was told to stop, and a node that is reachable has not yet said that it did."""
    if is_live(task) or has_ended(task) or not was_assigned(task):
        return False
    return not node_is_lost(plan.node_of(task))


def _others(plan: ServicePlan, task: Task, tasks: Iterable[Task]) -> list[Task]:
    """Live tasks of the slot that can take the place of this one: from the present spec, and not in a wrong place
    themselves."""
    live = [other for other in plan.current(tasks) if other.id != task.id and is_live(other) and not has_ended(other)]
    return [other for other in live if not _is_misplaced(plan, other) and not plan.is_outdated(other)]


def _is_covered(plan: ServicePlan, task: Task, tasks: Iterable[Task]) -> bool:
    """Another task takes this one's place, or will: one that failed while it was prepared is replaced after its
    delay."""
    if _others(plan, task, tasks):
        return True
    return any(
        other.id != task.id
        and is_live(other)
        and is_waiting(other)
        and bool(other.restart_after)
        and has_ended(other)
        and not plan.is_outdated(other)
        for other in plan.current(tasks)
    )


def _replace_ended(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    if is_rolling_back(plan.service) and plan.is_outdated(task):
        return  # the slot is the rollback's to fill, at once and without delay
    needed = not _is_covered(plan, task, tasks) and not _is_spare(plan, task, tasks)
    # If it failed while it was prepared (a missing image), the delay it was to wait for stands, or there would be none.
    if needed and is_waiting(task) and not plan.is_due(restart_ns(task)):
        return
    plan.desire(task, TaskState.SHUTDOWN)
    if not needed or not should_restart(task, tasks):
        return
    node = plan.node_of(task)
    if plan.mode.is_per_node and (node_is_lost(node) or is_drained(node) or is_paused(node)):
        return  # the node gets no new task; not yet, if it is only paused
    delay = 0 if _is_misplaced(plan, task) else restart_policy(task.spec).delay
    _replacement(plan, task, Cause.RESTART, delay)


def _is_spare(plan: ServicePlan, task: Task, tasks: Iterable[Task]) -> bool:
    """The new task of a start-first update that is now paused: the old one still serves the slot, and trying the new
    one again and again is what the pause is to prevent."""
    status = plan.service.update_status
    if status is None or status.state not in PAUSED_STATES or plan.is_outdated(task):
        return False
    return any(
        other.id != task.id and is_live(other) and is_running(other) and not node_is_lost(plan.node_of(other))
        for other in plan.current(tasks)
    )


def _replace_lost(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    needed = not _is_covered(plan, task, tasks)
    plan.desire(task, TaskState.SHUTDOWN)
    if needed and not plan.mode.is_per_node and should_restart(task, tasks):
        _replacement(plan, task, Cause.NODE_LOST, 0)


def _leave_drained(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    if plan.mode.is_per_node:
        plan.desire(task, TaskState.SHUTDOWN)
        return
    others = _others(plan, task, tasks)
    gently = (
        plan.mode is Mode.REPLICATED
        and is_running(task)
        and not is_waiting(task)
        and update_config(plan.service).order is Order.START_FIRST
        and should_restart(task, tasks)
    )
    if not gently:
        plan.desire(task, TaskState.SHUTDOWN)
        if not _is_covered(plan, task, tasks) and should_restart(task, tasks):
            _replacement(plan, task, Cause.DRAIN, 0)
        return
    if not others:
        # One that just ended is replaced with the usual delay by `_replace_ended`.
        if not any(is_live(other) and other.id != task.id for other in plan.current(tasks)):
            plan.create(Cause.DRAIN, slot=task.slot, restart_after=plan.now_text, update=task.update)
        return
    # `_shed` ends the old task once a replacement runs. One that finds no node must not hold up the drain for ever.
    if any(was_assigned(other) for other in others):
        return
    if plan.is_due(max(created_ns(other) for other in others) + STOP_TIMEOUT):
        plan.desire(task, TaskState.SHUTDOWN)


def _give_up_move(plan: ServicePlan, task: Task, tasks: Iterable[Task]) -> None:
    """The replacement of a start-first move for balance finds no node after all: the old task stays."""
    is_served = any(_serves(plan, other) for other in _others(plan, task, tasks))
    if is_served and plan.is_due(created_ns(task) + STOP_TIMEOUT):
        plan.desire(task, TaskState.SHUTDOWN)


def _replacement(plan: ServicePlan, task: Task, cause: Cause, delay: int) -> None:
    """Make the task that takes over, waiting. The delay that a still waiting task has to sit out is passed on."""
    due = plan.now + delay
    if is_waiting(task) and not has_ended(task):
        due = max(due, restart_ns(task))
    plan.create(
        cause,
        slot=task.slot,
        node_id=task.node_id if plan.mode.is_per_node else "",
        desired_state=TaskState.READY,
        restart_after=rfc3339(due),
        update="" if cause is Cause.RESTART else task.update,
    )


def _shed(plan: ServicePlan, tasks: Sequence[Task]) -> None:
    """End what a slot with several live tasks does not need. It needs the newest that runs, is as declared and stands
    where it may. Until there is one, an outdated task that runs may serve the slot beside the new one."""
    live = [task for task in plan.current(tasks) if is_live(task)]
    if len(live) < 2 or plan.mode.is_job:
        return
    fresh = [task for task in live if not plan.is_outdated(task)]
    serving = [task for task in live if _serves(plan, task)]
    keepers = [task for task in fresh if task in serving and not is_drained(plan.node_of(task))]
    if keepers:
        # A move for balance begins beside a task that is good where it is, and takes over when it runs.
        arriving = [it for it in live if it.cause == Cause.REBALANCE and not it.update and not has_ended(it)]
        kept = [*keepers[-1:], *(it for it in arriving[-1:] if it is live[-1] and not _serves(plan, it))]
    else:
        stale = [task for task in live if task not in fresh]
        # On a good node rather than on a drained one, running rather than not, then the newest.
        stale.sort(key=lambda task: (task in serving, not is_drained(plan.node_of(task)), age_order(task)))
        kept = [*fresh, *(task for task in stale[-1:] if task in serving or not fresh)]
    for task in live:
        if task not in kept:
            plan.desire(task, TaskState.SHUTDOWN)


def _serves(plan: ServicePlan, task: Task) -> bool:
    return is_running(task) and not is_waiting(task) and not node_is_lost(plan.node_of(task))
