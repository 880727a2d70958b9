"""Decides from snapshots of the API how far one service of a deployment is. No I/O; the caller gives the time."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field, replace

from ..api.parts import (
    answer_check_of,
    container_of,
    labels_of,
    ports_of,
    restart_policy_of,
    spec_of,
    template_of,
    update_state_of,
)
from ..api.schema import AnswerCheck, Node, Service, ServiceSpec, Task, TaskSpec
from ..resources import rollout
from ..resources.routes import HOST_LABEL
from ..resources.service_values import mode_of
from ..rules import job_labels, reasons
from ..rules.programs import SETTING_UP
from ..rules.restart_labels import UNTIL_SUCCESS
from ..rules.values import SECOND
from ..rules.words import parse_stamp
from .desired import COMPOSE_LABEL

WAITING, WORKING, LIVE, UP, READY, FAILED = "waiting", "working", "live", "up", "ready", "failed"
"""A service that is UP has all its tasks. It is READY when they have lasted. One that is LIVE has all its new tasks,
but its update can still be rolled back, so its dependents wait."""
LONG_MONITOR = 10 * SECOND
"""The default monitor period without a health check. Such a task counts as running while its program still loads."""
HOLD = 2.0  # seconds in which the leader creates the tasks of a global service
LONGEST_HOLD = 60  # seconds for which the replacement of a crashed task must outlive it
SETTLED = 60  # seconds without a change, after which a service's failed tasks are history
GIVEN_UP = 1.0  # seconds without a replacement after which a failed task counts as final
WITH_REQUESTS = 1.5  # times its grace period that a stop may take, because open requests come before the signal
ATTEMPTS = 3  # ended tasks in one slot that fail the deployment
ENDED = ("complete", "failed", "rejected", "shutdown", "orphaned", "remove")
RETURNED = "returned"
"""The last state of a service that has gone back with a failed release."""
CRON_LABEL = job_labels.CRON


@dataclass(frozen=True)
class Status:
    """A service's state, a line that describes it, and its task counts. `started`: others can reach its new version.

    `evidence`: the result of the cluster's check of its answers. `answers_badly`: the tasks that run now fail it."""

    state: str
    text: str
    running: int = 0
    desired: int = 0
    started: bool = False
    evidence: str = ""
    answers_badly: bool = False


def ends_only_by_success(service: Service) -> bool:
    """Return whether a project's service has no `restart`. The cluster replaces its tasks unless they exit
    with code 0."""
    spec = service["Spec"]
    is_unstated = UNTIL_SUCCESS in labels_of(spec) and "RestartPolicy" not in template_of(spec)
    return is_unstated and labels_of(spec).get(COMPOSE_LABEL) == "true"


def is_finite(service: Service) -> bool:
    """Return whether the service's tasks may end without being replaced."""
    policy = restart_policy_of(service["Spec"])
    condition, attempts = policy.get("Condition") or "any", policy.get("MaxAttempts")
    is_limited = condition != "any" or bool(attempts) or ends_only_by_success(service)
    return is_limited or mode_of(service["Spec"]).endswith("-job")


def is_server(service: Service) -> bool:
    """Return whether clients expect the service to answer."""
    is_public = ports_of(service["Spec"]) or HOST_LABEL in labels_of(service)
    return bool(is_public) and not mode_of(service["Spec"]).endswith("-job")


def _has_health_check(service: Service) -> bool:
    check = container_of(spec_of(service)).get("Healthcheck") or {}
    return (check.get("Test") or ["NONE"])[0] != "NONE"


def choose_monitor(service: Service) -> int:
    """Return the monitor period, in nanoseconds, for a service whose file gives none."""
    return rollout.MONITOR if _has_health_check(service) else LONG_MONITOR


def read_watch_seconds(service: Service) -> float:
    """Return how long a new task of the service must last."""
    return float(rollout.monitor(service["Spec"]) / SECOND)


def read_grace_seconds(template: TaskSpec, default: float = 0.0) -> float:
    """Return how long a task with this spec may take to stop."""
    grace = (template.get("ContainerSpec") or {}).get("StopGracePeriod")
    return default if grace is None else float(grace / SECOND)


def runs_once(service: Service) -> bool:
    """Return whether exit code 0 means that its work is done, and not that a server has stopped."""
    is_final = restart_policy_of(service["Spec"]).get("Condition") == "none"
    is_job = mode_of(service["Spec"]).endswith("-job")
    return is_job or (is_final and not is_server(service) and not _has_health_check(service))


def may_run_once(service: Service) -> bool:
    """Return whether exit code 0 would mean that its work is done. Until it exits, it may as well be a worker."""
    is_undecided = ends_only_by_success(service) and not is_server(service) and not _has_health_check(service)
    return is_undecided or runs_once(service)


