"""Recovers a volume whose data is lost. The leader searches for the backups and chooses among them."""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Iterable
from dataclasses import dataclass, replace

from ..api.answers import parse_answer
from ..api.client import Client, join_path
from ..api.errors import ApiError, ClientError
from ..resources import volume_changes, volumes
from ..resources.backup_jobs import Backup, Jobs
from ..rules.remedies import Action


class Way(enum.Enum):
    """How a lost volume is recovered."""

    ADOPT = "adopt"  # a running host has the data itself, which is newer than any backup
    RESTORE = "restore"
    EMPTY = "empty"  # no backup has its files; this needs the user's consent
    BLOCKED = "blocked"


@dataclass(frozen=True)
class LostVolume:
    """The leader's plan for one volume. `node_id` and `hostname` are the new owner's."""

    volume: str
    generation: int
    node_id: str = ""
    hostname: str = ""
    configured: bool = False  # it has a repository
    intact: bool = False
    snapshot: Backup | None = None
    place: str = ""  # where the backup is
    lack: str = ""  # why no backup can become its files
    problem: str = ""  # why no host can restore it
    search_failure: str = ""  # why its repository could not be read
    warnings: tuple[str, ...] = ()
    missing_images: tuple[str, ...] = ()
    partners: tuple[str, ...] = ()  # the volumes that are saved together with it
    lost_mates: tuple[str, ...] = ()  # the other lost volumes of its project, which get the same instant
    mix: str = ""  # why they cannot get data of one instant
    note: str = ""  # why `snapshot` is not its newest backup
    allow_mix: bool = False  # the user accepts data of different times

    @property
    def way(self) -> Way:
        """Return how to recover the volume. It never starts empty while a repository with its backups may be down."""
        if self.intact:
            return Way.ADOPT
        if self.search_failure or self.problem:
            return Way.BLOCKED
        return Way.EMPTY if self.snapshot is None or self.snapshot.dump else Way.RESTORE

    @property
    def dump_volume(self) -> str:
        """Return the second volume, which gets a backup that is a command's output; "" for other backups."""
        return f"{self.volume}-dump-{self.snapshot.short_id}" if self.snapshot and self.snapshot.dump else ""

    def find_obstacle(self, *, may_start_empty: bool) -> str:
        """Return why the volume cannot be recovered, or ""."""
        if self.way is Way.EMPTY and not may_start_empty:
            return self.lack or (f"it has only {self.snapshot}" if self.snapshot else "it has no backup of its files")
        return (self.search_failure or self.problem) if self.way is Way.BLOCKED else ""


def advise_mix(mix: str) -> str:
    """Add the option that accepts data of different times to the leader's message. An empty message stays empty."""
    return mix and f"{mix}; to accept that, add {Action.ALLOW_MIX()}"


def advise_skipped(note: str) -> str:
    """Add the option that restores a skipped backup to the leader's message."""
    return f"{note}; to give each volume its newest backup, add {Action.ALLOW_MIX()}"


def read_plan(client: Client, lost: str, target: str = "", *, allow_mix: bool = False) -> list[LostVolume]:
    """Return the leader's plan for a lost node's volumes, from the backups that it knows of now. Volumes that are saved
    together get their newest complete set, or with `allow_mix` each its newest backup."""
    plan = []
    for found in client.get(join_path("/swarm-agent/v1/recovery", lost), node=target, allow_mix=allow_mix or None):
        entry = parse_answer(LostVolume, found)
        problem = advise_mix(entry.mix) or entry.problem
        warnings = (*entry.warnings, advise_skipped(entry.note)) if entry.note else entry.warnings
        plan.append(replace(entry, problem=problem, warnings=warnings, allow_mix=allow_mix))
    return plan


def search_backups(
    jobs: Jobs, lost: str, target: str, planned: Iterable[LostVolume], *, allow_mix: bool = False
) -> list[LostVolume]:
    """Let the new owners read the repositories of these volumes, all at once. Returns their plans afterwards."""
    started, failures, planned = {}, {}, list(planned)
    for mate in sorted({mate for it in planned for mate in it.lost_mates} - {it.volume for it in planned}):
        with contextlib.suppress(ClientError):  # its own recovery reports that
            jobs.refresh_backups(mate)
    for entry in planned:
        failures[entry.volume] = ""
        try:
            if entry.configured:
                started[entry.volume] = jobs.start(entry.volume, "backups/refresh", {"Node": entry.node_id}).job
        except ClientError as error:
            failures[entry.volume] = error.text
    for name, job in started.items():
        try:
            failures[name] = jobs.await_outcome(name, job).error
        except ClientError as error:
            failures[name] = error.text
    try:
        plan = read_plan(jobs.client, lost, target, allow_mix=allow_mix) if failures else []
    except ApiError as error:
        if error.status != 404:
            raise
        return []  # the restore of an interrupted run has ended, and with it the last trace of a removed node
    return [replace(entry, search_failure=failures[entry.volume]) for entry in plan if entry.volume in failures]


def await_earlier_restore(jobs: Jobs, name: str) -> None:
    """Wait for the restore that an interrupted run has left."""
    job = volumes.read_backups(jobs.client, name).get("Job") or {}
    if job.get("Action") == "restore":
        jobs.await_outcome(name, job["ID"])


def recover_volume(jobs: Jobs, lost: str, entry: LostVolume, *, wait: bool = True) -> None:
    """Carry out a plan that the user has agreed to. Its generation ties each request to the lost data. Without
    `wait`, the new owner may still be installing adopted data. Raises ClientError."""
    client, name = jobs.client, entry.volume
    if obstacle := entry.find_obstacle(may_start_empty=True):
        raise ClientError(f"volume {name} cannot be recovered: {obstacle}")
    _check_still_lost(client, lost, entry)
    if entry.snapshot is not None:
        request = {"Snapshot": entry.snapshot.id, "Node": entry.node_id}
        if entry.way is Way.RESTORE:
            jobs.run(name, "restore", {**request, "ReplaceGeneration": entry.generation, "AllowMix": entry.allow_mix})
            return
        if all(it["Name"] != entry.dump_volume for it in volumes.list_managed_volumes(client)):
            jobs.run(name, "restore", {**request, "To": entry.dump_volume})
            _check_still_lost(client, lost, entry)
    empty = entry.way is Way.EMPTY
    adopted = volume_changes.adopt_volume(
        client, name, entry.node_id, empty=empty, force=empty, generation=entry.generation
    )
    if wait:
        volume_changes.await_arrival(client, adopted, jobs.timeout)


def _check_still_lost(client: Client, lost: str, entry: LostVolume) -> None:
    """Raise ClientError unless the volume is as the user saw it. An owner that returns changes no generation."""
    present = next((it for it in read_plan(client, lost) if it.volume == entry.volume), None)
    if present is None or (present.generation, present.intact) != (entry.generation, entry.intact):
        raise ClientError(f"volume {entry.volume} has changed meanwhile, so its data was not replaced")
