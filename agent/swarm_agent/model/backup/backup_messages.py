"""What the leader and a host tell each other about backups."""

from __future__ import annotations

import msgspec

from swarm_agent.model.message import SessionMessage
from swarm_agent.model.transfers import Source

from .backups import BackupPlan, HostFolder, Job, JointPause, PauseGate, RepositoryCopy, Snapshot


class Access(msgspec.Struct, frozen=True):
    """A volume's repository, with the content of its secrets."""

    repository: str
    password: bytes
    keys: bytes = b""

    def __repr__(self) -> str:
        return f"Access({self.repository!r}, …)"


class Mirroring(msgspec.Struct, frozen=True, kw_only=True):
    """The other hosts of a job on a repository in the cluster. See `Job` and `BackupState`."""

    identity: str = ""
    needed: str = ""  # the id of a backup; a job that lacks it fails if a holder did not answer
    holders: list[Source] = []
    keepers: list[Source] = []


class OffsiteOrder(msgspec.Struct, frozen=True, kw_only=True):
    """A volume's off-site repository. See `Offsite`."""

    access: Access
    writers: list[str]
    check: bool = False  # make sure that no file is missing
    claimed_at: str = ""
    append_only: bool = False


class RepositoryGrant(msgspec.Struct, frozen=True, order=True):
    """Admits a node to this host's copy of one repository during one job."""

    name: str
    job: str
    node_id: str


class Part(msgspec.Struct, frozen=True, kw_only=True):
    """One volume of a job."""

    volume_id: str
    name: str
    series: str
    job: Job
    plan: BackupPlan
    access: Access
    mirroring: Mirroring | None = None
    spared: list[str] = []  # the jobs whose backups stay, and take no place of the plan's `keep`
    held: list[str] = []  # the jobs whose backups stay, because some place has no newer complete set
    offsite: OffsiteOrder | None = None
    folder: HostFolder | None = None


class JobOrder(msgspec.Struct, frozen=True, kw_only=True):
    """A job as its host gets it. Without parts, the host only keeps the job's folder."""

    id: str
    parts: list[Part] = []
    joint_pause: JointPause | None = None


class BackupOrders(SessionMessage, frozen=True, tag="backup-orders"):
    """All jobs of a host. It ends the others and deletes their folders, and the working copies of other volumes."""

    orders: list[JobOrder] = []
    grants: list[RepositoryGrant] = []
    volume_ids: list[str] = []  # of the host's volumes with backups


class PartResult(msgspec.Struct, frozen=True, kw_only=True):
    volume_id: str
    error: str = ""
    snapshot: Snapshot | None = None
    snapshots: list[Snapshot] | None = None  # None: the repository was not read
    expired: list[Snapshot] = []  # the newest of those that a backup has deleted
    expired_count: int = 0
    on_host: bool = False  # it is a folder on one of the host's own disks
    identity: str = ""  # of a repository in the cluster
    keeper: str = ""  # the node that took the second copy
    copy_error: str = ""  # why other nodes did not
    foreign_at: str = ""  # see OffsiteCopy
    is_installed: bool = False  # it is the result of putting a restored folder in place, and not of its download


class JobProgress(msgspec.Struct, frozen=True, kw_only=True):
    """A host's report on one job. It has `results` when the job has ended."""

    id: str
    step: str = ""
    results: list[PartResult] = []
    ticket: str = ""  # see JointPause
    gate: PauseGate = PauseGate.NONE


class BackupReport(SessionMessage, frozen=True, tag="backup-report"):
    jobs: list[JobProgress] = []
    repositories: dict[str, RepositoryCopy] | None = None  # by name; None: the host has not looked yet
