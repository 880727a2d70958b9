"""Backups of managed volumes: the labels, the stored state, the orders that hosts get and the API's JSON.

Service labels:

    swarm.backup.repository   s3:https://HOST/BUCKET[/PATH], sftp://USER@HOST[:PORT]/PATH or /FOLDER
    swarm.backup.password     the name of the secret with restic's password
    swarm.backup.keys         the name of the secret with the keys for S3 or SFTP
    swarm.backup.schedule     a cron expression (UTC); without it, backups run only on demand
    swarm.backup.keep         "7", or "last=3,daily=7,weekly=4"; the default keeps all
    swarm.backup.command      a shell command that runs in the task; its output is stored instead of the files
    swarm.backup.volumes      the mount targets to back up; the default is all managed volumes
    swarm.backup.max_pause    how long the containers may pause

The service need not mount the secrets. In a stack, STACK_NAME goes before NAME. Each volume has a restic repository of
its own, REPOSITORY/VOLUME. So volumes never wait for each other's locks.

All work is a `Job`: the leader stores it, sends it to one host until that host reports a result, and stores the result.
Paths are below /swarm-agent/v1/:

    GET    volumes/NAME/backups           Backups; the list is as the last job found it
    POST   volumes/NAME/backups           BackupRequest → Started         swarmctl volume backup
    DELETE volumes/NAME/backups           ends the running job            swarmctl volume backup --cancel
    POST   volumes/NAME/backups/refresh   RefreshRequest → Started        swarmctl volume backups
    POST   volumes/NAME/restore           VolumeRestoreRequest → Started  swarmctl volume restore
    GET    recovery/NODE?node=TARGET      list[Recovery]                  swarmctl volume recover

A client polls the first path until `Outcomes` has its job.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Callable, Mapping
from typing import Any, ClassVar

import msgspec

from . import levels
from .base import Object, always
from .cron import Schedule
from .extensions import read_duration
from .message import SessionMessage
from .objects import Stored
from .times import SECOND

PREFIX = "swarm.backup."
REPOSITORY = "swarm.backup.repository"
PASSWORD = "swarm.backup.password"
KEYS = "swarm.backup.keys"
SCHEDULE = "swarm.backup.schedule"
KEEP = "swarm.backup.keep"
COMMAND = "swarm.backup.command"
VOLUMES = "swarm.backup.volumes"
MAX_PAUSE = "swarm.backup.max_pause"

MAX_PAUSE_DEFAULT = 5 * 60 * SECOND
MAX_LISTED = 200
"""How many of a volume's newest backups the store lists. Older ones stay in the repository."""

BUSY = "busy"
"""The kind of the refusal while a volume has another job. Clients may wait and try again."""

PERIODS = ("last", "hourly", "daily", "weekly", "monthly", "yearly")

_PATH = r"(?:/[\w.@+=-]+)"
_HOST = r"(?:[a-zA-Z0-9][\w.-]*|\[[0-9a-fA-F:]+\])"
_S3 = re.compile(rf"s3:(?:https?://)?{_HOST}(?::\d{{1,5}})?{_PATH}+", re.ASCII)
_FOLDER = re.compile(rf"{_PATH}+", re.ASCII)
SFTP = re.compile(rf"sftp://(?P<user>\w[\w.-]*)@(?P<host>{_HOST})(?::(?P<port>\d{{1,5}}))?/?{_PATH}+", re.ASCII)
"""As in restic, the path is relative to the user's home unless it begins with two slashes."""


class BackupPlan(Object, frozen=True):
    """What a service's labels ask for. `password_secret` and `keys_secret` are names."""

    repository: str = always(str)
    password_secret: str = always(str)
    keys_secret: str = ""
    schedule: str = ""
    keep: dict[str, int] = {}  # by period; empty keeps all
    command: str = ""
    targets: list[str] = []
    max_pause: int = MAX_PAUSE_DEFAULT  # nanoseconds


class Snapshot(Object, frozen=True):
    """One backup in a repository."""

    id: str = always(str)  # restic's id
    time: str = always(str)  # when the containers paused or the command began
    dump: bool = always(bool)  # it holds a command's output instead of the volume's files
    size: int = always(int)  # bytes before compression
    series: str = ""  # see BackupState.series
    generation: int = 0
    job: str = ""  # equal for volumes that were saved during one pause
    # The host whose own disk has it; "" if none does. None: not known. From level 4 on, and only for a folder.
    hostname: str | None = None


class JobAction(enum.StrEnum):
    BACKUP = "backup"
    LIST = "list"
    RESTORE = "restore"


