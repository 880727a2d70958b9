"""Managed volumes: labels, stored objects, the orders and reports of hosts, and the API's JSON.

A managed volume is a plain engine volume with one owner host, recorded in a `Volume`. The label `swarm.volumes` of a
service creates the record. From then on the record governs every task that mounts the name, whatever its labels.

The *generation* rises whenever the data gets a new home (move, restore, adoption). The owner keeps a *marker* with the
id and generation outside the data. The scheduler writes both into `Task.claims`, and the worker starts a task only if
an open marker matches each claim and the engine has the volume.

A host gets its complete `VolumeOrders` and sends its complete `VolumeReport`, which the leader stores as
`HostVolumes`. A host leaves alone whatever its orders do not name, so a leader with an outdated store destroys nothing.

Paths are below /swarm-agent/v1/:

    GET    volumes                   list[VolumeInfo]            swarmctl volume ls
    GET    volumes/NAME              VolumeInfo                  swarmctl volume inspect NAME
    POST   volumes/NAME/move         MoveRequest → VolumeInfo    swarmctl volume move NAME [NODE]
    DELETE volumes/NAME/move         VolumeInfo                  swarmctl volume move NAME --cancel
    POST   volumes/NAME/adopt        AdoptRequest → VolumeInfo   swarmctl volume adopt NAME NODE [--copy ID | --empty]
    DELETE volumes/NAME              deletes the data            swarmctl volume rm NAME
    DELETE volumes/NAME?keep_data=1  ends the management         swarmctl volume release NAME
    GET    volume-warnings[?node=N]  list[DataWarning]; with a node, what a drain of it would leave behind

Writes return at once. A move has ended when `LastMove.ID` is its id, and a removal when GET answers 404.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Mapping
from typing import ClassVar

from . import levels
from .base import Object, always
from .message import SessionMessage
from .objects import Stored, Task
from .specs import Mount, ServiceSpec, TaskSpec
from .times import SECOND

LABEL = "swarm.volumes"
"""On a service: MANAGED, SHARED or LOCAL. On the cluster: MANAGED gives the label to new services that `suits_default`.
On a node: ABANDON consents to its removal although it owns volumes."""

MANAGED = "managed"
SHARED = "shared"  # managed, and several replicas may write to one volume
LOCAL = "local"  # no default applies
ABANDON = "abandon"

KEEP_OLD = "swarm.volumes.keep_old"
"""On the cluster: how long the source of a move keeps its copy."""
KEEP_OLD_DEFAULT = 7 * 24 * 3600 * SECOND

NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}")
"""The engine's rule for the names of volumes. Case matters."""

MAX_REPORTED = 2000
"""Entries in each list of a report. A host with more lists those with a marker or a survey first."""


# --- which volumes a task uses ---------------------------------------------------------------------------------------

_SLOT = re.compile(r"\{\{\s*\.Task\.Slot\s*\}\}")
_SERVICE = re.compile(r"\{\{\s*\.Service\.Name\s*\}\}")


def is_managed(labels: Mapping[str, str]) -> bool:
    """Whether a service with these labels asks for managed volumes."""
    return labels.get(LABEL) in (MANAGED, SHARED)


def local_mounts(spec: TaskSpec) -> list[Mount]:
    """The mounts of named volumes on the host's own disk. A driver or driver options (NFS) put the data elsewhere."""
    container = spec.container_spec
    return [it for it in container.mounts if _is_local(it)] if container is not None and container.mounts else []


def _is_local(mount: Mount) -> bool:
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    plain = driver is None or (driver.name in ("", "local") and not driver.options)
    return mount.type == "volume" and bool(mount.source) and plain


def is_per_slot(mount: Mount) -> bool:
    return _SLOT.search(mount.source) is not None


def name_of(mount: Mount, service: str, slot: int) -> str:
    """The volume's name in one slot; "" if it depends on more than the service's name and the slot."""
    name = _SERVICE.sub(lambda _: service, mount.source)
    name = _SLOT.sub(str(slot), name) if slot else name
    return name if NAME.fullmatch(name) else ""


def mounts_of(task: Task) -> dict[str, Mount]:
    """The task's volumes that can be managed, by name. Of two mounts of one volume, a writable one counts."""
    if task.spec.container_spec is None or not task.spec.container_spec.mounts:
        return {}
    mounts = sorted(local_mounts(task.spec), key=lambda mount: not mount.read_only)
    return {name: mount for mount in mounts if (name := name_of(mount, task.service_name, task.slot))}


