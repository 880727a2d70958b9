"""Start order: what a service's tasks wait for (label `swarm.task.depends_on`). Pure; it only reads the store.

Every task of a service with dependencies is created with desired state READY, so its node pulls the image meanwhile.
When the container exists, the restart supervisor asks the `Gate`, and starts the task or writes the reason to its
error. An update asks before each slot. Nothing else changes, so a running task is never stopped for a dependency.

`running` and `healthy` are asked at every start. `completed` is asked once for each version of the service: a task that
passed is *cleared*, and so are its replacements. So a failed migration holds back the new version and not the old one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from swarm_agent.manager.predicates import WAITING, accepts_tasks, has_ended, is_live, is_running, mode_of, node_is_lost
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.depends_on import STACK, Condition, Dependency
from swarm_agent.model.service.extensions import dependencies, follows_compose, schedule
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.store.view import Reader

from .attempts import is_replaceable, should_restart
from .tasks import SlotKey, age_order, by_slot, changed_ns, created_ns, is_dirty, iteration_of, may_run_on

DEPLOY_GRACE = 10 * SECOND
"""`docker stack deploy` updates a stack's services one by one, in random order. So a changed service gives the jobs of
its stack this long to start a new run, before it accepts the result of an earlier one."""

RECHECK = SECOND
"""How often to look again at a task whose node has not reported yet. The store does not change when it does."""

_STARTED = (TaskState.STARTING, TaskState.RUNNING, TaskState.COMPLETE, TaskState.FAILED)

IsCurrent = Callable[[Task], bool]
"""Whether a task's stored state can be believed. After a reboot it says RUNNING until the node reports."""


@dataclass(frozen=True, slots=True)
class Wait:
    """An unmet dependency. `failed`: the job will not try again. `until`: when to ask again, even without a change."""

    what: str
    why: str = ""
    failed: bool = False
    until: int | None = None

    def __str__(self) -> str:
        return f"{WAITING}{self.what}{': ' if self.why else ''}{self.why}"


class Gate:
    """The verdict on one service's dependencies at one moment. `tasks`: its own tasks."""

    def __init__(
        self, view: Reader, service: Service, tasks: Iterable[Task], now: int, is_current: IsCurrent = lambda _: True
    ) -> None:
        self.needs = dependencies(service.spec.labels)
        self._view = view
        self._service = service
        self._tasks = tasks
        self._now = now
        self._is_current = is_current

    def wait(self, task: Task | None = None) -> Wait | None:
        """What this task, or else a new one with the current spec, must wait for."""
        if not self.needs:
            return None
        old = self.old_version
        cleared = task is not None and (task.cleared or (old is not None and old.spec_version == task.spec_version))
        return (None if cleared else self.for_jobs) or self._for_services

    @cached_property
    def is_cleared(self) -> bool:
        """Whether the current spec has got past its jobs. For a job, each run must get past them."""
        run = self._service.job_status.job_iteration if self._service.job_status is not None else None
        return any(_passed(task) and task.job_iteration == run and not self._is_outdated(task) for task in self._tasks)

    @cached_property
    def for_jobs(self) -> Wait | None:
        """The job that holds back the current spec, preferably one that has failed."""
        jobs = [need for need in self.needs if need.condition is Condition.COMPLETED]
        if not jobs or self.is_cleared:
            return None
        waits = [wait for need in jobs if (wait := self._for_job(need.name)) is not None]
        return max(waits, key=lambda wait: wait.failed, default=None)

    @cached_property
    def old_version(self) -> Task | None:
        """While a job holds back the current spec: the newest task of the version that ran before, if any."""
        if self.for_jobs is None or self._service.job_status is not None:
            return None
        return max(filter(_passed, self._tasks), key=age_order, default=None)

    def _is_outdated(self, task: Task) -> bool:
        return is_dirty(self._service, task, self._view.get(Node, task.node_id))

    # --- running and healthy -----------------------------------------------------------------------------------------

    @cached_property
    def _for_services(self) -> Wait | None:
        waits = (self._for_service(need) for need in self.needs if need.condition is not Condition.COMPLETED)
        return next(filter(None, waits), None)

    def _for_service(self, need: Dependency) -> Wait | None:
        what = f"{need.name} to be {need.condition}"
        service = self._view.by_name(Service, need.name)
        if service is None:
            return Wait(what, "the service does not exist")
        tasks = self._view.find(Task, service_id=service.id)
        up = [it for it in tasks if _is_up(it, need.condition) and not node_is_lost(self._view.get(Node, it.node_id))]
        if any(map(self._is_current, up)) or _ran_to_its_end(service, tasks):
            return None
        if up:
            return Wait(what, "its node has not reported yet", until=self._now + RECHECK)
        mode = service.spec.mode.replicated
        return Wait(what, "it is scaled to 0" if mode is not None and mode.replicas == 0 else "")

    # --- completed ---------------------------------------------------------------------------------------------------

    def _for_job(self, name: str) -> Wait | None:
        what = f"job {name} to complete"
        job = self._view.by_name(Service, name)
        if job is None or job.job_status is None:
            return Wait(what, "the service does not exist" if job is None else "the service is not a job")
        iteration = job.job_status.job_iteration
        run = [it for it in self._view.find(Task, service_id=job.id) if it.job_iteration == iteration]
        wait = _unfinished(self._view, job, run, what)
        if wait is not None and not wait.failed:
            return wait
        stack = self._service.spec.labels.get(STACK)
        if not stack or job.spec.labels.get(STACK) != stack:
            return wait
        changed = _changed_ns(self._service)
        if self._now >= changed + DEPLOY_GRACE:
            return wait
        if wait is not None:
            return replace(wait, failed=False, until=changed + DEPLOY_GRACE)
        # If the running version started after this run, the run belongs to an earlier deployment, however recent.
        earlier = max((changed_ns(task) for task in self._tasks if _passed(task) and is_live(task)), default=0)
        if min(map(created_ns, run)) > earlier and max(map(changed_ns, run)) >= changed - DEPLOY_GRACE:
            return None  # the run belongs to this deployment
        return Wait(f"a new run of job {name}", f"at most {DEPLOY_GRACE // SECOND} s", until=changed + DEPLOY_GRACE)


