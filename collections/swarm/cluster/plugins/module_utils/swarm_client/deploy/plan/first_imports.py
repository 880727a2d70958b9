"""Stops a deployment that would replace a database's task during its first initialisation. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...rules.findings import Finding, Kind, Severity
from ..changes import Plan
from ..progress import is_setting_up
from ..state import State
from .restarts import Restart, predict_restart, starts_or_stops

CUT_IMPORT = Kind(
    "cut-import",
    Severity.CONSENT,
    "the service",
    "The deployment would stop a database that still initialises its data.",
)
CRASH_LOOP = 2  # failed tasks, after which an import must not block its fix


def check_first_imports(state: State, plan: Plan) -> Iterator[Finding]:
    for change in plan.services.values():
        tasks = state.list_tasks(change.current) if change.current else []
        crashed = [it["Spec"] for it in tasks if it["Status"]["State"] == "failed"]
        is_importing = any(is_setting_up(it) and crashed.count(it["Spec"]) < CRASH_LOOP for it in tasks)
        if is_importing and (predict_restart(change) is not Restart.NO or starts_or_stops(change)):
            fact = f"service {change.name} still initialises its data, which a new task would leave incomplete"
            yield Finding(CUT_IMPORT, change.short, fact, "Deploy this change when `swarm status` shows that it runs.")
