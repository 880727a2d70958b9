"""Plans what follows the other services of a release: first its smoke tests, then its scheduled jobs. No I/O."""

from __future__ import annotations

from ...api.parts import labels_of
from ...resources import history
from ...resources.patch import read
from ...resources.routes import HOST_LABEL
from .. import progress
from ..changes import DeclareService, Plan
from ..data.stores import declares_database
from ..desired import Desired
from ..graphs import add_waits, sort_needs
from ..state import State


def list_smoke_tests(desired: Desired, state: State) -> list[str]:
    """Return the one-shot services that nothing waits for, and that `restart: true` ties to the application."""
    awaited = {other for step in desired.steps.values() for other in step["after"]}
    return [
        short
        for short, step in desired.steps.items()
        if short not in awaited
        and any(not declares_database(desired, other) for other in step.get("restarts_with", ()))
        and _is_meant_to_end(short, desired, state)
    ]


def _is_meant_to_end(short: str, desired: Desired, state: State) -> bool:
    given, service = desired.services[short], state.find_service(short)
    if progress.CRON_LABEL in {*given["labels"], *labels_of(service or {})} or given.get("replicas") == 0:
        return False
    if given["mode"].endswith("-job"):
        return True
    has_health_check = (read(given, "healthcheck.test") or ["NONE"])[0] != "NONE"
    is_server = given["publish"] or has_health_check or HOST_LABEL in given["labels"]
    # A worker may have restart: "no" too. It has outlived a successful deployment.
    failures = history.list_since_success(state.history)
    running = [it for it in state.list_tasks(service) if it["Status"]["State"] == "running"] if service else []
    is_worker = any(not failures or task["CreatedAt"] < failures[0].created_at for task in running)
    return read(given, "restart_config.condition") == "none" and not is_server and not is_worker


def order_last_steps(declared: dict[str, DeclareService], waits: bool, plan: Plan) -> None:
    """Let the smoke tests wait until no old version answers, and the scheduled jobs until the release has worked.
    A deployment that `waits` for nothing else still lets them wait for its migrations."""
    scheduled = [short for short, change in declared.items() if progress.CRON_LABEL in labels_of(change.spec)]
    for short, change in declared.items():
        runs_once = progress.runs_once({"Spec": change.spec})
        if short in scheduled or not (waits or runs_once):
            continue
        tests = plan.smoke_tests if change.current and short not in plan.smoke_tests else []
        for follower in (*tests, *scheduled):
            if plan.needs[follower].get(short) != "completed":
                plan.needs = add_waits(plan.needs, [follower], short, progress.READY) or plan.needs
    plan.needs = sort_needs(plan.needs)