def was_worker(spec: ServiceSpec, tasks: list[Task]) -> bool:
    """Return whether the tasks of this earlier spec ran until they were replaced, whatever its restart policy is."""
    own = [task for task in tasks if task["Spec"].get("ContainerSpec") == container_of(spec)]
    return {task["Status"]["State"] for task in own} == {"shutdown"} and not mode_of(spec).endswith("-job")


def may_set_up_data(service: Service) -> bool:
    """Return whether a new service may count as ready while it still creates its data, as a database does."""
    mounts = container_of(service["Spec"]).get("Mounts") or ()
    has_data = any(mount.get("Type") != "tmpfs" and not mount.get("ReadOnly") for mount in mounts)
    return has_data and not _has_health_check(service) and not runs_once(service)


def may_be_starting(service: Service) -> bool:
    """Return whether a service may count as ready before it listens."""
    return not _has_health_check(service) and not runs_once(service) and HOST_LABEL not in labels_of(service)


def is_early(task: Task) -> bool:
    """Return whether a task's container runs and waits for its health check."""
    is_starting = (task["Status"]["State"], task["DesiredState"]) == ("starting", "running")
    return is_starting and bool(task["Status"].get("ContainerStatus", {}).get("PID"))


def is_setting_up(task: Task) -> bool:
    """Return whether a task's database initialises its empty data."""
    return bool(task["DesiredState"] == "running" and reasons.read_wait(task) == reasons.FOR_SETUP)


def awaits_turn(task: Task) -> bool:
    """Return whether a new task may be waiting for the end of an old one, or for its room."""
    return task["DesiredState"] == "ready" or task["Status"]["State"] == "pending"


def is_stopping(task: Task) -> bool:
    """Return whether a task still runs, although it was asked to stop."""
    return task["Status"]["State"] == "running" and task["DesiredState"] in ("shutdown", "remove")


def is_refuted(service: Service) -> bool:
    """Return whether the service's answers were bad, even if those of its old version were too."""
    check = answer_check_of(service)
    return check.get("State") == "failed" or check.get("Excused", False)


def is_rolled_back(service: Service) -> bool:
    """Return whether the service has its previous spec again."""
    return update_state_of(service).startswith("rollback")


def list_current_run(service: Service, tasks: list[Task]) -> list[Task]:
    """Return the tasks of a job's current run. For other services, that is all tasks."""
    return rollout.current_run(service, tasks)  # type: ignore[arg-type,return-value]  # it predates the types


def list_ended_slots(service: Service, tasks: list[Task]) -> list[str]:
    """Return the last state in each slot of a finite service whose tasks have all ended."""
    slots: dict[object, list[str]] = {}
    is_global = mode_of(service["Spec"]).startswith("global")
    current_run = list_current_run(service, tasks)
    for task in sorted(current_run, key=lambda task: (task.get("CreatedAt"), task["Version"]["Index"])):
        if task["DesiredState"] != "remove":
            state = task["Status"]["State"]  # on a lost host, it stays "running"
            state = "shutdown" if task["DesiredState"] == "shutdown" and state not in ENDED else state
            slots.setdefault(task.get("NodeID") if is_global else task.get("Slot"), []).append(state)
    ended = [states[-1] for states in slots.values() if set(states) <= set(ENDED)]
    # Only a replica's slot must be filled: a global service may have left a node for good, and a job may still run.
    counts = mode_of(service["Spec"]) == "replicated" or len(ended) == len(slots)
    is_replaced = ends_only_by_success(service) and set(ended) != {"complete"}
    return ended if is_finite(service) and counts and not is_replaced else []


def judge_outcome(service: Service, tasks: list[Task]) -> str:
    """Return READY or FAILED if all tasks of a finite service have ended, and "" otherwise."""
    ended = list_ended_slots(service, tasks)
    if not ended or any(task["Status"]["State"] not in ENDED for task in list_current_run(service, tasks)):
        return ""
    return READY if set(ended) == {"complete"} else FAILED