def _passed(task: Task) -> bool:
    """Whether the task got past the gate. One that started before the service had the label has, too."""
    return task.cleared or (task.status.state in _STARTED and not dependencies(task.service_labels))


def _changed_ns(service: Service) -> int:
    """About when the service got its current spec."""
    if service.job_status is not None and service.job_status.last_execution:
        return parse_rfc3339(service.job_status.last_execution)
    started = service.update_status.started_at if service.update_status is not None else None
    return parse_rfc3339(started or service.updated_at)


def _is_up(task: Task, condition: Condition) -> bool:
    """A task is RUNNING when its name resolves and its health check has passed. With a health check, it stays STARTING
    for a while although its container runs."""
    if not is_live(task):
        return False
    if condition is Condition.HEALTHY or task.status.state is not TaskState.STARTING:
        return is_running(task)
    if follows_compose(task.service_labels):  # it reports its process when other tasks can reach it
        return task.status.container_status is not None and task.status.container_status.pid > 0
    return task.spec.container.has_healthcheck


def _ran_to_its_end(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether a task of a job or one-shot service has succeeded. It will not be seen running again."""
    done = (task for task in tasks if task.status.state is TaskState.COMPLETE)
    kept = (task for task in done if task.desired_state is not TaskState.REMOVE)
    return any(task.spec == service.spec.task_template and not is_replaceable(service, task, ()) for task in kept)


def _unfinished(view: Reader, job: Service, run: Sequence[Task], what: str) -> Wait | None:
    """Why the job's current run is not complete; None if it is."""
    if schedule(job.spec.labels) is not None and job.released != iteration_of(job):
        return Wait(what, "its scheduled time has not come")
    slots = by_slot(run, mode_of(job.spec))
    done = {key for key, tasks in slots.items() if any(task.status.state is TaskState.COMPLETE for task in tasks)}
    mode = job.spec.mode.replicated_job
    wanted: Sequence[SlotKey]
    if mode is not None:
        wanted = range(1 if mode.total_completions is None else mode.total_completions)
    else:
        wanted = [node.id for node in view.all(Node) if accepts_tasks(node) and may_run_on(job, node)]
    if not wanted:
        return Wait(what, "no node can run it" if mode is None else "it is scaled to 0")
    if all(key in done for key in wanted):
        return None
    waits = [_failure(tasks, what) for key, tasks in slots.items() if key in wanted and key not in done]
    return max(waits, key=lambda wait: (wait.failed, wait.why), default=Wait(what))


def _failure(history: Sequence[Task], what: str) -> Wait:
    """The state of a job's slot that has not completed."""
    last = history[-1]
    error = next((task.status.err for task in reversed(history) if has_ended(task) and task.status.err), "")
    if not is_live(last) and not should_restart(last, history):
        return Wait(what, f"it failed: {error or 'its task was stopped'}", failed=True)
    return Wait(what, f"its last attempt failed: {error}" if error else "")
