"""The restart supervisor: keeps each slot at one live task.

When a task ends, or its node is lost or drained, the task gets desired state SHUTDOWN. Its replacement is created at
once with desired state READY, so the node can pull the image. It advances to RUNNING when the restart delay is over and
its predecessors have stopped (waiting at most a minute for them). Drain and node loss skip the delay.

All state is in the store: the delay is in `Task.restart_after`, and the count in `Task.attempts`. So a new leader
continues where the old one stopped. Tasks that wait for other services start here too (dependencies.py).

Unlike in Swarm, a drain is start-first if the service's update order is start-first (moby #34139).

A task with managed volumes starts only when no rival can run, however long that takes. On a drained node, it runs until
the move of its volumes stops it (volumes.py), and while its service cannot spare the slot (slots.py).

faults.py has the rules for a node whose engine does not answer.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from swarm_agent.manager.predicates import (
    PAUSED_STATES,
    Mode,
    UpdatePhase,
    evicts_tasks,
    has_ended,
    is_drained,
    is_held,
    is_live,
    is_paused,
    is_running,
    node_is_lost,
    still_stops,
    update_state,
    was_assigned,
)
from swarm_agent.model.host.reboots import is_rebooting
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.service.extensions import follows_compose, is_compose_job
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_client.rules.reasons import FOR_DEPENDENCY

from .attempts import is_replaceable, should_restart, stays_complete
from .defaults import STOP_TIMEOUT, restart_policy, update_config
from .faults import may_write_unseen, needs_stand_in
from .service_plan import ServicePlan
from .slots import why_needed
from .standby import keeps_old_tasks
from .tasks import Cause, age_order, created_ns, is_waiting, restart_ns
from .volumes import awaits_move, has_rival, is_bound, loses_volume


def is_rolling_back(service: Service) -> bool:
    return update_state(service) == UpdatePhase.ROLLBACK_STARTED


def updatable(service: Service, tasks: list[Task], *, rolling_back: bool) -> list[Task]:
    """The tasks that represent a slot, oldest first: its live tasks, or else its newest task if that must not be
    restarted. Such a slot is not refilled, but an update still reaches it. An empty list means that the slot must be
    refilled. A rollback refills all slots, except those whose work is done."""
    if len(tasks) == 1 and is_live(tasks[0]):
        return tasks
    live = [task for task in tasks if is_live(task)]
    if live:
        return live
    if tasks and stays_complete(service.spec, tasks[-1]):
        return [tasks[-1]]
    if not tasks or rolling_back or should_restart(tasks[-1], tasks):
        return []
    return [tasks[-1]]


def heal(plan: ServicePlan, tasks: Sequence[Task]) -> None:
    """Replace tasks that ended or whose node is lost or drained, and start replacements that are due. `tasks`: the
    tasks of one slot, oldest first."""
    if _is_settled(plan, tasks):
        return
    for task in tasks:
        if not is_live(task):
            continue
        if has_ended(task):
            if not (plan.mode.is_job and task.status.state is TaskState.COMPLETE):
                _replace_ended(plan, task, tasks)
        elif task.node_id and node_is_lost(plan.node_of(task)) and not _awaits_reboot(plan, task):
            _evict(plan, task, tasks, Cause.NODE_LOST)
        elif loses_volume(plan, task):
            _follow_volume(plan, task, tasks)
        elif task.node_id and is_drained(plan.node_of(task)):
            _leave_drained(plan, task, tasks)
        elif needs_stand_in(plan, task):
            _add_stand_in(plan, task, tasks)
        elif task.cause == Cause.REBALANCE and not was_assigned(task):
            _give_up_move(plan, task, tasks)
    _stop_surplus(plan, tasks)
    for task in plan.current(tasks):
        if is_live(task) and is_waiting(task) and not has_ended(task):
            _start_when_due(plan, task, tasks)


def _awaits_reboot(plan: ServicePlan, task: Task) -> bool:
    """Whether the task waits for the node that has its data (evacuation.py)."""
    return is_rebooting(plan.node_of(task)) and not was_assigned(task)


def _is_settled(plan: ServicePlan, tasks: Sequence[Task]) -> bool:
    """The common case: only the newest task is live, it should be running, and its node is not lost or drained."""
    last = tasks[-1]
    if has_ended(last) or is_waiting(last) or not is_live(last) or _is_misplaced(plan, last):
        return False
    if loses_volume(plan, last):
        return False
    return len(tasks) == 1 or not any(is_live(task) for task in tasks[:-1])


def _is_misplaced(plan: ServicePlan, task: Task) -> bool:
    if not task.node_id:
        return False
    node = plan.node_of(task)
    return node is None or evicts_tasks(node) or (bool(node.faults) and needs_stand_in(plan, task))


def _start_when_due(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    """Start a waiting replacement if its delay is over, its predecessors have stopped and its dependencies are met."""
    if _awaits_dependencies(plan, task) or not plan.is_due(restart_ns(task)) or has_rival(plan, task):
        return
    stopping = [other for other in plan.current(tasks) if still_stops(other, plan.node_of(other))]
    if any(may_write_unseen(plan, other) for other in stopping):
        return
    if stopping and not plan.is_due(created_ns(task) + STOP_TIMEOUT):
        return
    if plan.gate.needs:
        plan.change(task, cleared=True)
    plan.desire(task, TaskState.COMPLETE if plan.mode.is_job else TaskState.RUNNING)


def _awaits_dependencies(plan: ServicePlan, task: Task) -> bool:
    """Whether the task must wait for another service; its error then says which. The answer counts only when the
    container exists, because much can change during a pull."""
    if task.status.state is not TaskState.READY:
        return bool(plan.gate.needs)
    wait = plan.wait(task)
    reason = str(wait) if wait is not None else ""
    if task.status.err != reason and (reason or is_held(task)):
        kind = FOR_DEPENDENCY if reason else ""
        plan.change(task, status=replace(task.status, err=reason, wait=kind))
    return wait is not None


def _siblings(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> list[Task]:
    """The slot's other live tasks."""
    return [other for other in plan.current(tasks) if other.id != task.id and is_live(other)]


