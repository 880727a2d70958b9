"""Lists, makes and chooses the backups of a whole project. The functions with a client raise ClientError."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field

from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.polling import Tell, ignore, read_patiently
from ..api.schema import ProjectBackup, ProjectBackups, ProjectVolume, UnprotectedData
from ..rules import backup_choice
from ..rules.backup_failures import describe_failure
from ..rules.remedies import advise_verb
from ..rules.words import parse_stamp
from .backup_jobs import ID, JobFailed, Jobs
from .backup_lists import read_time


def make_path(stack: str, *parts: str) -> str:
    return "/".join([join_path("/swarm-agent/v1/stacks", stack), "backups", *parts])


def read_backups(client: Client, stack: str) -> ProjectBackups:
    """Return what the cluster knows now."""
    found: ProjectBackups = client.get(make_path(stack))
    return found


def list_unprotected(client: Client) -> list[UnprotectedData]:
    """Return the writable mounts of all services that no backup saves."""
    found: list[UnprotectedData] | None = client.find("/swarm-agent/v1/unprotected-data")
    return found or []


def refresh_backups(jobs: Jobs, stack: str) -> ProjectBackups:
    """Like `read_backups`, after hosts have read the repositories of new and of lost volumes."""
    found = read_backups(jobs.client, stack)
    unread = [volume["Name"] for volume in found["Volumes"] if volume["IsUnread"]]
    for name in unread:
        try:
            jobs.refresh_if_idle(name)
        except JobFailed as error:
            jobs.tell(f"Warning: the list of backups may be out of date: {error.text}")
    return read_backups(jobs.client, stack) if unread else found


def prepare_backup(client: Client, stack: str) -> None:
    """Let the hosts copy what has changed. It only saves time, so it may fail."""
    with contextlib.suppress(ClientError):
        client.post(make_path(stack), {"OnlyPrepares": True})


@dataclass(frozen=True)
class Created:
    """A new backup. Each warning is about a volume that was saved nevertheless."""

    backup: ProjectBackup
    warnings: list[str] = field(default_factory=list)


def create_backup(jobs: Jobs, stack: str) -> Created:
    """Back up the whole project, and wait for that. Raises JobFailed if the backup is not complete."""
    started = jobs.start_at(make_path(stack), {}, f"the backup of {stack}")
    outcomes = {name: jobs.await_outcome(name, started.job) for name in started.volumes}
    failures = {name: outcome.error for name, outcome in outcomes.items() if outcome.snapshot is None}
    if failures:
        raise JobFailed(f"the backup of {stack} failed: {describe_failure(failures)}")
    found = read_patiently(lambda: read_backups(jobs.client, stack), f"see {advise_verb(f'backup ls -p {stack}')}")
    for backup in (it for it in found["Backups"] if it["ID"] == started.job):
        return Created(backup, [f"volume {name}: {it.error}" for name, it in outcomes.items() if it.error])
    raise JobFailed(f"the backup of {stack} was stored, but not all of its volumes can be read now")


@dataclass(frozen=True)
class _Listed:
    id: str
    time: str
    backup: ProjectBackup


def choose_backup(found: ProjectBackups, term: str, tell: Tell = ignore) -> ProjectBackup:
    """Return the backup for an id, a time or "". The id of one volume's backup stands for its whole set."""
    listed = [_Listed(backup["ID"], backup["Time"], backup) for backup in found["Backups"]]
    remedy = f"see {advise_verb('backup ls -p ' + found['Stack'])}"
    if not listed:
        raise ClientError(f"stack {found['Stack']} has no complete backup", remedy=remedy)
    if term in backup_choice.NEWEST:
        return listed[0].backup
    parts = [_Listed(part["ID"], it.time, it.backup) for it in listed for part in it.backup["Volumes"].values()]
    try:
        if _is_id(term, [*listed, *parts]) or (until := read_time(term)) is None:
            return backup_choice.select_backup_by_id([*listed, *parts], term).backup
        chosen = backup_choice.select_backups_until(listed, until)[0]
    except (ValueError, ClientError) as error:
        raise ClientError(f"stack {found['Stack']}: {error}", remedy=remedy) from None
    tell(backup_choice.describe_choice(chosen, until))
    return chosen.backup


def _is_id(term: str, listed: Sequence[_Listed]) -> bool:
    return len(term) >= backup_choice.SHORTEST_ID and any(it.id.startswith(term) for it in listed)


def list_lacking(found: ProjectBackups, backup: ProjectBackup) -> list[ProjectVolume]:
    """Return the volumes that the project's next backup saves, and this one has not."""
    return [it for it in found["Volumes"] if it["IsCovered"] and it["Name"] not in backup["Volumes"]]


def shorten_id(backup: ProjectBackup) -> str:
    return backup["ID"][:ID]


def measure_age(backup: ProjectBackup, now: float) -> float:
    return max(now - parse_stamp(backup["Time"]), 0)


def describe_cause(backup: ProjectBackup) -> str:
    """Say why a backup was made."""
    return f"before deployment {backup['Before']}" if backup["Before"] else backup["Cause"] or "unknown"


def describe_proof(backup: ProjectBackup) -> str:
    """Say in a few words whether the backup's restore test has passed."""
    if backup["Refuted"]:
        return f"failed for {', '.join(backup['Refuted'])}"
    if len(backup["Proven"]) == len(backup["Volumes"]):
        return "passed"
    return f"passed for {', '.join(backup['Proven'])}" if backup["Proven"] else "not tested"


def describe_gap(data: UnprotectedData) -> str:
    """Say which data no backup has, and what changes that."""
    why = "; ".join(filter(None, (data["Reason"], data["Remedy"])))
    return f"no backup has {data['Target']} of {data['Service']}: {why}"
