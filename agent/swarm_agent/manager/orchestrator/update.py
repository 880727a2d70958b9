"""The update supervisor: replaces a service's outdated tasks slot by slot.

Each plan derives the update's progress from the tasks. A task created by an update has the update's id in
`Task.update`. The id is the start time, `UpdateStatus.started_at`. Each slot is in one of three states:

    waiting   it has an outdated live task and none from this update; it starts when fewer than `parallelism` are busy
    busy      this update's task is not running yet, or it started or ended less than `delay` ago
    done      otherwise

stop-first: the new task is created with desired state READY, and the old one is stopped. The restart supervisor starts
the new task when the old one has ended. start-first: the new task starts at once. When it runs, the restart supervisor
stops the old one.

A new task counts as a failure if it ends by itself before its monitor period is over. The update is complete when no
slot is waiting or busy and the last slot has been monitored for that period.

A new update has a new id, so all slots wait again. Slots without a running task go first, which repairs the slots that
a cancelled update left unfinished.

Unlike in Swarm, a new task also counts as a failure if it finds no node in time (label `swarm.update.place_within`, 15
minutes by default). Swarm's update waits forever. A start-first task that only its own predecessor keeps from a node
replaces it stop-first (stop_first.py).

A routed service's new version must also answer (answer_checks.py). Its task counts as running when it gets visitors.

No slot starts while a dependency is unmet (dependencies.py). A job that has failed for good fails the update.

Tasks with managed volumes are always replaced stop-first, and not while a volume would keep the new task waiting.
A service with a volume for each slot also waits for its other slots (slots.py). A task is not stopped while a failed
check of its host would keep the new task waiting (faults.py).

A failed update only pauses while a release follows the service, because the release decides what goes back. Outside of
one, a project's update pauses if its rollback would do harm, such as to start an old database on converted data
(way_back.py).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.predicates import (
    ACTIVE,
    PAUSED_STATES,
    WAITING,
    UpdatePhase,
    has_ended,
    is_live,
    is_running,
    update_state,
    was_assigned,
)
from swarm_agent.model.objects import CheckState, Service, Task, UpdateStatus, Version
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import place_within
from swarm_agent.model.specs import UpdateConfig
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.volume.merged_folders import donors_of
from swarm_agent.store.view import Reader

from .answer_checks import AnswerCheckStep
from .attempts import has_done_its_work
from .defaults import update_config
from .dependencies import Wait
from .faults import fault_obstacle
from .former_routes import keep_former_routes
from .kept_containers import is_restarted
from .service_plan import ServicePlan
from .slots import why_needed
from .stop_first import finds_room_soon, is_unplaceable, obstacle
from .tasks import Cause, SlotKey, changed_ns, created_ns, ended_by_itself, is_waiting, slot_of
from .volumes import replaces_in_place, update_obstacle
from .way_back import explain_harm

ROLLING_BACK = (UpdatePhase.ROLLBACK_STARTED, UpdatePhase.ROLLBACK_COMPLETED)
STOP_FIRST = "; replacing tasks stop-first, because "
Slots = Mapping[SlotKey, list[Task]]


@dataclass(slots=True)
class UpdateMemory:
    """The leader's in-memory state for a service's update. Losing it only makes a new leader wait longer. `since`: when
    monitoring began. `running`: each task's start time. `failed`: the failed tasks of update `id`, with reasons."""

    since: int
    id: str = ""
    running: dict[str, int] = field(default_factory=dict)
    failed: dict[str, str] = field(default_factory=dict)


def check_update_failures(
    plan: ServicePlan, slots: Callable[[], Slots], memory: UpdateMemory, answers: AnswerCheckStep
) -> None:
    """Pause the update or roll it back if its check or too many of its tasks failed. Call this before replacing failed
    tasks, because a rollback changes the spec of their replacements."""
    _check_tasks(plan, slots, memory)
    if why := answers.judge():
        config = update_config(plan.service)
        if config.failure_action != "continue":
            _pause_or_roll_back(plan, plan.service.update_status or UpdateStatus(), config, why)
    answers.release_tasks()


