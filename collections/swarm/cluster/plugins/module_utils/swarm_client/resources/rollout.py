"""Decides from one snapshot of the API whether a service has converged. No I/O.

Tasks count by their observed state, and only on nodes that are up. The desired number of tasks must keep running for
the monitor window, the time for which Swarm watches a task after an update. A rollback counts as a failure, because it
restores the old spec.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ..api.answers import Json
from ..rules.values import SECOND
from .patch import read
from .service_values import mode_of

MONITOR = 5 * SECOND
PROGRESS, STEADY, DONE, FAILED = "progress", "steady", "done", "failed"
ENDED_BADLY = {
    "paused": "the update was paused",
    "rollback_started": "the update failed and is being rolled back",
    "rollback_paused": "the update failed, and its rollback was paused",
    "rollback_completed": "the update failed and was rolled back",
}


@dataclass(frozen=True)
class Verdict:
    """`kind` is progress, steady (done if it lasts `hold` nanoseconds), done or failed. `text` describes the state."""

    kind: str
    text: str
    running: int
    desired: int
    hold: int = 0
    marker: tuple = ()  # ids of the running tasks, which must not change during `hold`
    last_failure: str = ""  # of a steady service: when a task last failed, in the API's format

    def has_converged(self, lasted: float, hold: float) -> bool:
        """Return whether the service has converged, if this verdict has `lasted` and steady tasks must last for `hold`
        seconds. swarm_service holds for the monitor window, as Docker does. A deployment chooses its own time."""
        return self.kind == DONE or (self.kind == STEADY and lasted >= hold)


@dataclass
class Stability:
    """Remembers since when a service's situation has been the same."""

    situation: object = None
    since: float = 0.0

    def measure(self, situation: object, now: float) -> float:
        """Return for how many seconds this situation has lasted."""
        if situation != self.situation:
            self.situation, self.since = situation, now
        return now - self.since


def current_run(service: Json, tasks: list[Json]) -> list[Json]:
    """Return the tasks of a job's current run. For other services, that is all tasks."""
    iteration = read(service, "JobStatus.JobIteration.Index") or 0
    return [task for task in tasks if (read(task, "JobIteration.Index") or 0) == iteration]


def monitor(spec):
    """Return the monitor window in nanoseconds."""
    return read(spec, "UpdateConfig.Monitor") or MONITOR


def evaluate(service, tasks, nodes):
    """Return the service's verdict. `tasks` are the tasks with its newest spec, and `nodes` are all nodes."""
    spec, mode = service["Spec"], mode_of(service["Spec"])
    up = {node["ID"] for node in nodes if read(node, "Status.State") != "down"}
    status = service.get("UpdateStatus") or {}
    state = status.get("State", "")
    if mode.endswith("-job"):
        return _evaluate_job(service, tasks, mode)
    running = sorted(
        task["ID"]
        for task in tasks
        if task["Status"]["State"] == "running" and task["DesiredState"] == "running" and task.get("NodeID") in up
    )
    if mode == "global":
        waiting = {task.get("NodeID") for task in tasks if task["DesiredState"] == "running"} & up
        desired = max(len(waiting), read(service, "ServiceStatus.DesiredTasks") or 0)
    else:
        desired = read(spec, "Mode.Replicated.Replicas")
        desired = 1 if desired is None else desired
    text = describe(service["Spec"].get("Name", ""), len(running), desired, state, status.get("Message", ""), tasks)
    common = {"running": len(running), "desired": desired, "marker": tuple(running)}
    if state in ENDED_BADLY:
        return Verdict(FAILED if state != "rollback_started" else PROGRESS, text, **common)
    if state == "updating" or len(running) != desired:
        return Verdict(PROGRESS, text, **common)
    if mode == "global" and not running:  # no node fits, or the leader has not created the tasks yet
        return Verdict(STEADY, text, hold=MONITOR, **common)
    failures = [task["Status"].get("Timestamp", "") for task in tasks if task["Status"]["State"] == "failed"]
    has_ignored_failures = failures and read(spec, "UpdateConfig.FailureAction") == "continue"
    if (state == "completed" and not has_ignored_failures) or not running:
        return Verdict(DONE, text, **common)
    return Verdict(STEADY, text, hold=monitor(spec), last_failure=max(failures, default=""), **common)


def _evaluate_job(service, tasks, mode):
    current = current_run(service, tasks)
    complete = sum(task["Status"]["State"] == "complete" for task in current)
    if mode == "replicated-job":
        desired = read(service["Spec"], "Mode.ReplicatedJob.TotalCompletions")
        desired = 1 if desired is None else desired
    else:
        desired = max(len({task.get("NodeID") for task in current if task.get("NodeID")}), 1)
    text = describe(service["Spec"].get("Name", ""), complete, desired, "", "", current, "completed")
    if complete < desired and _has_given_up(service["Spec"], current):
        text += "\nThe job failed, and its restart policy allows no further attempt."
        return Verdict(FAILED, text, complete, desired)
    return Verdict(DONE if complete >= desired else PROGRESS, text, complete, desired)


def _has_given_up(spec: Json, tasks: list[Json]) -> bool:
    """Return whether a job's run has ended badly. The leader gives up a task and creates its successor in one step."""
    policy = read(spec, "TaskTemplate.RestartPolicy") or {}
    is_limited = policy.get("Condition") == "none" or bool(policy.get("MaxAttempts"))
    unfinished = [task for task in tasks if task["Status"]["State"] != "complete"]
    return is_limited and bool(unfinished) and all(task["DesiredState"] == "shutdown" for task in unfinished)


def describe_obstacle(service: Any, verdict: Verdict, tasks: list[Any]) -> str:
    """Say why a service has not converged. The verdict counts only the tasks of the newest spec, but `tasks` are all:
    older ones may serve, or have caused a rollback."""
    state, message = read(service, "UpdateStatus.State") or "", read(service, "UpdateStatus.Message")
    if "rollback" in state and verdict.kind == FAILED:
        return str(describe(service["Spec"]["Name"], verdict.running, verdict.desired, state, message, tasks))
    running = {it["ID"] for it in tasks if it["Status"]["State"] == it["DesiredState"] == "running"}
    old = len(running - set(verdict.marker)) if state in ("updating", "paused") else 0
    both = f"tasks running the new version, and {old} the old one"
    return verdict.text.replace("tasks running", both, 1) if old else verdict.text


def describe(name, running, desired, state, message, tasks, word="running"):
    """Describe the service's state, with the latest errors and messages of tasks that are not running."""
    lines = [f"service {name}: {running} of {desired} tasks {word}"]
    if state in ENDED_BADLY:
        lines[0] += f"; {ENDED_BADLY[state]}" + (f" ({message})" if message else "")
    elif state:
        lines[0] += f"; the update is {state}"
    seen = {}
    for task in sorted(tasks, key=lambda task: task["Status"].get("Timestamp", ""), reverse=True):
        status = task["Status"]
        reason = status.get("Err") or ("" if status["State"] == "running" else status.get("Message", ""))
        if reason and status["State"] not in ("shutdown", "complete"):
            seen.setdefault((status["State"], reason), task.get("NodeID") or "no node")
    lines += [f"task {state} on {node}: {reason}" for (state, reason), node in list(seen.items())[:5]]
    return "\n".join(lines)