class Job(Object, frozen=True):
    """Work on one host. The volumes of one task share a backup job, so that they are saved at the same instant."""

    id: str = always(str)
    action: JobAction = always(lambda: JobAction.BACKUP)
    node_id: str = always(str)
    started_at: str = always(str)
    generation: int = 0  # of the volume that it reads or replaces; the job ends if that changes
    step: str = ""  # what the host does now, for display
    may_create: bool = False  # the repository may be missing; a backup then creates it
    container_id: str = ""  # where a backup's command runs
    snapshot: Snapshot | None = None  # what a restore reads
    to: str = ""  # the new volume that a restore creates; "" replaces this one's data
    recovery: bool = False  # a restore because the owner is lost
    committed: bool = False  # the restored data is the volume's new generation, and the host installs it


class JobOutcome(Object, frozen=True):
    """How a job ended. `error` is empty after a success."""

    job: str = always(str)
    action: JobAction = always(lambda: JobAction.BACKUP)
    ended_at: str = always(str)
    error: str = ""
    snapshot: Snapshot | None = None  # what a backup wrote; it may exist although a later step failed


class BackupState(Stored, frozen=True):
    """The backups of one volume, whose id it shares. It outlives the service, so that the data can be restored.
    Index: "node_id" (of the job)."""

    KIND: ClassVar[str] = "volume backup"

    plan: BackupPlan = always(BackupPlan)
    # Retention and recovery consider only backups with this tag. A volume that starts empty under an old name begins a
    # new series, so its backups never displace those of the lost data.
    series: str = ""
    scheduled_to: str = ""  # the schedule is processed up to this time
    covered_to: str = ""  # no scheduled backup up to this time is missing
    retry_at: str = ""  # when a failed scheduled backup runs again
    failures: int = 0  # failed backups since the last scheduled time
    job: Job | None = None
    last: Snapshot | None = None  # the last good backup in this repository, or the one that was restored since
    failure: JobOutcome | None = None  # the last backup's outcome, if it failed
    outcomes: list[JobOutcome] = []  # of the last few jobs, newest first
    snapshots: list[Snapshot] = []  # newest first
    listed_at: str = ""


# --- between the leader and a host -----------------------------------------------------------------------------------


class Access(msgspec.Struct, frozen=True):
    """A volume's repository, with the content of its secrets."""

    repository: str
    password: bytes
    keys: bytes = b""

    def __repr__(self) -> str:
        return f"Access({self.repository!r}, …)"


class Part(msgspec.Struct, frozen=True, kw_only=True):
    """One volume of a job."""

    volume_id: str
    name: str
    series: str
    job: Job
    plan: BackupPlan
    access: Access


class JobOrder(msgspec.Struct, frozen=True, kw_only=True):
    """A job as its host gets it. Without parts, the host only keeps the job's folder."""

    id: str
    parts: list[Part] = []


class BackupOrders(SessionMessage, frozen=True, tag="backup-orders"):
    """All jobs of a host. It ends the others and deletes their folders."""

    orders: list[JobOrder] = []

    @property
    def needs(self) -> int:
        return levels.V0_5


class PartResult(msgspec.Struct, frozen=True, kw_only=True):
    volume_id: str
    error: str = ""
    snapshot: Snapshot | None = None
    snapshots: list[Snapshot] | None = None  # None: the repository was not read
    on_host: bool = False  # it is a folder on one of the host's own disks


class JobProgress(msgspec.Struct, frozen=True, kw_only=True):
    """A host's report on one job. It has `results` when the job has ended."""

    id: str
    step: str = ""
    results: list[PartResult] = []


class BackupReport(SessionMessage, frozen=True, tag="backup-report"):
    jobs: list[JobProgress] = []


# --- the API ---------------------------------------------------------------------------------------------------------


class BackupHealth(Object, frozen=True):
    """Whether a volume's backups work. `state`: none (no labels), waiting (for the first one), ok, failed, overdue."""

    state: str = always(lambda: "none")
    running: bool = always(bool)
    failed: bool = always(bool)
    overdue: bool = always(bool)
    last: Snapshot | None = None
    schedule: str = ""
    next_at: str = ""
    problem: str = ""  # one sentence if it has failed or is overdue
    warning: str = ""  # one sentence if the last backup depends on one host, or lacks a folder


class Backups(Object, frozen=True):
    volume: str = always(str)
    repository: str = always(str)
    series: str = always(str)
    generation: int = always(int)
    health: BackupHealth = always(BackupHealth)
    job: Job | None = None
    outcomes: list[JobOutcome] = always(list)
    snapshots: list[Snapshot] = always(list)
    listed_at: str = ""


class BackupRequest(Object, frozen=True):
    init: bool = False  # create the repository again although it has held backups