def _successors(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> list[Task]:
    """The siblings that can replace this task: they have the current spec, and their node is not lost or drained."""
    alive = [other for other in _siblings(plan, task, tasks) if not has_ended(other)]
    return [other for other in alive if not _is_misplaced(plan, other) and not plan.is_outdated(other)]


def _is_covered(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> bool:
    """Whether another task replaces this one, or will. A replacement that failed during preparation counts, because it
    is itself replaced after its delay."""
    return bool(_successors(plan, task, tasks)) or any(
        is_waiting(other) and other.restart_after and has_ended(other) and not plan.is_outdated(other)
        for other in _siblings(plan, task, tasks)
    )


def _replace_ended(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    if is_rolling_back(plan.service) and plan.is_outdated(task):
        return  # the rollback refills the slot without delay
    needed = not _is_covered(plan, task, tasks) and not _is_spare(plan, task, tasks)
    # A task that failed during preparation (missing image) still waits out its delay, or retries would have no pause.
    if needed and is_waiting(task) and not plan.is_due(restart_ns(task)):
        return
    plan.desire(task, TaskState.SHUTDOWN)
    if not needed or not is_replaceable(plan.service, task, tasks):
        return
    node = plan.node_of(task)
    if plan.mode.is_per_node and (evicts_tasks(node) or is_paused(node)):
        return  # the node gets no new task; a paused node gets one later
    delay = 0 if _is_misplaced(plan, task) else restart_policy(task.spec).delay or 0
    _replacement(plan, task, Cause.RESTART, delay)


def _is_spare(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> bool:
    """Whether this is the new task of a paused start-first update. The old task still serves the slot, and the pause
    must stop retries of the new one."""
    if update_state(plan.service) not in PAUSED_STATES or plan.is_outdated(task):
        return False
    others = (other for other in _siblings(plan, task, tasks) if not needs_stand_in(plan, other))
    return any(is_running(other) and not node_is_lost(plan.node_of(other)) for other in others)


def _evict(plan: ServicePlan, task: Task, tasks: Sequence[Task], cause: Cause) -> None:
    """Stop a task on a lost or drained node, and replace it without delay unless the service is global."""
    plan.desire(task, TaskState.SHUTDOWN)
    if not plan.mode.is_per_node and not _is_covered(plan, task, tasks) and _may_move(plan, task, tasks, cause):
        _replacement(plan, task, cause, 0)


def _may_move(plan: ServicePlan, task: Task, tasks: Sequence[Task], cause: Cause) -> bool:
    """Compose's `restart` is about programs that end. A drain is the cluster's doing, so it needs no permission."""
    is_free = cause is Cause.DRAIN and follows_compose(plan.service.spec.labels) and not _would_run_twice(plan, task)
    return is_free or should_restart(task, tasks)


def _would_run_twice(plan: ServicePlan, task: Task) -> bool:
    """Compose never repeats a job's run that was cut short."""
    return is_compose_job(plan.service.spec.labels) and task.status.state.rank >= TaskState.STARTING.rank


def _follow_volume(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    """Stop a task for the sake of its volume. The task did not fail, so no restart policy prevents its replacement."""
    plan.desire(task, TaskState.SHUTDOWN, EndCause.VOLUME)
    if not _is_covered(plan, task, tasks) and not _would_run_twice(plan, task):
        plan.create_after(task, Cause.VOLUME, desired_state=TaskState.READY, update=task.update)


def _leave_drained(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    if awaits_move(plan, task) or why_needed(plan.tx, plan.service, [task]):
        return
    start_first = (
        plan.mode is Mode.REPLICATED
        and not is_bound(plan, task)
        and _serves(plan, task)
        and update_config(plan.service).order == "start-first"
        and _may_move(plan, task, tasks, Cause.DRAIN)
    )
    if not start_first:
        _evict(plan, task, tasks, Cause.DRAIN)
    elif successors := _successors(plan, task, tasks):
        # `_stop_surplus` stops the old task once a replacement runs. An unschedulable one must not block the drain.
        if not any(map(was_assigned, successors)) and plan.is_due(max(map(created_ns, successors)) + STOP_TIMEOUT):
            plan.desire(task, TaskState.SHUTDOWN)
    elif not _siblings(plan, task, tasks):  # `_replace_ended` handles one that just ended, with the usual delay
        plan.create_after(task, Cause.DRAIN, restart_after=plan.now_text, update=task.update)


def _add_stand_in(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    """`_stop_surplus` keeps whichever of the two is first known to run. `_replace_ended` handles a stand-in that fails,
    with the usual delay and attempts."""
    is_first = all(needs_stand_in(plan, other) for other in _siblings(plan, task, tasks))
    if is_first and should_restart(tasks[-1], tasks):
        plan.create_after(task, Cause.ENGINE_SILENT, update=task.update)


def _give_up_move(plan: ServicePlan, task: Task, tasks: Sequence[Task]) -> None:
    """Cancel a start-first rebalancing move whose new task finds no node in time. The old task stays."""
    is_served = any(_serves(plan, other) for other in _successors(plan, task, tasks))
    if is_served and plan.is_due(created_ns(task) + STOP_TIMEOUT):
        plan.desire(task, TaskState.SHUTDOWN)


def _replacement(plan: ServicePlan, task: Task, cause: Cause, delay: int) -> None:
    """Create a replacement with desired state READY. It inherits the remaining delay of a task that still waits."""
    due = plan.now + delay
    if is_waiting(task) and not has_ended(task):
        due = max(due, restart_ns(task))
    update = "" if cause is Cause.RESTART else task.update
    plan.create_after(task, cause, desired_state=TaskState.READY, restart_after=rfc3339(due), update=update)


def _stop_surplus(plan: ServicePlan, tasks: Sequence[Task]) -> None:
    """Stop surplus tasks in a slot with several live tasks. Keep the newest one that runs, has the current spec and is
    on a usable node. Until there is one, a running outdated task may stay next to the new one. standby.py has the
    rules for a routed service."""
    live = [task for task in plan.current(tasks) if is_live(task)]
    if len(live) < 2 or plan.mode.is_job:
        return
    fresh = [task for task in live if not plan.is_outdated(task)]
    serving = [task for task in live if _serves(plan, task)]
    candidates = [task for task in fresh if task in serving and not task.standby and not _is_misplaced(plan, task)]
    if candidates:
        # A rebalancing move starts next to a healthy task and takes over once it runs.
        arriving = [it for it in live if it.cause == Cause.REBALANCE and not it.update and not has_ended(it)]
        kept = [*candidates[-1:], *(it for it in arriving[-1:] if it is live[-1] and not _serves(plan, it))]
        if keeps_old_tasks(plan.service):
            kept += [task for task in serving if task not in fresh]
    else:
        stale = [task for task in live if task not in fresh]
        # Prefer a running task, then one with visitors, then one on a node that is not drained, then the newest.
        stale.sort(
            key=lambda task: (task in serving, not task.standby, not is_drained(plan.node_of(task)), age_order(task))
        )
        # A task on standby is no fallback for one that has the visitors, and would block that one's replacement.
        has_visitors = any(task in serving and not task.standby for task in fresh)
        fallbacks = [task for task in serving if not (task.standby and has_visitors)]
        kept = [*fresh, *(task for task in stale[-1:] if task in fallbacks or not fresh)]
    is_move = any(task.cause == Cause.REBALANCE for task in kept)
    for task in live:
        if task not in kept:
            plan.desire(task, TaskState.SHUTDOWN, EndCause.REBALANCE if is_move else None)


def _serves(plan: ServicePlan, task: Task) -> bool:
    return is_running(task) and not is_waiting(task) and not node_is_lost(plan.node_of(task))