def _check_tasks(plan: ServicePlan, slots: Callable[[], Slots], memory: UpdateMemory) -> None:
    service = plan.service
    status = service.update_status
    if status is None or status.state not in ACTIVE or not status.started_at:
        return
    config = update_config(service, rollback=status.state in ROLLING_BACK)
    if config.failure_action == "continue":
        return
    job = plan.gate.for_jobs
    if job is not None and job.failed and any(plan.is_outdated(task) for task in plan.tasks.values()):
        _pause_or_roll_back(plan, status, config, f"while {job}", str(job))
        return
    _remember(plan, status.started_at, memory)
    for task in plan.tasks.values():
        if task.update != status.started_at or task.id in memory.failed or has_done_its_work(service, task):
            continue
        if _failed(task, config, memory):
            memory.failed[task.id] = f"due to failure or early termination of task {task.id}"
        elif (deadline := _placement_deadline(plan, task)) is not None and plan.is_due(deadline):
            memory.failed[task.id] = _not_placed(task, deadline)
    if not memory.failed:
        return
    begun = _made_by(plan, status.started_at)
    waiting = [key for key, tasks in slots().items() if key not in begun and any(map(plan.is_outdated, tasks))]
    if len(memory.failed) > config.max_failure_ratio * (len(begun) + len(waiting)):
        _pause_or_roll_back(plan, status, config, next(reversed(memory.failed.values())))


def plan_update(plan: ServicePlan, slots: Slots, memory: UpdateMemory, answers: AnswerCheckStep) -> None:
    """Plan one step of the update, if any. `slots`: the slots that may be updated, with the tasks that represent them
    (see `restart.updatable`)."""
    status = plan.service.update_status
    dirty = [key for key, tasks in slots.items() if any(plan.is_outdated(task) for task in tasks)]
    if (status is None and not dirty) or update_state(plan.service) in PAUSED_STATES:
        return
    if status is None or not status.started_at:
        status = status or UpdateStatus(state=UpdatePhase.UPDATING, message="update in progress")
        status = replace(status, started_at=plan.now_text)
        plan.change_service(update_status=status)
    update_id = status.started_at or ""
    rollback = status.state == UpdatePhase.ROLLBACK_STARTED
    config = update_config(plan.service, rollback=status.state in ROLLING_BACK)
    _remember(plan, update_id, memory)

    made = _made_by(plan, update_id)
    waiting = [key for key in dirty if key not in made]
    waiting.sort(key=lambda key: (any(is_live(task) and is_running(task) for task in slots[key]), key))
    donors = donors_of(plan.service.spec.task_template)
    if donors:  # a new volume takes over from the first slot that needs it
        waiting.sort(key=lambda key: donors.isdisjoint(task.id for task in slots[key]))
    busy, last = _progress(plan, made, config.delay, memory)
    # Slots that are still starting a task from a cancelled update count as busy, even if that task is up to date.
    others = slots.keys() - made.keys() - set(dirty)
    busy += sum(any(_is_starting(task) for task in slots[key]) for key in others)
    parallelism = config.parallelism or max(len(made) + len(waiting), 1)
    stuck = any(map(is_unplaceable, made.values()))
    wait: Wait | str | None = plan.wait() if waiting or stuck or plan.gate.old_version else None
    starting = waiting[: max(0, parallelism - busy)]
    leaving = [task for key in starting for task in slots[key]]
    wait = wait or fault_obstacle(plan, leaving) or update_obstacle(plan, leaving) or None
    if wait is None and _stops_first(plan, leaving, config.order) and answers.awaits_old_answers():
        wait = f"{WAITING}a router to probe the old version"
    if wait is None:
        for key in plan.while_room(starting):
            if reason := why_needed(plan.tx, plan.service, slots[key], at_least=parallelism):
                wait = f"{WAITING}another slot: {reason}"
                break
            _start(plan, slots[key], update_id, config.order)
    status = _annotate(plan, status, wait, _make_way(plan, slots, made) if stuck and wait is None else "")
    if waiting or busy or wait or status.state not in ACTIVE:
        return

    # The update continues for the monitor period after its last slot. That period must exceed the delay.
    watch = config.monitor if config.delay < config.monitor else config.delay + SECOND
    if made:
        done = last + watch
    else:
        # No task was replaced. A rollback still waits for the monitor period, so that users can see why it happened.
        done = parse_rfc3339(update_id) + watch if rollback else plan.now
    if plan.is_due(done) and answers.conclude(done if made else 0):
        state = UpdatePhase.ROLLBACK_COMPLETED if rollback else UpdatePhase.COMPLETED
        message = "rollback completed" if rollback else "update completed"
        if why := status.message.partition(STOP_FIRST)[2]:
            message += f"; tasks were replaced stop-first, because {why}"
        status = UpdateStatus(state=state, started_at=status.started_at, completed_at=plan.now_text, message=message)
        plan.change_service(update_status=status)


