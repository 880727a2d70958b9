"""Starts a job of a volume's backups, and waits for it: a backup, a restore, a proof, or a read of the repository."""

from __future__ import annotations

import time
from dataclasses import dataclass, field, replace

from ..api import polling
from ..api.answers import Json, parse_answer
from ..api.client import Client
from ..api.errors import ApiError, ClientError, Kind
from ..api.polling import FOREVER, Tell, ignore, poll, read_patiently
from ..api.schema import Snapshot
from ..rules.remedies import advise_verb
from ..rules.words import format_age, format_stamp, parse_stamp
from .volumes import make_volume_path, read_backups

STATE = "_state"  # stands for the cluster's state in the place of a volume's name
ID = 8  # characters of a backup's id that are shown, as in restic
POLL = 0.3  # seconds
START_WITHIN = 15 * 60.0
"""Seconds that a backup or a command waits for a task to become healthy."""


@dataclass(frozen=True)
class Backup:
    """One backup. With `dump`, it is the output of a command. With `hostname`, it is only on that host's disk."""

    id: str
    time: str = ""
    size: int = 0
    dump: bool = False
    generation: int = 0
    number: int = 0
    hostname: str = ""
    cause: str = ""  # scheduled, manual or automatic; empty if it was made before release 0.8
    json: Snapshot = field(default_factory=Snapshot)

    @property
    def short_id(self) -> str:
        return self.id[:ID]

    @property
    def age(self) -> int:
        """Return the backup's age in seconds."""
        return max(int(time.time() - parse_stamp(self.time)), 0)

    def __str__(self) -> str:
        kind = "dump" if self.dump else "backup"
        return f"{kind} {self.short_id} of {format_stamp(self.time)} ({format_age(self.age)} old)"


@dataclass(frozen=True)
class Started:
    """A new job. The volumes of one task share a backup's job."""

    job: str
    volumes: tuple[str, ...] = ()
    hostname: str = ""
    snapshot: Backup | None = None
    partners: tuple[Started, ...] = ()  # the other restores of one request


@dataclass(frozen=True)
class Outcome:
    """How a job ended for one volume. A backup may have been saved despite an `error`."""

    error: str = ""
    snapshot: Backup | None = None
    expired: tuple[Backup, ...] = ()  # the newest few of those that a manual backup has deleted
    expired_count: int = 0


class JobFailed(ClientError):
    """A job has started, and has ended with an error."""


@dataclass(frozen=True)
class Jobs:
    """Runs backup jobs. `timeout` limits each wait, but not the job itself. All methods raise ClientError."""

    client: Client
    timeout: float = FOREVER
    tell: Tell = ignore

    def start(self, name: str, action: str, request: Json) -> Started:
        """Start a job as soon as the cluster has a leader, the volume has no other job, and its task runs."""
        return self.start_at(make_volume_path(name, action), request, f"the job of volume {name}")

    def start_at(self, path: str, request: Json, subject: str) -> Started:
        """Like `start`, for any call that starts a job. `subject` names that job."""
        limits: dict[str, float] = {Kind.BUSY: FOREVER, Kind.STARTING: START_WITHIN, Kind.ELECTION: polling.PATIENCE}
        kind, since = "", 0.0
        for waited in poll(self.timeout, POLL):
            try:
                return parse_answer(Started, self.client.post(path, request))
            except ApiError as error:
                if error.kind not in limits:
                    raise
                if error.kind != kind:
                    kind, since = error.kind, waited
                    self.tell(f"waiting: {error.reason}")
                if waited - since > limits[kind]:
                    raise
                obstacle = error.reason
        raise ClientError(f"{subject} has not begun after {self.timeout:g} s: {obstacle}")

    def await_outcome(self, name: str, job: str) -> Outcome:
        """Wait until a job has ended, and report each of its steps."""
        step, remedy = "", f"see {advise_verb(f'volume backups {name}')}"
        for _waited in poll(self.timeout, POLL):
            found = read_patiently(lambda: read_backups(self.client, name), f"the job may still run, {remedy}")
            for outcome in found["Outcomes"]:
                if outcome["Job"] == job:
                    return parse_answer(Outcome, outcome)
            running = found.get("Job") or {}
            if running.get("ID") != job:
                raise ClientError("the job's result is not known any more", remedy=remedy)
            if running.get("Step", step) != step:
                step = running["Step"]
                self.tell(f"{name}: {step}")
        late = f"the job of volume {name} has not ended after {self.timeout:g} s"
        raise ClientError(f"{late}; it continues in the cluster, last seen: {step or 'it has started'}")

    def run(self, name: str, action: str, request: Json) -> Started:
        """Start a job, and wait for its success. Raises JobFailed."""
        started = self.start(name, action, request)
        if error := self.await_outcome(name, started.job).error:
            raise JobFailed(error, name)
        return started

    def refresh_backups(self, name: str, node: str = "") -> None:
        """Let a host read the volume's repository. Raises JobFailed."""
        started = self.start(name, "backups/refresh", {"Node": node})
        if error := replace(self, tell=ignore).await_outcome(name, started.job).error:
            raise JobFailed(f"cannot list the backups of {name} on {started.hostname}: {error}")

    def refresh_if_idle(self, name: str) -> None:
        """Like `refresh_backups`, unless that would wait for a backup or a restore."""
        running = read_backups(self.client, name).get("Job")
        if not running or running["Action"] == "list":
            self.refresh_backups(name)

    def plan_restore(self, name: str, request: Json) -> RestorePlan:
        """Ask what a restore would do."""
        path, question = make_volume_path(name, "restore"), {**request, "DryRun": True}
        answer = polling.retry_request(
            lambda: self.client.post(path, question), lambda error: error.transient, self.client.retry_seconds
        )
        return parse_answer(RestorePlan, answer)


@dataclass(frozen=True)
class RestorePlan:
    """What a restore would do. The user's consent must name the `generation`."""

    snapshot: Backup
    hostname: str
    generation: int = 0
    warnings: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()  # the one that gets the data
    partners: tuple[RestorePlan, ...] = ()  # for the volumes that are restored together with it
    mix: str = ""  # why a service would run on data of different times
