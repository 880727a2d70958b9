"""The API's requests and answers about managed volumes.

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

from swarm_agent.model.base import Object, always

from .volume_messages import ForeignWriter
from .volumes import FailedArrival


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


class ProofInfo(Object, frozen=True):
    """`state` and `problem` are those of `ProofHealth`. The other fields describe the last success, if there is one."""

    state: str = always(str)
    problem: str = ""
    proven_at: str = ""
    backup: str = ""  # its id
    verdict: str = ""
    restore_seconds: float = 0.0


class OffsiteInfo(Object, frozen=True):
    """`state` and `problem` are those of `OffsiteHealth`."""

    state: str = always(str)
    problem: str = ""
    last_backup: str = ""  # the time of the newest data that survives the loss of all hosts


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
    last_backup: str = ""  # the time of its data; only in answers to GET, like the next four fields
    backup_problem: str = ""  # why backups have failed or are overdue
    backup_warning: str = ""  # why the last backup may not bring the data back
    backup_passwords: list[str] = []  # the names of the secrets that its backups may need
    backup_keys: str = ""  # the name of the secret that logs in to the repository of those backups
    backup_method: str = ""  # files or dump, while a service or the default asks for backups
    move_warning: str = ""  # which backups a move would leave behind; also in the answer to a move
    proof: ProofInfo | None = None  # None without a backup
    offsite: OffsiteInfo | None = None  # None if the off-site copy does not cover it
    stack: str = ""  # that created it
    data_generation: int = 0  # the generation in which its data began; a restore or an import raises it, a move not
    writers: dict[str, list[ForeignWriter]] = {}  # by hostname: the owner's, or a former owner's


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
    allow_mix: bool = False  # tasks may start although the volumes that are saved with it have data of another time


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
    backups: bool = False  # it is about the backups of the managed `volume`, in a folder on the node's disk


def duration_text(seconds: float) -> str:
    """An expected duration for display."""
    if seconds < 1:
        return "less than a second"
    return f"about {seconds:.0f} s" if seconds < 120 else f"about {seconds / 60:.0f} minutes"