class RefreshRequest(Object, frozen=True):
    node: str = ""  # the host that reads the repository; the default is the owner, or any other if it is lost


class VolumeRestoreRequest(Object, frozen=True):
    snapshot: str = ""  # an id or its beginning; the default is the newest backup
    to: str = ""  # the name of a new volume
    node: str = ""  # where the data goes; the default is the owner
    replace_generation: int | None = None  # consent to replace the volume's data, which has this generation
    dry_run: bool = False


class Started(Object, frozen=True):
    """A new job. After a dry run, `job` is empty."""

    job: str = always(str)
    volumes: list[str] = always(list)
    hostname: str = always(str)
    snapshot: Snapshot | None = None
    generation: int = 0
    warnings: list[str] = []


class Recovery(Object, frozen=True):
    """What a recovery would do with one volume of a lost host. `problem` says why no node can take it."""

    volume: str = always(str)
    generation: int = always(int)
    node_id: str = always(str)
    hostname: str = always(str)
    configured: bool = always(bool)  # it has a repository
    snapshot: Snapshot | None = None
    problem: str = ""
    warnings: list[str] = []


# --- labels ----------------------------------------------------------------------------------------------------------


def _repository(text: str) -> str:
    place = text.strip().rstrip("/")
    if not any(form.fullmatch(place) for form in (_S3, SFTP, _FOLDER)) or ".." in place.split("/"):
        # Not quoted, because a wrong value may hold a password.
        raise ValueError(
            "write s3:https://HOST/BUCKET, sftp://USER@HOST/PATH or an absolute folder, without spaces or passwords"
        )
    return place


def _schedule(text: str) -> str:
    Schedule.parse(text)
    return text.strip()


def _keep(text: str) -> dict[str, int]:
    found: dict[str, int] = {}
    for part in text.split(","):
        rule = re.fullmatch(rf"(?:({'|'.join(PERIODS)})=)?([1-9][0-9]{{0,5}})", part.strip())
        if rule is None or (rule[1] or "last") in found:
            raise ValueError(
                f"{text!r} does not say how many backups to keep; write a number above 0, or e.g. daily=7,weekly=4 "
                f"with each of {', '.join(PERIODS)} at most once"
            )
        found[rule[1] or "last"] = int(rule[2])
    return found


def _targets(text: str) -> list[str]:
    targets = [part.strip() for part in text.split(",")]
    if not all(target.startswith("/") for target in targets):
        raise ValueError(f"{text!r} is not a list of paths in the container; write e.g. /data,/uploads")
    return targets


def _pause(text: str) -> int:
    if not (duration := read_duration(text)):
        raise ValueError("a backup of files needs a pause; write e.g. 30s")
    return duration


def _text(text: str) -> str:
    if not text.strip():
        raise ValueError("the value is empty")
    return text.strip()


_FIELDS: dict[str, tuple[str, Callable[[str], Any]]] = {
    REPOSITORY: ("repository", _repository),
    PASSWORD: ("password_secret", _text),
    KEYS: ("keys_secret", _text),
    SCHEDULE: ("schedule", _schedule),
    KEEP: ("keep", _keep),
    COMMAND: ("command", _text),
    VOLUMES: ("targets", _targets),
    MAX_PAUSE: ("max_pause", _pause),
}


def read_plan(labels: Mapping[str, str]) -> BackupPlan | None:
    """The plan in a service's labels, or None if it has no such label. Raises ValueError."""
    values = {}
    for name in (name for name in labels if name.startswith(PREFIX)):
        if name not in _FIELDS:
            raise ValueError(f"label {name} is not known; use one of {', '.join(sorted(_FIELDS))}")
        field, read = _FIELDS[name]
        try:
            values[field] = read(labels[name])
        except ValueError as error:
            raise ValueError(f"label {name}: {error}") from None
    if not values:
        return None
    plan = BackupPlan(**values)
    _check_together(plan, labels)
    return plan


def _check_together(plan: BackupPlan, labels: Mapping[str, str]) -> None:
    in_folder = plan.repository.startswith("/")
    for name in (REPOSITORY, PASSWORD) if in_folder else (REPOSITORY, PASSWORD, KEYS):
        if name not in labels:
            raise ValueError(f"backups need the label {name}")
    if in_folder and KEYS in labels:
        raise ValueError(f"label {KEYS} has no effect with a folder as the repository")
    if COMMAND in labels and MAX_PAUSE in labels:
        raise ValueError(f"label {MAX_PAUSE} has no effect with {COMMAND}, which pauses nothing")


def plan_of(labels: Mapping[str, str]) -> BackupPlan | None:
    """The plan of a stored service. An older release may have stored malformed labels; they give None."""
    try:
        return read_plan(labels)
    except ValueError:
        return None