def _make_way(plan: ServicePlan, slots: Slots, made: Mapping[SlotKey, Task]) -> str:
    """Stop the old tasks that keep their own replacements from a node, and return the reason. `made`: the update's task
    in each slot."""
    pairs = [(old, new) for key, new in made.items() for old in slots.get(key, ()) if old is not new and is_live(old)]
    leaving = {old.id for old, new in pairs if is_live(new) and was_assigned(new)}
    stuck = [(old, new) for old, new in pairs if is_unplaceable(new) and plan.is_outdated(old)]
    blocked = [(old, new, why) for old, new in stuck if (why := obstacle(plan.tx, old, new))]
    # Tasks without a node of their own all have the same choice of nodes, so one search answers for all.
    if blocked and not plan.mode.is_per_node and finds_room_soon(plan.tx, blocked[0][1], leaving):
        return ""
    for old, _, _ in plan.while_room(blocked):
        plan.desire(old, TaskState.SHUTDOWN)
    return blocked[0][2] if blocked else ""


def _annotate(plan: ServicePlan, status: UpdateStatus, wait: Wait | str | None, stop_first: str) -> UpdateStatus:
    """Add to the update's message why it went stop-first, and what it waits for now."""
    message = status.message.partition(f"; {WAITING}")[0]
    if stop_first and STOP_FIRST not in message:
        message += STOP_FIRST + stop_first
    if wait is not None:
        message += f"; {wait}"
    if message != status.message and status.state in ACTIVE:
        status = replace(status, message=message, waiting=wait is not None)
        plan.change_service(update_status=status)
    return status


def _progress(plan: ServicePlan, made: Mapping[SlotKey, Task], delay: int, memory: UpdateMemory) -> tuple[int, int]:
    """Return the number of busy slots with a task from this update, and the time from which the final monitor period
    counts."""
    busy, last = 0, 0
    for task in made.values():
        since = _idle_since(plan, task, memory)
        if since is not None:
            last = max(last, since + delay)
        if since is None or not plan.is_due(since + delay):
            busy += 1
    return busy, last


def _remember(plan: ServicePlan, update_id: str, memory: UpdateMemory) -> None:
    """Record when the tasks of this update started running. A new update id resets the memory."""
    if memory.id != update_id:
        memory.id = update_id
        memory.running.clear()
        memory.failed.clear()
    for task in plan.tasks.values():
        if task.update == update_id and is_running(task) and not task.standby and task.id not in memory.running:
            memory.running[task.id] = min(changed_ns(task), plan.now)


def _is_starting(task: Task) -> bool:
    return bool(task.update) and is_live(task) and not has_ended(task) and not is_running(task)


def _made_by(plan: ServicePlan, update_id: str) -> dict[SlotKey, Task]:
    """The newest task that this update created in each slot."""
    found: dict[SlotKey, Task] = {}
    for task in plan.tasks.values():
        if task.update != update_id or task.desired_state is TaskState.REMOVE:
            continue
        key = slot_of(task, plan.mode)
        if key not in found or found[key].created_at < task.created_at:
            found[key] = task
    return found


def _idle_since(plan: ServicePlan, task: Task, memory: UpdateMemory) -> int | None:
    """When the update finished with this slot, or None if it has not yet. `task` is the update's newest task in the
    slot."""
    if ended_by_itself(task):
        return min(changed_ns(task), plan.now)
    deadline = _placement_deadline(plan, task)
    if deadline is not None:
        # With failure action "continue", an unschedulable task does not block others. It starts when there is room.
        return deadline if plan.is_due(deadline) else None
    if is_live(task):
        return memory.running.get(task.id) if is_running(task) and not is_waiting(task) else None
    # The task was stopped without a replacement (which would carry the update's id), so there is nothing to wait for.
    return memory.running.get(task.id, min(changed_ns(task), plan.now))


