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


def check_first_imports(state: State, plan: Plan) -> Iterator[Finding]:
    for change in plan.services.values():
        is_importing = change.current is not None and any(map(is_setting_up, state.list_tasks(change.current)))
        if is_importing and (predict_restart(change) is not Restart.NO or starts_or_stops(change)):
            fact = f"service {change.name} still initialises its data, which a new task would leave incomplete"
            yield Finding(CUT_IMPORT, change.short, fact, "Deploy this change when `swarm status` shows that it runs.")
