"""The problems of the cluster's state backups."""

from __future__ import annotations

from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.model.backup.backups import STATE
from swarm_agent.store.view import Reader

from .schema import Problem


def problems(view: Reader, now: int) -> list[Problem]:
    found = assess_backups(view, STATE, now)
    if not found.problem:
        return []
    text, severity = ("its backup is overdue", "bad") if found.overdue else ("its backup failed", "warning")
    reason = f"{found.problem}; try again with swarm state backup"
    return [Problem(kind="cluster", id=STATE, name="cluster state", text=text, reason=reason, severity=severity)]