def _failed(task: Task, config: UpdateConfig, memory: UpdateMemory) -> bool:
    """Whether the task ended by itself before it ran or within the monitor period. If it ended before this leader took
    over, use its creation time as its start time."""
    if not ended_by_itself(task):
        return False
    ended = changed_ns(task)
    running = memory.running.get(task.id)
    if running is not None:
        return ended - running <= config.monitor
    if ended >= memory.since or task.status.state is TaskState.REJECTED:
        return True
    return ended - created_ns(task) <= config.monitor


def _placement_deadline(plan: ServicePlan, task: Task) -> int | None:
    """The deadline (ns) for a new task to find a node; None if it has a node, is not live, or has no deadline."""
    if was_assigned(task) or not is_live(task):
        return None
    limit = place_within(plan.service.spec.labels)
    return created_ns(task) + limit if limit else None


def _not_placed(task: Task, deadline: int) -> str:
    seconds = (deadline - created_ns(task)) // SECOND
    return f"because task {task.id} found no node within {seconds} s: {task.status.err or task.status.message}"


def _pause_or_roll_back(plan: ServicePlan, status: UpdateStatus, config: UpdateConfig, why: str, job: str = "") -> None:
    """Apply the failure action: roll back or pause. A failed rollback is always paused. `job`: its obstacle."""
    service = plan.service
    rollback = status.state == UpdatePhase.ROLLBACK_STARTED
    may_go_back = config.failure_action == "rollback" and not rollback and not _is_in_release(plan)
    previous = service.previous_spec if may_go_back else None
    if previous is not None and (harm := explain_harm(plan, previous)):
        why += f"; it is not rolled back, because {harm}"
    elif previous is not None:
        ended = UpdateStatus(message=f"update rolled back {why}", obstacle=job)
        plan.change_service(**describe_reversal(plan.tx, service, ended, plan.now_text))
        return
    word = "rollback" if rollback and config.failure_action == "rollback" else "update"
    state = UpdatePhase.ROLLBACK_PAUSED if rollback else UpdatePhase.PAUSED
    paused = UpdateStatus(state=state, started_at=status.started_at, message=f"{word} paused {why}", obstacle=job)
    plan.change_service(update_status=paused)


def _is_in_release(plan: ServicePlan) -> bool:
    """Return whether an open release decides about the service's way back."""
    releases = plan.tx.find(Release, open=plan.service.spec.labels.get(STACK, ""))
    return any(plan.service.spec.name in release.judged for release in releases)


def describe_reversal(view: Reader, service: Service, ended: UpdateStatus, now: str) -> dict[str, Any]:
    """Return the fields that undo a service's failed update. `ended` says why."""
    check = service.answer_check
    fields: dict[str, Any] = {
        "answer_check": check if check is not None and check.state is CheckState.FAILED else None,
        "spec": service.previous_spec,
        # The API always sets a spec version. If it is missing, use any version that no task has.
        "spec_version": service.previous_spec_version or Version(index=service.version.index + 1),
        "previous_spec": None,
        "previous_spec_version": None,
        "update_status": replace(ended, state=UpdatePhase.ROLLBACK_STARTED, started_at=now),
    }
    return fields | {"former_routes": keep_former_routes(view, service, replace(service, **fields)).former_routes}


def _stops_first(plan: ServicePlan, outdated: list[Task], order: str) -> bool:
    is_restart = plan.keeps_containers and any(is_restarted(plan.service, task) for task in outdated)
    return order != "start-first" or is_restart or any(replaces_in_place(plan, task) for task in outdated)


def _start(plan: ServicePlan, tasks: list[Task], update_id: str, order: str) -> None:
    """Start updating one slot: bring up a task with the current spec, in the given update order."""
    outdated = [task for task in tasks if plan.is_outdated(task)]
    ready = [task for task in tasks if is_live(task) and task not in outdated]
    stop_first = _stops_first(plan, outdated, order)
    for task in outdated:
        if is_live(task) and (stop_first or not is_running(task)):
            plan.desire(task, TaskState.SHUTDOWN)
    if ready:
        # A restart already created a task with the current spec. Adopt it; it starts when its delay is over.
        plan.change(ready[-1], update=update_id, must_listen=plan.must_listen)
    else:
        state = TaskState.READY if stop_first else TaskState.RUNNING
        plan.create_after(tasks[-1], Cause.UPDATE, desired_state=state, update=update_id)