@dataclass
class Watch:
    """Follows one service. `changed`: this run updated it. `earlier`: the ids of tasks that had ended before.
    `settled`: the ids of tasks whose state is old. `proven`: the ids of tasks that need no watch; by default, all
    tasks of an unchanged service. `earlier_check`: the service's AnswerCheck before this run."""

    changed: bool
    earlier: frozenset[str]
    settled: frozenset[str] = frozenset()
    proven: frozenset[str] | None = None
    earlier_check: AnswerCheck | None = None
    is_strict: bool = False  # the failures of the old version excuse nothing
    must_end: bool = False  # a smoke test has not passed while it runs
    was_running: bool = False  # this run has replaced a running task
    version: str = "new"  # the word for what this run brings
    longest_life: float = 0.0  # the most seconds for which a task was seen running before it failed
    _obstacle: str = ""
    _running_since: dict[str, float] = field(default_factory=dict)
    _ended: dict[str, object] = field(default_factory=dict)
    _stability: rollout.Stability = field(default_factory=rollout.Stability)

    def compute_status(self, service: Service, tasks: list[Task], nodes: list[Node], now: float) -> Status:
        """Return the status. `tasks` are those with the service's newest spec."""
        if CRON_LABEL in labels_of(service):
            return Status(READY, "on demand" if labels_of(service)[CRON_LABEL] == job_labels.ON_DEMAND else "scheduled")
        self._measure_lives(tasks, now)
        return self._add_check(self._judge_tasks(service, tasks, nodes, now), service)

    def _measure_lives(self, tasks: list[Task], now: float) -> None:
        for task in tasks:
            if task["Status"]["State"] == "running":
                self._running_since.setdefault(task["ID"], now)
            elif task["Status"]["State"] == "failed":
                self.longest_life = max(self.longest_life, now - self._running_since.pop(task["ID"], now))

    def _add_check(self, status: Status, service: Service) -> Status:
        """Combine the state of the tasks with the cluster's check of their answers."""
        check, is_up = service.get("AnswerCheck"), status.state in (UP, READY)
        if not check or not status.desired:
            return status
        evidence = check.get("Evidence", "")
        text = "; ".join(filter(None, (status.text, evidence)))
        if check["State"] == "checking":
            if is_up:
                counts = f"{status.running}/{status.desired} running"
                return replace(status, state=UP, text=f"{counts}; {evidence or 'checking its answers'}")
            return status if status.state == FAILED else replace(status, text=text)
        if check["State"] == "passed" and check == self.earlier_check:
            return status
        if check.get("Excused") and not self.is_strict:
            return replace(status, text=text, evidence=evidence)
        if check["State"] == "failed" and is_up and (check.get("Rechecks") or not update_state_of(service)):
            text = f"it runs, but does not work: {evidence}"
            return replace(status, state=UP, text=text, evidence=evidence, answers_badly=True)
        if check == self.earlier_check:
            return status
        state = FAILED if is_refuted(service) and is_up and self.changed else status.state
        return replace(status, state=state, text=text, evidence=evidence)

    def _judge_tasks(self, service: Service, tasks: list[Task], nodes: list[Node], now: float) -> Status:
        if not self.changed and update_state_of(service) == "rollback_completed":
            service = {**service, "UpdateStatus": {}}  # the file describes what the rollback restored
        verdict, ended = rollout.evaluate(service, tasks, nodes), judge_outcome(service, tasks)
        is_job = mode_of(service["Spec"]).endswith("-job")
        state, text = (
            self._judge_job(verdict, ended, now) if is_job else self._judge_service(service, tasks, verdict, ended, now)
        )
        reason = _describe_wait(service, list_current_run(service, tasks), self.earlier) if state == WORKING else ""
        started = state == WORKING and not is_rolled_back(service) and any(map(is_early, tasks))
        done = verdict.desired if state == ended == READY else verdict.running
        return Status(state, f"{text}: {reason}" if reason else text, done, verdict.desired, started)

    def _judge_job(self, verdict: rollout.Verdict, ended: str, now: float) -> tuple[str, str]:
        if verdict.kind == rollout.DONE:
            return READY, "completed"
        if self._stability.measure(ended, now) >= GIVEN_UP and ended == FAILED:
            return FAILED, "the job failed"
        return WORKING, f"{verdict.running}/{verdict.desired} completed"

    def _judge_service(
        self, service: Service, tasks: list[Task], verdict: rollout.Verdict, ended: str, now: float
    ) -> tuple[str, str]:
        update = update_state_of(service)
        counts = f"{verdict.running}/{verdict.desired} running"
        lasted = self._stability.measure((verdict.kind, verdict.marker, ended), now)
        if ended == READY and not is_rolled_back(service) and not is_server(service):
            if self.was_running and not runs_once(service):
                return FAILED, 'it exited with code 0, unlike its old version; to run it once, write restart: "no"'
            return READY, "exited with code 0"
        if self.must_end and ended == FAILED:
            return FAILED, "the smoke test failed"
        # No task tells of a failed dependency, and the end of the rollback replaces this message.
        self._obstacle = reasons.read_obstacle(service.get("UpdateStatus") or {}) or self._obstacle
        if verdict.kind == rollout.FAILED:
            return FAILED, rollout.ENDED_BADLY[update] + (f" while {self._obstacle}" if self._obstacle else "")
        if update == "rollback_started":
            return WORKING, "rolling back"
        if ended == FAILED and lasted >= GIVEN_UP:
            return FAILED, "its tasks failed, and its restart policy allows no further attempt"
        if ended == READY and lasted >= GIVEN_UP:
            return FAILED, "it exited with code 0, so nothing answers on its ports"
        if problem := self._describe_crash_loop(tasks):
            return FAILED, problem
        if self.must_end:
            return WORKING, "waiting until this smoke test exits"
        standby = [task for task in tasks if task.get("Standby") and task["ID"] in verdict.marker]
        if update == "updating" and standby:
            return WORKING, f"{verdict.running}/{verdict.desired} started, {len(standby)} without traffic"
        # It takes two polls: after a rollback between the requests of one, the old tasks pass for the newest.
        if update == "updating" and 0 < verdict.running == verdict.desired and lasted:
            healthy = f"serves, {verdict.running}/{verdict.desired} healthy"
            fact = healthy if _has_health_check(service) else f"has started, {counts}"
            return LIVE, f"the {self.version} version {fact}; watching for failures"
        if verdict.kind == rollout.PROGRESS or any(task["DesiredState"] == "ready" for task in tasks):
            return WORKING, f"{verdict.running}/{verdict.desired} updated" if update == "updating" else counts
        if not verdict.running and verdict.kind == rollout.STEADY and lasted >= HOLD:
            return READY, "no node matches its constraints"
        has_crashed = has_exited([task for task in tasks if task["ID"] not in self.earlier])
        if not self.changed or has_crashed:  # the update does not vouch for the present tasks
            verdict = replace(verdict, kind=rollout.STEADY)
        hold = self._choose_hold(service, tasks, verdict)
        if verdict.has_converged(lasted, hold):
            return READY, counts
        return UP, f"{counts}; watching for {hold:g} s"

    def _choose_hold(self, service: Service, tasks: list[Task], verdict: rollout.Verdict) -> float:
        """Return for how many seconds the running tasks must stay the same."""
        if not verdict.running:
            return HOLD if self.changed else 0.0
        if has_exited(tasks) and any(task["ID"] not in self.settled for task in tasks):
            return max(read_watch_seconds(service), HOLD, min(round(1.5 * self.longest_life), LONGEST_HOLD))
        is_new = self.changed if self.proven is None else not self.proven.issuperset(verdict.marker)
        return read_watch_seconds(service) if is_new else 0.0

    def _describe_crash_loop(self, tasks: list[Task]) -> str:
        ended = [task for task in tasks if task["Status"]["State"] in ("failed", "rejected", "complete")]
        self._ended.update({task["ID"]: task.get("Slot") or task.get("NodeID") for task in ended})
        slots = Counter(slot for task, slot in self._ended.items() if task not in self.earlier)
        if max(slots.values(), default=0) < ATTEMPTS:
            return ""
        if all(task["Status"]["State"] == "complete" for task in ended):
            return f'its task exited with code 0 {ATTEMPTS} times; if it is meant to run once, write restart: "no"'
        return f"its task failed {ATTEMPTS} times"


