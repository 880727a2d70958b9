"""What the leader and a host tell each other about backups."""

from __future__ import annotations

import msgspec

from . import levels
from .backups import BackupPlan, Job, Snapshot
from .message import SessionMessage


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
