"""The JSON of the endpoints for backups. Paths are below /swarm-agent/v1/:

    GET    volumes/NAME/backups           Backups; the list is as the last job found it
    POST   volumes/NAME/backups           BackupRequest → Started         swarmctl volume backup
    DELETE volumes/NAME/backups           ends the running job            swarmctl volume backup --cancel
    POST   volumes/NAME/backups/refresh   RefreshRequest → Started        swarmctl volume backups
    POST   volumes/NAME/restore           VolumeRestoreRequest → Started  swarmctl volume restore
    GET    recovery/NODE?node=TARGET      list[Recovery]                  swarmctl volume recover
    GET    handover/NODE                  list[str]                       swarmctl volume handover
    POST   state-backups                  StatePlanRequest                swarmctl state set, off

A client polls the first path until `Outcomes` has its job. In the first four, NAME may be `_state`.
If the volume's data is lost, a refresh asks every place that could have a backup. Send one before you rely on a plan.
"""

from __future__ import annotations

import enum

from swarm_agent.model.base import Object, always

from .backups import FormerKeep, Job, JobOutcome, RepositoryCopy, Snapshot

BUSY = "busy"
"""The kind of the refusal while a volume has another job. Clients may wait and try again."""

STARTING = "starting"
"""The kind of the refusal while the task for a backup command is starting. Clients may wait and try again."""

INTERRUPTED = "the backup was interrupted"
"""Begins the error of a backup on several hosts that another try may complete."""

START_WITHIN = 15 * 60.0
"""Seconds that a backup or a command waits for a task to become healthy."""


class BackupHealth(Object, frozen=True):
    """Whether a volume's backups work. `state`: none (no labels), waiting (for the first one), ok, failed, overdue."""

    state: str = always(lambda: "none")
    running: bool = always(bool)
    failed: bool = always(bool)
    overdue: bool = always(bool)
    last: Snapshot | None = None
    last_time: str = ""  # of the newest backup; after a restore, `last` can be an older one
    schedule: str = ""
    next_at: str = ""
    problem: str = ""  # one sentence if it has failed or is overdue
    warning: str = ""  # one sentence if the last backup depends on one host, or lacks a folder


class StartState(enum.StrEnum):
    STARTING = "starting"
    BLOCKED = "blocked"  # until a user acts, as on another volume of the task
    FAILED = "failed"  # again and again, or without a restart


class TaskWait(Object, frozen=True):
    """A slot on the volume that lacks a running task. `since`: when its newest task was created."""

    service_id: str = always(str)
    outlook: StartState = always(lambda: StartState.STARTING)
    reason: str = always(str)
    since: str = ""


class Backups(Object, frozen=True):
    volume: str = always(str)
    repository: str = always(str)
    series: str = always(str)
    generation: int = always(int)
    health: BackupHealth = always(BackupHealth)
    job: Job | None = None
    outcomes: list[JobOutcome] = always(list)
    snapshots: list[Snapshot] = always(list)
    elsewhere: list[Snapshot] = []  # what a search has found besides
    notes: dict[str, str] = {}  # by a backup's id, for display
    newest: str = ""  # the id of the newest backup of the present data
    listed_at: str = ""
    copies: list[RepositoryCopy] = []
    waits: list[TaskWait] = always(list)
    partners: list[str] = []  # the volumes that are saved together with it
    mix: str = ""  # why a task that starts now would find data of different times in them
    skipped: list[str] = []  # a warning if there is a later backup than `newest`
    expiring: dict[str, list[Snapshot]] = {}  # with the query expiring=1: what `expire_now` would delete, by volume
    keep: dict[str, int] = {}
    former_keep: FormerKeep | None = None


class StatePlanRequest(Object, frozen=True):
    labels: dict[str, str] = {}  # as those of a service; none turn state backups off


class BackupRequest(Object, frozen=True):
    init: bool = False  # create the repository again although it has held backups
    expire_now: bool = False  # see Job.expire_now
    hold: str = ""  # see Job.hold


class RefreshRequest(Object, frozen=True):
    node: str = ""  # the host that reads the repository; the default is the owner, or any other if it is lost


class VolumeRestoreRequest(Object, frozen=True):
    snapshot: str = ""  # an id or its beginning; the default is the newest backup
    to: str = ""  # the name of a new volume
    node: str = ""  # where the data goes; the default is the owner
    replace_generation: int | None = None  # consent to replace the volume's data, which has this generation
    dry_run: bool = False
    together: bool = False  # also restore the volumes that were saved with it
    partner_generations: dict[str, int] = {}  # the consent for each of those, by name
    allow_mix: bool = False  # tasks may start although those have data of another time


class Started(Object, frozen=True):
    """A new job. After a dry run, `job` is empty."""

    job: str = always(str)
    volumes: list[str] = always(list)
    hostname: str = always(str)
    snapshot: Snapshot | None = None
    generation: int = 0
    warnings: list[str] = []
    partners: list[Started] = []  # the other restores of a request with `together`
    mix: str = ""  # after a dry run: why the restore would be refused without `together` or `allow_mix`


class Recovery(Object, frozen=True):
    """What a recovery would do with one volume of a lost host. `problem` says why it cannot be restored."""

    volume: str = always(str)
    generation: int = always(int)
    node_id: str = always(str)
    hostname: str = always(str)
    configured: bool = always(bool)  # it has a repository
    snapshot: Snapshot | None = None
    problem: str = ""
    place: str = ""  # where the backup is
    lack: str = ""  # why no backup can become its files
    intact: bool = False  # the node has the data itself, so adopt it; `problem` stops the clients of earlier releases
    warnings: list[str] = []
    partners: list[str] = []  # the volumes that are saved together with it
    lost_mates: list[str] = []  # the other lost volumes of its project; refresh their lists too
    mix: str = ""  # why they cannot get data of one instant; a `problem` too. The query allow_mix=1 accepts that.
    note: str = ""  # why `snapshot` is not its newest backup
    missing_images: list[str] = []  # one sentence each; the data can come back, but its service cannot start
