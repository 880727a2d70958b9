"""A project's backups as playbooks, programs and the web page get them. The fields are public. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from ..api.schema import ProjectBackup, ProjectBackups, UnprotectedData
from .project_backups import describe_cause, describe_proof


@dataclass(frozen=True)
class Backup:
    """One instant of a project. `cause` and `restore_test` are words for a person."""

    id: str
    time: str
    cause: str
    deployment: int  # whose services have written the data; 0 if none is recorded
    before: int  # the deployment that has waited for it, or 0
    size: int
    volumes: tuple[str, ...]
    dumps: tuple[str, ...]  # the volumes of which it has only a command's output
    restore_test: str
    test_passed: bool | None  # None until all volumes are tested, or one has failed
    is_restored: bool  # it is the last one that was restored


@dataclass(frozen=True)
class Unprotected:
    """A writable mount that no backup saves. `remedy` is "" if no label can change that."""

    stack: str
    service: str
    target: str
    source: str
    reason: str
    remedy: str


@dataclass(frozen=True)
class BackupList:
    """`backups`: the complete ones, the newest first. `problems`: a text for each volume whose backups fail."""

    backups: tuple[Backup, ...] = ()
    unprotected: tuple[Unprotected, ...] = ()
    problems: tuple[str, ...] = ()


def summarize_backup(backup: ProjectBackup) -> Backup:
    is_proven = len(backup["Proven"]) == len(backup["Volumes"])
    return Backup(
        id=backup["ID"],
        time=backup["Time"],
        cause=describe_cause(backup),
        deployment=backup["Deployment"],
        before=backup["Before"],
        size=backup["Size"],
        volumes=tuple(backup["Volumes"]),
        dumps=tuple(name for name, snapshot in backup["Volumes"].items() if snapshot["Dump"]),
        restore_test=describe_proof(backup),
        test_passed=False if backup["Refuted"] else is_proven or None,
        is_restored=backup["IsRestored"],
    )


def summarize_unprotected(mounts: Iterable[UnprotectedData]) -> tuple[Unprotected, ...]:
    return tuple(
        Unprotected(data["Stack"], data["Service"], data["Target"], data["Source"], data["Reason"], data["Remedy"])
        for data in mounts
    )


def summarize_project(found: ProjectBackups) -> BackupList:
    return BackupList(
        tuple(map(summarize_backup, found["Backups"])),
        summarize_unprotected(found["Unprotected"]),
        tuple(f"volume {volume['Name']}: {volume['Problem']}" for volume in found["Volumes"] if volume["Problem"]),
    )
