"""Decides how far one service of a release is. Pure; the caller gives the time."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field, replace

from swarm_client.api.parts import labels_of, update_state_of
from swarm_client.api.schema import AnswerCheck, Node, Service, Task
from swarm_client.deploy.progress import (
    CRON_LABEL,
    ENDED,
    FAILED,
    LIVE,
    READY,
    UP,
    WORKING,
    Status,
    has_health_check,
    is_early,
    is_refuted,
    is_rolled_back,
    is_server,
    is_setting_up,
    judge_outcome,
    list_current_run,
    read_watch_seconds,
    runs_once,
)
from swarm_client.resources import rollout
from swarm_client.resources.service_values import mode_of
from swarm_client.rules import job_labels, reasons
from swarm_client.rules.programs import SETTING_UP
from swarm_client.rules.values import SECOND
from swarm_client.rules.words import parse_stamp

HOLD = 2.0  # seconds in which the leader creates the tasks of a global service
LONGEST_HOLD = 60  # seconds for which the replacement of a crashed task must outlive it
SETTLED = 60  # seconds without a change, after which a service's failed tasks are history
GIVEN_UP = 1.0  # seconds without a replacement after which a failed task counts as final
ATTEMPTS = 3  # ended tasks in one slot that fail the deployment


@dataclass
class Readiness:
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
            fact = healthy if has_health_check(service) else f"has started, {counts}"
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


@dataclass
class Convergence:
    """Follows a service of a stack file, with Docker's meaning: its tasks may fail until their dependencies run."""

    changed: bool
    _stability: rollout.Stability = field(default_factory=rollout.Stability)

    def compute_status(
        self, service: Service, tasks: list[Task], every: list[Task], nodes: list[Node], now: float
    ) -> Status:
        """Return the status. `tasks` are those of `every` task that have the service's newest spec."""
        if not self.changed and update_state_of(service) == "rollback_completed":
            service = {**service, "UpdateStatus": {}}  # the file describes what the rollback restored
        verdict = rollout.evaluate(service, tasks, nodes)
        lasted = self._stability.measure((verdict.kind, verdict.marker), now)
        if verdict.has_converged(lasted, verdict.hold / SECOND if self.changed or verdict.last_failure else 0.0):
            return Status(READY, verdict.text, verdict.running, verdict.desired)
        text = rollout.describe_obstacle(service, verdict, every)
        return Status(FAILED if verdict.kind == rollout.FAILED else WORKING, text, verdict.running, verdict.desired)


def collect_ended_ids(tasks: list[Task]) -> frozenset[str]:
    """Return the ids of the tasks that have ended."""
    return frozenset(task["ID"] for task in tasks if task["Status"]["State"] in ENDED)


def has_exited(tasks: list[Task]) -> bool:
    """Return whether one of the tasks has ended by itself."""
    return any(task["Status"]["State"] in ("failed", "complete") for task in tasks)


def collect_settled_ids(tasks: list[Task], now: str) -> frozenset[str]:
    """Return the ids of the tasks whose state is old. `now` is the time of day."""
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
