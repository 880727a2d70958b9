"""The states of a release's services, and what a service's spec and tasks say about it. No I/O."""

from __future__ import annotations

from dataclasses import dataclass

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
from ..api.schema import Service, ServiceSpec, Task, TaskSpec
from ..resources import rollout
from ..resources.routes import HOST_LABEL
from ..resources.service_values import mode_of
from ..rules import job_labels, reasons
from ..rules.restart_labels import UNTIL_SUCCESS
from ..rules.values import SECOND
from .desired import COMPOSE_LABEL, STARTED

WAITING, WORKING, LIVE, UP, READY, FAILED = "waiting", "working", "live", "up", "ready", "failed"
"""A service that is UP has all its tasks. It is READY when they have lasted. One that is LIVE has all its new tasks,
but its update can still be rolled back, so its dependents wait."""
LONG_MONITOR = 10 * SECOND
"""The default monitor period without a health check. Such a task counts as running while its program still loads."""
WITH_REQUESTS = 1.5  # times its grace period that a stop may take, because open requests come before the signal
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


def has_health_check(service: Service) -> bool:
    """Return whether the service's spec has a health check."""
    check = container_of(spec_of(service)).get("Healthcheck") or {}
    return (check.get("Test") or ["NONE"])[0] != "NONE"


def choose_monitor(service: Service) -> int:
    """Return the monitor period, in nanoseconds, for a service whose file gives none."""
    return rollout.MONITOR if has_health_check(service) else LONG_MONITOR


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
    return is_job or (is_final and not is_server(service) and not has_health_check(service))


def may_run_once(service: Service) -> bool:
    """Return whether exit code 0 would mean that its work is done. Until it exits, it may as well be a worker."""
    is_undecided = ends_only_by_success(service) and not is_server(service) and not has_health_check(service)
    return is_undecided or runs_once(service)


def was_worker(spec: ServiceSpec, tasks: list[Task]) -> bool:
    """Return whether the tasks of this earlier spec ran until they were replaced, whatever its restart policy is."""
    own = [task for task in tasks if task["Spec"].get("ContainerSpec") == container_of(spec)]
    return {task["Status"]["State"] for task in own} == {"shutdown"} and not mode_of(spec).endswith("-job")


def may_set_up_data(service: Service) -> bool:
    """Return whether a new service may count as ready while it still creates its data, as a database does."""
    mounts = container_of(service["Spec"]).get("Mounts") or ()
    has_data = any(mount.get("Type") != "tmpfs" and not mount.get("ReadOnly") for mount in mounts)
    return has_data and not has_health_check(service) and not runs_once(service)


def may_be_starting(service: Service) -> bool:
    """Return whether a service may count as ready before it listens."""
    return not has_health_check(service) and not runs_once(service) and HOST_LABEL not in labels_of(service)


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


def list_unmet_dependencies(short: str, needs: dict[str, dict[str, str]], statuses: dict[str, Status]) -> list[str]:
    """Return the direct and indirect dependencies that hold a service back. `needs` is in the order of the starts."""
    reached, unmet = {short}, set()
    for name in reversed(needs):
        for other, condition in needs[name].items() if name in reached else ():
            reached.add(other)
            enough = (READY,) if condition == READY else (UP, READY)
            if statuses[other].state not in enough and not (condition == STARTED and statuses[other].started):
                unmet.add(other)
    return [name for name in needs if name in unmet]
