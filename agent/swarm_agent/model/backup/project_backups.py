"""The JSON of the backups of a whole project. Paths are below /swarm-agent/v1/:

GET  stacks/NAME/backups           ProjectBackups
POST stacks/NAME/backups           ProjectBackupRequest → Started
POST stacks/NAME/backups/restore   ProjectRestoreRequest → list[Started]; it only checks, because a release restores
GET  unprotected-data              list[UnprotectedData]
"""

from __future__ import annotations

from swarm_agent.model.base import Object, always

from .backups import BackupCause, Snapshot


class ProjectBackup(Object, frozen=True):
    """One instant of a project. Its id is that of the job."""

    id: str = always(str)
    time: str = always(str)
    cause: BackupCause = always(lambda: BackupCause.UNKNOWN)
    deployment: int = always(int)
    before: int = always(int)
    size: int = always(int)
    volumes: dict[str, Snapshot] = always(dict)
    removed: int = always(int)  # how many of its volumes no longer exist
    proven: dict[str, str] = always(dict)  # what the restore test of each volume has shown
    refuted: dict[str, str] = always(dict)  # why it has failed
    is_restored: bool = always(bool)  # it is the last one that was restored


class ProjectVolume(Object, frozen=True):
    """A volume or a `HostFolder` with a repository."""

    name: str = always(str)
    hostname: str = always(str)
    generation: int = always(int)
    source: str = always(str)  # what its services mount
    is_folder: bool = always(bool)
    is_dump: bool = always(bool)
    is_covered: bool = always(bool)  # the project's next backup saves it
    is_unread: bool = always(bool)  # its repository may have other backups than the cluster knows
    schedule: str = always(str)
    last_time: str = always(str)
    problem: str = always(str)
    step: str = always(str)  # of a running backup


class UnprotectedData(Object, frozen=True):
    """A writable mount that no backup saves. `remedy` is "" if no label can change that."""

    stack: str = always(str)
    service: str = always(str)
    target: str = always(str)
    source: str = always(str)
    reason: str = always(str)
    remedy: str = always(str)


class ProjectBackups(Object, frozen=True):
    """`backups`: the complete ones, the newest first."""

    stack: str = always(str)
    backups: list[ProjectBackup] = always(list)
    volumes: list[ProjectVolume] = always(list)
    unprotected: list[UnprotectedData] = always(list)


class ProjectBackupRequest(Object, frozen=True):
    only_prepares: bool = False  # the hosts copy what has changed, and make no backup


class ProjectRestoreRequest(Object, frozen=True):
    backup: str = ""  # its whole id
