"""Finds the backup of a volume that a user means. All functions raise ClientError."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from ..api.answers import parse_answer
from ..api.client import Client
from ..api.errors import ClientError, convert_error
from ..api.polling import Tell, ignore
from ..api.schema import BackupHealth
from ..rules import backup_choice
from ..rules.remedies import advise_verb
from ..rules.typed_times import format_zoned_time
from .backup_jobs import Backup, JobFailed, Jobs
from .volumes import read_backups


@dataclass(frozen=True)
class BackupList:
    """A volume's backups in all places. `newest` is the id of the one that a restore would take."""

    volume: str
    series: str = ""
    newest: str = ""
    snapshots: tuple[Backup, ...] = ()
    elsewhere: tuple[Backup, ...] = ()
    health: BackupHealth = field(default_factory=BackupHealth)
    skipped: tuple[str, ...] = ()

    @property
    def backups(self) -> tuple[Backup, ...]:
        return (*self.snapshots, *self.elsewhere)

    @property
    def by_job(self) -> dict[str, Backup]:
        """Return the backups by job id. Volumes that were backed up at the same instant share a job."""
        return {backup.json["Job"]: backup for backup in reversed(self.backups)}

    def choose_backup(self, term: str, tell: Tell) -> Backup:
        """Return the backup for an id, a time or "". Only an id chooses a backup of earlier data of this name."""
        until, term = read_time(term), backup_choice.read_id(term)
        try:
            if until is None and not (term or self.newest):
                raise ValueError(
                    "there is no backup of its current data; to use a backup of replaced data, give the backup's id"
                )
            if until is None:
                for text in () if term else self.skipped:
                    tell(f"Warning: volume {self.volume}: {text}")
                return backup_choice.select_backup_by_id(self.backups, term or self.newest)
            own = [it for it in self.backups if it.json.get("Series") == self.series or it.id == self.newest]
            chosen = max(backup_choice.select_backups_until(own, until), key=lambda it: (it.number, it.time))
        except ValueError as error:
            remedy = f"see {advise_verb(f'volume backups {self.volume}')}"
            may_be_far = term and until is None and any(it.json.get("Offsite") for it in self.elsewhere)
            hint = backup_choice.OTHER_IDS if may_be_far else ""
            raise ClientError(f"volume {self.volume}: {error}{hint}", remedy=remedy) from None
        tell(backup_choice.describe_choice(chosen, until))
        return chosen


def read_time(term: str) -> datetime | None:
    """Return the last second that a term includes, or None for an id or an empty term."""
    with convert_error(ValueError):
        return backup_choice.read_time(term, time.time())


def pin_time(term: str) -> str:
    """Return a term that means the same on a host with another time zone, and at a later time."""
    until = read_time(term)
    return format_zoned_time(until) if until else term


def read_list(client: Client, name: str) -> BackupList:
    """Return the backups that the cluster knows of."""
    return parse_answer(BackupList, read_backups(client, name))


def refresh_list(jobs: Jobs, name: str) -> BackupList:
    """Let a host read the repository, unless that would wait for a backup or a restore."""
    try:
        jobs.refresh_if_idle(name)
    except JobFailed as error:  # another host or the off-site copy may still be able to give the backup
        jobs.tell(f"Warning: the list of backups may be out of date: {error.text}")
    return read_list(jobs.client, name)


def resolve_time(jobs: Jobs, name: str, term: str) -> str:
    """Return the id for a time. An id and an empty term stay as they are, because a restore resolves those."""
    if read_time(term):
        return read_list(jobs.client, name).choose_backup(term, jobs.tell).id
    return backup_choice.read_id(term)


def choose_together(lists: Sequence[BackupList], term: str, tell: Tell) -> dict[str, Backup]:
    """Return the backups of a task's volumes, by name. Volumes that are saved together get one instant.

    A volume is left out if its backups began later or had ended, as after a change of the service."""
    found = _choose_each(lists, term)
    if not found:
        lists[0].choose_backup(term, tell)  # it raises the reason
    first = max((it for it in lists if it.volume in found), key=lambda it: found[it.volume].time)
    anchor = first.choose_backup(term, tell)
    chosen = {first.volume: anchor}
    if anchor.dump:  # the agent refuses it, with advice
        return chosen
    for other in (it for it in lists if it is not first):
        series = other.series if anchor.json.get("Series") == first.series else None
        earlier = [it for it in other.backups if it.time <= anchor.time and series in (None, it.json.get("Series"))]
        if not earlier:
            continue
        partners = [it for it in lists if it.volume in chosen and it.by_job.keys() & other.by_job.keys()]
        wanted = chosen[partners[0].volume] if partners else max(earlier, key=lambda it: it.time)
        if not partners:
            tell(
                f"Warning: {other.volume} is not backed up together with {first.volume}, "
                f"so their backups have different times"
            )
        if wanted.json["Job"] in other.by_job:
            chosen[other.volume] = other.by_job[wanted.json["Job"]]
        elif other.health.get("Failed") or any(it.time > wanted.time for it in other.backups):
            cause = f"volume {other.volume} has no backup from the same instant as {wanted} of {partners[0].volume}"
            raise ClientError(cause, remedy="choose another backup")
    return chosen


def _choose_each(lists: Sequence[BackupList], term: str) -> dict[str, Backup]:
    found = {}
    for backups in lists:
        with contextlib.suppress(ClientError):
            found[backups.volume] = backups.choose_backup(term, ignore)
    return found
