"""Tracks where backups are. A folder on a host's disk stays there when the volume moves, and is lost with the host."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.backup.backups import (
    MAX_LISTED,
    BackupPlan,
    BackupState,
    FormerRepository,
    Job,
    Snapshot,
    newest_first,
)
from swarm_agent.model.volume.volumes import Volume
from swarm_client.rules.words import format_count

MAX_FORMER = 3  # repositories


def is_elsewhere(snapshot: Snapshot, hostname: str) -> bool:
    """Return whether only another host has the backup."""
    return bool(snapshot.hostname) and snapshot.hostname != hostname


def may_be_missing(state: BackupState, hostname: str) -> bool:
    """Return whether the repository has held no backups as this host sees it."""
    if state.last is None or state.last.is_from_elsewhere:
        return True
    return all(is_elsewhere(it, hostname) for it in (state.last, *state.snapshots))


def is_unplaced(state: BackupState) -> bool:
    """Return whether the last backup is in a folder whose disk is unknown."""
    return state.last is not None and state.last.hostname is None and state.plan.repository.startswith("/")


def merge_lists(known: list[Snapshot], listed: list[Snapshot], hostname: str, place: str | None) -> list[Snapshot]:
    """Merge a host's list with the backups that only other hosts have. Its entries get `place` as their `hostname`.

    A backup that two hosts have listed depends on neither."""
    shared = {it.id for it in known if it.hostname not in (None, hostname)}
    found = {it.id: it for it in known if is_elsewhere(it, hostname)}
    found |= {it.id: replace(it, hostname="" if it.id in shared else place) for it in listed}
    return newest_first(found.values())[:MAX_LISTED]


def describe_risk(state: BackupState, owner: str) -> str:
    """Return why the last backup may be unreachable after the loss of the volume's owner, or ""."""
    if is_unplaced(state):
        return "the last backup is in a folder, and is lost with its host unless that folder is shared storage"
    if state.last is None or not state.last.hostname:
        return ""
    if state.last.hostname == owner:
        return f"the last backup is in a folder on the disk of {owner}, and would be lost with that host"
    stayed = f"the last backup stayed in a folder on the disk of {state.last.hostname}"
    return f"{stayed}; only that host can restore it"


def is_owed_after_move(state: BackupState, volume: Volume) -> bool:
    """Return whether a move has left the last backup behind, and no attempt at a new one has followed."""
    if state.last is None or state.job is not None or state.failure is not None or state.retry_at:
        return False
    return state.last.generation < volume.generation and is_elsewhere(state.last, volume.hostname)


def describe_left_backups(state: BackupState, name: str, hostname: str) -> str:
    """Return which backups a move of the volume from this host leaves behind; "" if none."""
    if not (kept := _describe_local_backups(state, name, hostname)):
        return ""
    then = "a new backup follows the move" if state.plan.schedule else f"afterwards, run swarm volume backup {name}"
    return f"{kept}, and a move does not transfer them; {then}"


def describe_lost_backups(state: BackupState, name: str, hostname: str) -> str:
    """Return which backups are lost if this host is removed, or ""."""
    if not (kept := _describe_local_backups(state, name, hostname)):
        return ""
    has_others = any(it.series == state.series and it.hostname != hostname for it in state.snapshots)
    advice = f"; the volume has no other backups, so back it up on another host: swarm volume backup {name}"
    return f"{kept}; they stay there, and are lost if the host is removed{'' if has_others else advice}"


def _describe_local_backups(state: BackupState, name: str, hostname: str) -> str:
    count = sum(it.hostname == hostname for it in state.snapshots)
    folder = f"{state.plan.repository}/{name}"
    return f"volume {name} has {format_count(count, 'backup')} in {folder} on the disk of {hostname}" if count else ""


# --- former repositories ---------------------------------------------------------------------------------------------


def track_repository_change(before: BackupState, state: BackupState) -> BackupState:
    """Return the state after its labels have named another repository.

    It remembers the former ones, the latest first."""
    has_backups = bool(before.snapshots or before.last)
    left = [FormerRepository(plan=before.plan, number=find_highest_number(before))] if has_backups else []
    former = [it for it in (*left, *before.former) if it.plan.repository != state.plan.repository]
    return replace(state, former=former[:MAX_FORMER], search=None)


def find_highest_number(state: BackupState) -> int:
    """Return the highest backup number. Numbers continue across repositories, so that a search can compare them."""
    known: list[Snapshot] = [*state.snapshots, *(state.search.snapshots if state.search else ())]
    known += [state.last] if state.last is not None else []
    return max([it.number for it in known] + [it.number for it in state.former], default=0)


def find_plan(state: BackupState, repository: str) -> BackupPlan:
    """Return the plan that names this former repository; for "", the present one."""
    return next((it.plan for it in state.former if it.plan.repository == repository), state.plan)


def adapt_state_to_job(state: BackupState, job: Job) -> BackupState:
    """Return the state as a job on a former repository must see it."""
    if not job.repository:
        return state
    return replace(state, plan=find_plan(state, job.repository), identity="", copies=[], last=None)
