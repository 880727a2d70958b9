"""Assesses a volume's backups. It reads only the store, so a backup is also overdue if no leader ever starts it."""

from __future__ import annotations

from swarm_agent.manager.control.backup_plans import describe_borrowed
from swarm_agent.manager.volumes.records import found_on, services_of
from swarm_agent.manager.volumes.unmanaged import folders_outside
from swarm_agent.model.backup.backup_api import BackupHealth
from swarm_agent.model.backup.backups import BackupState, JobAction
from swarm_agent.model.service.cron import Schedule
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import jobs, passwords, places, replication
from .cluster_state import get_subject

GRACE = 3600 * SECOND
"""How long after its scheduled time a missing backup is overdue."""
GRACE_WHILE_RUNNING = 12 * GRACE


def assess_backups(view: Reader, volume_id: str, now: int) -> BackupHealth:
    """Return the health of a volume's backups. `now` is in nanoseconds since the epoch."""
    state = view.get(BackupState, volume_id)
    if state is None:
        return BackupHealth()
    running = state.job is not None and state.job.action is JobAction.BACKUP
    owed, coming = find_next_due(state, state.covered_to), find_next_due(state, rfc3339(now))
    # A retry does not hide that the backup is overdue.
    overdue = owed is not None and now > owed + (GRACE_WHILE_RUNNING if running and not state.failure else GRACE)
    uncopied = replication.describe_problem(state)
    volume = get_subject(view, volume_id)
    if refused := passwords.describe_problem(state, volume.name if volume else volume_id):
        word, problem = "failed", refused
    elif replaced := jobs.describe_replaced_host(view, state):
        word, problem = "failed", replaced
    elif state.failure is not None:
        word, problem = "failed", f"the last backup failed: {state.failure.error}"
    elif overdue:
        word, problem = "overdue", f"the backup that was due at {rfc3339(owed or 0)[:16]}Z is missing"
    elif uncopied:
        word, problem = "failed", uncopied
    else:
        word, problem = "ok" if state.last is not None else "waiting", ""
    return BackupHealth(
        state=word,
        running=running,
        failed=word == "failed",
        overdue=overdue,
        last=state.last,
        last_time=state.find_last_time(state.last, state.snapshots),
        schedule=state.plan.schedule,
        next_at=rfc3339(coming) if coming is not None else "",
        problem=problem,
        warning=_describe_risks(view, state, volume) if volume else "",
    )


def _describe_risks(view: Reader, state: BackupState, volume: Volume) -> str:
    """Return why a backup that succeeded may not bring the data back."""
    found = found_on(view, volume.node_id, volume.name)
    users = services_of(view, volume.name) if found is not None and found.beside and not state.plan.command else []
    folders = sorted({folder for service in users for folder in folders_outside(view, service, volume)})
    lacks = f"the backups lack {', '.join(folders)}, which is in an anonymous volume" if folders else ""
    of_places = places.describe_risk(state, volume.hostname), replication.describe_risk(view, state, volume)
    return "; ".join(filter(None, (lacks, *of_places, describe_borrowed(view, volume))))


def find_next_due(state: BackupState, time: str) -> int | None:
    """Return the first scheduled time after this one; None without a schedule."""
    return Schedule.parse(state.plan.schedule).next_after(parse_rfc3339(time)) if state.plan.schedule else None