def suits_default(spec: ServiceSpec) -> bool:
    """Whether a default makes the service's volumes managed: it has one replica, or a volume for each slot."""
    mounts, mode = local_mounts(spec.task_template), spec.mode.replicated
    if mode is None or not mounts or not all(name_of(mount, spec.name, 1) for mount in mounts):
        return False
    return mode.replicas in (None, 0, 1) or all(map(is_per_slot, mounts))


# --- what a host reports ---------------------------------------------------------------------------------------------


class MarkerState(enum.StrEnum):
    OPEN = "open"  # tasks may start
    SEALED = "sealed"  # no container uses the volume, and none may start
    RETIRED = "retired"  # the data was set aside; the marker stays, so that this generation never opens again


class Marker(Object, frozen=True):
    """A host's durable note about one volume. It survives `docker swarm leave`."""

    id: str
    generation: int
    state: MarkerState
    sealed_by: str = ""  # the move's id


class Found(Object, frozen=True):
    """A name that has an engine volume or a marker on the host. Anonymous volumes are not reported."""

    name: str
    exists: bool = True  # False: only the marker is left. Also False if the engine's volume is not the marked one.
    replaced: bool = False  # the engine has a volume of this name, but not the marked one
    external: bool = False  # it has a driver or options
    marker: Marker | None = None
    size: int = -1  # bytes on disk; -1: not measured. Only volumes with a marker or a survey are measured.
    changed_at: str = ""  # the newest modification of a file (RFC 3339)
    containers: list[str] = []  # running containers that mount it and are no tasks; needed only during a move
    error: str = ""  # why the host cannot carry out its order; it keeps trying
    stamp: int = 0  # a count that rises over time within one generation (volumes/stamps.py)
    doubt: str = ""  # why the folder may not hold the latest data, although its marker fits
    beside: list[str] = []  # folders of running tasks, inside or around its own, that are anonymous volumes


class SetAside(Object, frozen=True):
    """Data that the host took out of the engine and keeps in a folder."""

    id: str
    name: str
    volume_id: str = ""  # from its marker, if it had one
    generation: int = 0
    path: str = ""
    size: int = -1
    changed_at: str = ""
    move_id: str = ""  # of the failed move that has left it on its target; it may be incomplete


class MovePhase(enum.StrEnum):
    """The steps of a move. The commit follows the last one."""

    PREPARE = "prepare"  # the source measures the volume and checks that it can send it
    COPY = "copy"  # the target fetches the images, checks its free space and copies, while the tasks run
    STOP = "stop"  # the tasks stop; the source seals the volume as soon as no container uses it
    FINISH = "finish"  # the target copies the rest exactly and syncs its disk


class MoveProgress(Object, frozen=True):
    """A host's part in the move of one volume. `done` is the last phase that it knows to be complete. The leader
    believes PREPARE and STOP only from the source, and FINISH only from the target. A host that restarts may report
    less and repeat the work."""

    name: str
    move_id: str
    done: MovePhase | None = None
    size: int = 0  # the volume's, from the source
    copied: int = 0  # bytes so far, from either side
    error: str = ""  # the leader aborts the move
    stop_ms: int = 0  # how long FINISH should take, from the target, once it has a first copy


class VolumeReport(SessionMessage, frozen=True, tag="volume-report"):
    """A host's complete state. It sends one after the first orders of each session, and then on each change. The leader
    writes each change to raft, so progress changes at most once a second, and sizes far less often."""

    volumes: list[Found] = []
    set_aside: list[SetAside] = []
    moves: list[MoveProgress] = []
    surveyed: list[str] = []  # ids of the ordered surveys that `volumes` answers


# --- what a host is told ---------------------------------------------------------------------------------------------


class DataOrigin(enum.StrEnum):
    """Where the owner gets the data of a generation that is higher than its marker's."""

    NONE = ""  # it had them before, so it must never create them
    CREATE = "create"  # the engine's volume, which is created if there is none
    ADOPT = "adopt"  # the engine's volume, which must exist
    EMPTY = "empty"  # a new volume; an existing one is set aside
    COPY = "copy"  # the staging folder or set-aside copy `copy_id`; an existing volume is set aside
    RESTORE = "restore"  # like COPY, but `copy_id` is the folder of a restore job (backups.py)
    FORMER = "former"  # the data of the generation `former`, in the engine or set aside; from level 4 on
    ANONYMOUS = "anonymous"  # what the container `copy_id` has in a kept folder (kept_folders.py); from level 4 on