def collect_ended_ids(tasks: list[Task]) -> frozenset[str]:
    """Return the ids of the tasks that have ended."""
    return frozenset(task["ID"] for task in tasks if task["Status"]["State"] in ENDED)


def has_exited(tasks: list[Task]) -> bool:
    """Return whether one of the tasks has ended by itself."""
    return any(task["Status"]["State"] in ("failed", "complete") for task in tasks)


def collect_settled_ids(tasks: list[Task], now: str) -> frozenset[str]:
    """Return the ids of the tasks whose state is old. `now` is the cluster's time, because the user's may differ."""
    limit = parse_stamp(now) - SETTLED
    return frozenset(task["ID"] for task in tasks if parse_stamp(task["Status"].get("Timestamp") or now) < limit)


def _describe_wait(service: Service, tasks: list[Task], earlier: frozenset[str]) -> str:
    """Say what the newest task that is not running does or waits for."""
    if reasons.is_update_waiting(update := service.get("UpdateStatus") or {}):
        return update["Message"]
    others = [task for task in tasks if task["Status"]["State"] not in ("running", "shutdown", "complete")]
    others = [task for task in others if task["ID"] not in earlier]
    if not others:
        return ""
    task = max(others, key=lambda task: (bool(task["Status"].get("Err")), task["Version"]["Index"]))
    if is_setting_up(task):
        return SETTING_UP
    return task["Status"].get("Err") or ("not healthy yet" if is_early(task) else task["Status"]["State"])
