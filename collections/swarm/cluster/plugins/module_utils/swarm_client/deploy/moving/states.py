"""Compares what Compose's containers are doing with what the stack's tasks would do. No I/O."""

from __future__ import annotations

from ...api.parts import labels_of
from ...rules.job_labels import CRON
from ...rules.words import parse_stamp
from ..changes import Plan
from ..desired import Desired
from .project import Container, Project
from .record import Record
from .settings import has_same_health_check, read_grace_seconds, read_stop_signal

_KILLED = 137  # the exit code after SIGKILL
_SLACK_SECONDS = 30  # what `docker compose stop` may take beyond the grace periods
_KEEP_STOPPED = "write `scale: 0`"


def find_state_change(
    service: str, desired: Desired, plan: Plan, project: Project, record: Record
) -> tuple[str, str] | None:
    """Return the fact and the remedy if a service's tasks would run unexpectedly, or would never be ready."""
    spec, containers = plan.services[service].spec, project.list_containers(service)
    if desired.services[service].get("replicas") == 0:
        return None
    for container in containers:
        if container.inspected["State"].get("Restarting"):
            fact = f"the container {container.name} keeps restarting, so the stack would fail to start"
            return fact, f"`docker logs {container.name}` shows why. Repair it under Compose, or {_KEEP_STOPPED}."
        if container.is_unhealthy and has_same_health_check(container, spec):
            fact = f"the container {container.name} is unhealthy, and the cluster sends no client to such a task"
            remedy = "Correct the check in your file, or write `healthcheck: {disable: true}`."
            return fact, f"`docker inspect {container.name}` shows the check's output. {remedy}"
    is_awaited = any(step["after"].get(service) == "completed" for step in desired.steps.values())
    if is_awaited or service in plan.smoke_tests or CRON in labels_of(spec):
        return None
    if any(_is_in_use(it, project, record) for it in containers):
        return None
    fact = f"service {service} is stopped or has finished under Compose, and the stack would start it again"
    return fact, f"To keep it from running, {_KEEP_STOPPED}."


def _has_run_until_move(container: Container, record: Record) -> bool:
    return container.works or (not container.runs and bool(record.containers.get(container.id, {}).get("ran")))


def _is_in_use(container: Container, project: Project, record: Record) -> bool:
    """Return whether a container runs, or has ended only together with the whole project."""
    if any(_has_run_until_move(it, record) for it in project.containers):
        return _has_run_until_move(container, record)
    if not container.started_at:
        return False
    last_end = max(_read_end(it) for it in project.containers if it.started_at)
    longest_stop = sum(map(read_grace_seconds, project.containers)) + _SLACK_SECONDS
    return container.runs or last_end - _read_end(container) <= longest_stop


def _read_end(container: Container) -> float:
    return parse_stamp(container.inspected["State"]["FinishedAt"])


def warn_of_kills(before: Project, stopped: Project) -> list[str]:
    """Return a warning for each container that did not end by itself when the move stopped it."""
    running = {it.id for it in before.containers if it.works}
    return [
        f"the container {it.name} was killed, because it did not stop within {read_grace_seconds(it)} s. What it had "
        f"not saved is lost. Check the data of {it.service}, and its stop_signal and stop_grace_period."
        for it in stopped.containers
        if it.id in running
        and it.inspected["State"]["ExitCode"] == _KILLED
        and read_stop_signal(it) not in ("KILL", "9")
    ]