class Own(Object, frozen=True):
    """Hold the volume with an open marker of this id and generation.

    `origin` applies only if the host has no marker for the name, one of another id, or one of a lower generation. A
    sealed marker opens only if `reopen` is the move that sealed it.
    """

    name: str
    id: str
    generation: int
    origin: DataOrigin = DataOrigin.NONE
    copy_id: str = ""
    reopen: str = ""
    labels: dict[str, str] = {}  # for an engine volume that the host creates
    stamp: int = 0  # the highest that the host has reported
    former: int = 0


class NeededImage(Object, frozen=True):
    """An image as a service's spec names it, with the service's X-Registry-Auth."""

    image: str
    registry_auth: str = ""


class Transfer(Object, frozen=True):
    """One side of a move. Each side talks only to the peer that its order names.

    The target copies into the staging folder `copy_id`. It sets a move's folder aside when neither a `Transfer` nor
    an `Own` names it.
    """

    name: str
    id: str
    generation: int  # the source's
    move_id: str
    copy_id: str
    phase: MovePhase
    peer_id: str
    peer_hostname: str
    peer_address: str
    size: int = 0  # as the source measured it; known from COPY on
    images: list[NeededImage] = []  # what the target fetches before it copies, so that no pull prolongs the downtime


class Disposal(enum.StrEnum):
    RETIRE = "retire"  # set the data aside and mark it retired, if the marker's generation is below this one
    DELETE = "delete"  # remove the marker, and the engine's volume if it is the marked one and not retired
    FORGET = "forget"  # remove only the marker


class Dispose(Object, frozen=True):
    """Give up a volume. This applies only to a marker of this id and of at most this generation. Data that a running
    container uses stays until the container has stopped."""

    name: str
    id: str
    generation: int
    how: Disposal


class Survey(Object, frozen=True):
    """Ask the engine for this name now, measure the volume if there is one, and report the survey's id."""

    id: str
    name: str


class VolumeOrders(SessionMessage, frozen=True, tag="volume-orders"):
    """A host's complete wanted state. The source of a move has both an `Own` and a `Transfer`."""

    own: list[Own] = []
    send: list[Transfer] = []
    receive: list[Transfer] = []  # from COPY on
    dispose: list[Dispose] = []
    discard: list[str] = []  # ids of set-aside copies to delete
    surveys: list[Survey] = []

    @property
    def needs(self) -> int:
        return levels.V0_5


# --- stored objects --------------------------------------------------------------------------------------------------


class VolumeState(enum.StrEnum):
    SEARCHING = "searching"  # the hosts look for a volume of this name
    AMBIGUOUS = "ambiguous"  # a user must choose among several copies
    EXTERNAL = "external"  # the hosts define it with a driver or options, so the cluster leaves it alone
    ARRIVING = "arriving"  # the owner has not yet confirmed this generation
    READY = "ready"
    REMOVING = "removing"
    RELEASING = "releasing"


class VolumeMove(Object, frozen=True):
    """A move. Volumes that must stay together have the same id and phase, and are committed in one transaction."""

    id: str
    source: str  # node ids
    target: str
    phase: MovePhase
    started_at: str
    phase_at: str
    drain: bool = False  # a drain started it
    index: int = 0  # of the log at its start; tells the moves of this drain from those of an earlier one
    size: int = 0
    ended_at: str = ""
    error: str = ""  # why it was aborted
    stop_ms: int = 0  # how long FINISH should take; known from STOP on


class OldCopy(Object, frozen=True):
    """The copy that a move left on its source. Of the others, only those of failed moves are deleted."""

    node_id: str
    generation: int
    keep_until: str
    expired: bool = False  # its time is over, and the owner has the current data


class Fallback(Object, frozen=True):
    """The data that a volume had before the arriving generation. No task has written since."""

    node_id: str
    generation: int
    emptied: int = 0
    descends_from: int = 0
    old_copies: list[OldCopy] = []


class FailedArrival(Object, frozen=True):
    """A generation that its host could not install in time. The volume went back to its former data, if it had any."""

    generation: int
    reason: str


