"""What the leader and the hosts tell each other about volumes.

A host gets its complete `VolumeOrders` and sends its complete `VolumeReport`, which the leader stores as
`HostVolumes`. A host leaves alone whatever its orders do not name, so a leader with an outdated store destroys nothing.
"""

from __future__ import annotations

import enum

from swarm_agent.model.base import Object
from swarm_agent.model.message import SessionMessage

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


class ForeignWriter(Object, frozen=True):
    """A container that is no task, and mounts a managed volume writable."""

    name: str
    is_copy: bool = False  # it has the program of one of the volume's tasks
    runs: bool = False
    starts_at_boot: bool = False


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
    writers: list[ForeignWriter] = []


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
    FORMER = "former"  # the data of the generation `former`, in the engine or set aside
    ANONYMOUS = "anonymous"  # what the container `copy_id` has in a kept folder (kept_folders.py)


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