class Volume(Stored, frozen=True):
    """The record of a managed volume. Indexes: "volume" (the exact name), "node_id" (owner and target), "state"."""

    KIND: ClassVar[str] = "volume"

    name: str = ""
    state: VolumeState = VolumeState.SEARCHING
    node_id: str = ""  # the owner; it stays when the node is removed
    hostname: str = ""  # the owner's, for messages after its removal
    generation: int = 0
    origin: DataOrigin = DataOrigin.NONE  # while ARRIVING
    emptied: int = 0  # the last generation that began without data; its backups are a new series
    copy_id: str = ""
    labels: dict[str, str] = {}  # of the engine's volume
    survey: str = ""  # while SEARCHING or AMBIGUOUS
    move: VolumeMove | None = None
    last_move: VolumeMove | None = None
    reopen: str = ""  # the last move that was aborted after the source was told to seal
    old_copies: list[OldCopy] = []
    hold: str = ""  # why no task may start, if the state and the move do not say it
    stamp: int = 0  # the highest that the owner has reported for this generation
    descends_from: int = 0  # an earlier generation of which this one has all data, because only moves lie between
    arriving_since: str = ""
    fallback: Fallback | None = None  # while ARRIVING
    failed_arrival: FailedArrival | None = None  # the last one
    stranded: str = ""  # why the volume cannot leave its drained owner

    @property
    def is_sealing(self) -> bool:
        """Whether a move has reached the phases in which no task may run."""
        return self.move is not None and self.move.phase in (MovePhase.STOP, MovePhase.FINISH)

    @property
    def is_usable(self) -> bool:
        """Whether tasks may start on the owner."""
        return self.state is VolumeState.READY and not self.is_sealing and not self.hold


class HostVolumes(Stored, frozen=True):
    """A node's last report. The id is the node's. Index: "volume" (each name in the report)."""

    KIND: ClassVar[str] = "host volumes"

    report: VolumeReport = always(VolumeReport)

    @property
    def names(self) -> tuple[str, ...]:
        names = [it.name for it in self.report.volumes] + [it.name for it in self.report.set_aside]
        return tuple(dict.fromkeys(names))


# --- the API ---------------------------------------------------------------------------------------------------------


class CopyInfo(Object, frozen=True):
    """Data of a volume's name on some host, other than the owner's current data."""

    node_id: str = always(str)
    hostname: str = always(str)
    id: str = ""  # of a set-aside copy; "": an engine volume
    path: str = ""
    size: int = always(lambda: -1)
    changed_at: str = ""
    keep_until: str = ""  # "": the cluster never deletes it
    incomplete: bool = False  # a failed move has left it


class MoveInfo(Object, frozen=True):
    """`source` and `target` are hostnames. A move that ended without an `error` succeeded."""

    id: str = always(str)
    source: str = always(str)
    target: str = always(str)
    phase: str = always(str)
    copied: int = always(int)
    size: int = always(int)
    drain: bool = False
    started_at: str = ""
    ended_at: str = ""
    error: str = ""
    expected_stop: float = 0.0  # seconds for the last copy, without the tasks' restart; known after the first copy


class VolumeInfo(Object, frozen=True):
    """`state` is a `VolumeState`, "moving", "unavailable" (the owner is down or was removed) or "missing" (its data has
    vanished). `problem` is for display, and is set only if a user should act."""

    id: str = always(str)
    name: str = always(str)
    state: str = always(str)
    problem: str = ""
    node_id: str = always(str)
    hostname: str = always(str)
    generation: int = always(int)
    size: int = always(lambda: -1)
    changed_at: str = ""
    services: list[str] = always(list)  # names
    move: MoveInfo | None = None
    last_move: MoveInfo | None = None
    copies: list[CopyInfo] = always(list)
    created_at: str = ""
    failed_arrival: FailedArrival | None = None
    last_backup: str = ""  # the time of its data; only in answers to GET, like the next field
    backup_problem: str = ""  # why backups have failed or are overdue
    backup_warning: str = ""  # why the last backup may not bring the data back


class MoveRequest(Object, frozen=True):
    node: str = ""  # id or hostname; "": the leader chooses. A move to the owner changes nothing.


class AdoptRequest(Object, frozen=True):
    """Make a node's data the volume's current data: its engine volume, a set-aside `copy`, or with `empty` none.
    `force` is the consent that is needed if the volume has other data, which is then set aside."""

    node: str = ""
    copy: str = ""
    empty: bool = False
    force: bool = False
    generation: int | None = None  # the consent holds only for this one; 0 means no data


class Unpacked(Object, frozen=True):
    """An archive that has become a `copy` on a host. `uid` owns its top folder, and `former_uid` the volume's."""

    copy: str = always(str)
    size: int = always(int)
    uid: int = always(int)
    former_uid: int = always(int)


class DataWarning(Object, frozen=True):
    """A task would leave data that is in no managed volume on a node, or has `left` it there."""

    service_id: str = always(str)
    service: str = always(str)
    volume: str = always(str)
    node_id: str = always(str)
    hostname: str = always(str)
    left: bool = always(bool)
    text: str = always(str)
    folder: str = ""  # an anonymous volume beside the managed `volume`


def duration_text(seconds: float) -> str:
    """An expected duration for display."""
    if seconds < 1:
        return "less than a second"
    return f"about {seconds:.0f} s" if seconds < 120 else f"about {seconds / 60:.0f} minutes"
