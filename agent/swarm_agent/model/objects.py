"""Stored objects: Cluster, Node, Service, Task, Network, Secret, Config (API: the same names under /swarm, /nodes, …).

`version.index` is the raft log index of the object's last write. Clients never see fields named "_…" (base.public).
"""

from __future__ import annotations

import enum
from typing import ClassVar

import msgspec

from swarm_client.rules.reasons import find_wait

from .base import Object, always
from .report.encryption_stages import EncryptionStage, HostEncryption
from .report.host_use import HostUse
from .report.quorum import QuorumRecovery
from .specs import (
    ConfigSpec,
    Driver,
    EndpointSpec,
    GenericResource,
    IPAMOptions,
    NetworkSpec,
    NodeSpec,
    Platform,
    PortConfig,
    Resources,
    SecretSpec,
    ServiceSpec,
    SwarmSpec,
    TaskSpec,
)
from .states import TaskState

ZERO_TIME = "0001-01-01T00:00:00Z"


class Version(Object, frozen=True):
    index: int = 0


class Stored(Object, frozen=True):
    """The fields common to all stored objects. Times are RFC 3339 with nanoseconds, UTC."""

    KIND: ClassVar[str] = ""

    id: str = ""
    version: Version = always(Version)
    created_at: str = always(lambda: ZERO_TIME)
    updated_at: str = always(lambda: ZERO_TIME)


class Declared(Stored, frozen=True):
    """A stored object with a spec that clients write and other fields that managers write."""

    # Log index of the last write that changed the spec; the store sets it. 0: unknown.
    spec_index: int = msgspec.field(default=0, name="_SpecIndex")

    def version_read(self, index: int) -> Version:
        """The version to use for an update by a client that read this object at `index`: the current one, unless the
        spec has changed since. So a manager's write in between does not make the client's update fail."""
        return self.version if 0 < self.spec_index <= index <= self.version.index else Version(index=index)


class NetworkDriverState(Object, frozen=True):
    name: str = ""
    options: dict[str, str] = {}


OVERLAY = "overlay"  # the driver of networks that span hosts


class Network(Stored, frozen=True):
    """A cluster network (API: swarm.Network). Its VNI is in the driver state's vxlanid_list option, as in Swarm."""

    KIND: ClassVar[str] = "network"

    spec: NetworkSpec = always(NetworkSpec)
    driver_state: NetworkDriverState = always(NetworkDriverState)
    ipam_options: IPAMOptions | None = None

    @property
    def is_overlay(self) -> bool:
        """Whether the network spans hosts. Others (host, bridge, macvlan) are local to each engine, found by name."""
        driver = self.spec.driver_configuration
        return ((driver.name if driver else "") or self.driver_state.name) in ("", OVERLAY)


class NetworkAttachment(Object, frozen=True):
    """A task's attachment to a network. `addresses` are CIDR, "10.0.1.3/24"."""

    network: Network = always(Network)
    addresses: list[str] = []


class EndpointVirtualIP(Object, frozen=True):
    network_id: str = ""
    addr: str = ""


class Endpoint(Object, frozen=True):
    """A service's allocated ports and addresses."""

    spec: EndpointSpec = always(EndpointSpec)
    ports: list[PortConfig] = []
    virtual_ips: list[EndpointVirtualIP] = []


class UpdateStatus(Object, frozen=True):
    """State: updating, paused, completed, rollback_started, rollback_paused, rollback_completed."""

    state: str = ""
    started_at: str | None = None
    completed_at: str | None = None
    message: str = ""
    # Whether the message ends with what the update waits for, and the failed wait that has ended it.
    waiting: bool = False
    obstacle: str = ""


class CheckState(enum.StrEnum):
    CHECKING = "checking"
    PASSED = "passed"
    FAILED = "failed"


class AnswerCheck(Object, frozen=True):
    """How a routed service's new version has answered (orchestrator/answer_checks.py). Swarm has no such field."""

    state: CheckState = always(lambda: CheckState.CHECKING)
    evidence: str = always(str)
    started_at: str = always(str)
    at_once: bool = False  # all replicas switch together
    rechecks: bool = False  # it has failed without a version to return to, and passes when the tasks answer
    excused: bool = False  # it fails, but the old version failed too, so clients need only warn
    never_worked: bool = False  # the old version had failed its own check, so its failures excuse nothing
    doubtful: bool = False  # a pass deserves a warning; or, with `rechecks`, a backend may still be starting


class JobStatus(Object, frozen=True):
    job_iteration: Version = always(Version)
    last_execution: str = ""


class FormerRoutes(Object, frozen=True):
    """The route labels of the outdated tasks with this spec version."""

    spec_version: Version | None = None
    labels: dict[str, str] = {}


class Service(Declared, frozen=True):
    KIND: ClassVar[str] = "service"

    spec: ServiceSpec = always(ServiceSpec)
    previous_spec: ServiceSpec | None = None
    endpoint: Endpoint = always(Endpoint)
    update_status: UpdateStatus | None = None
    job_status: JobStatus | None = None
    answer_check: AnswerCheck | None = None
    # Changes only when the spec changes. Each task records the version that it was created from.
    # (A default value, not a factory, because only plain defaults are omitted from the API's JSON.)
    spec_version: Version = msgspec.field(default=Version(), name="_SpecVersion")
    previous_spec_version: Version | None = msgspec.field(default=None, name="_PreviousSpecVersion")
    # X-Registry-Auth as the client sent it, passed on to the nodes that pull.
    registry_auth: str = msgspec.field(default="", name="_RegistryAuth")
    # For a scheduled job (extensions.CRON): the time the schedule is processed up to, and the iteration that may run.
    scheduled_to: str = msgspec.field(default="", name="_ScheduledTo")
    released: int = msgspec.field(default=-1, name="_Released")
    # When a user requested a rebalance (RFC 3339); empty once it is done.
    rebalance: str = msgspec.field(default="", name="_Rebalance")
    # The routes of outdated tasks (routing/versions.py), and the ids of the services of its stack that
    # had some of its routes when it claimed them.
    former_routes: list[FormerRoutes] = msgspec.field(default_factory=list, name="_FormerRoutes")
    takes_routes_from: list[str] = msgspec.field(default_factory=list, name="_TakesRoutesFrom")
    # The last `force_update` that `swarm restart` has set. Its tasks keep their containers.
    restart: int = msgspec.field(default=0, name="_Restart")
    # Until its first update: the node on which its first tasks get the files of Compose's containers.
    first_node: str = msgspec.field(default="", name="_FirstNode")


class ServiceStatus(Object, frozen=True):
    """The task counts that a list of services has on request. They are not stored."""

    running_tasks: int
    desired_tasks: int
    completed_tasks: int


class ContainerStatus(Object, frozen=True):
    container_id: str = always(str)
    pid: int = always(int)
    exit_code: int = always(int)


class PortStatus(Object, frozen=True):
    ports: list[PortConfig] = []


class ObservedEnd(Object, frozen=True):
    """What a host saw when a task's container ended (worker/ending.py). Swarm has no such field."""

    cause: str = ""  # one of ends.OF_HOSTS; empty if the managers had asked for the stop
    killed: bool = False  # it got SIGKILL when its grace period was over
    undrained: bool = False  # it got the stop signal while connections were still busy
    lost_process: bool = False  # the kernel had killed one of its other processes for memory


class StartRecord(Object, frozen=True):
    """How long a task took to open its routed ports, and where else it listened until then (worker/listeners.py)."""

    seconds: int = 0
    addresses: list[str] = []


class TaskStatus(Object, frozen=True):
    """A task's observed status. `err` is the text that `docker service ps` shows."""

    timestamp: str = ""
    state: TaskState = always(lambda: TaskState.NEW)
    message: str = ""
    err: str = ""
    container_status: ContainerStatus | None = None
    port_status: PortStatus = always(PortStatus)
    written: list[str] = []  # some files that the task has written to its content (project_folders.py)
    own_data: list[str] = []  # some paths of data outside its mounts, as of the last look (worker/own_files.py)
    end: ObservedEnd | None = None
    start: StartRecord | None = None  # only of a task with `usual_start`
    wait: str = ""  # one of reasons.WAITS

    def waits(self, reason: str) -> bool:
        return find_wait(self.state, self.wait, self.message, self.err) == reason


class VolumeClaim(Object, frozen=True):
    """The data that a task must find on its node (volumes.py)."""

    name: str
    id: str
    generation: int
    stamp: int = 0


class Task(Stored, frozen=True):
    """One run of a service's template in one slot. A task never moves and never restarts: a new task replaces it."""

    KIND: ClassVar[str] = "task"

    labels: dict[str, str] = always(dict)
    spec: TaskSpec = always(TaskSpec)
    service_id: str = ""
    slot: int = 0
    node_id: str = ""
    status: TaskStatus = always(TaskStatus)
    desired_state: TaskState = always(lambda: TaskState.NEW)
    networks_attachments: list[NetworkAttachment] = []
    generic_resources: list[GenericResource] = []
    job_iteration: Version | None = None
    volumes: None = always(lambda: None)  # cluster volumes are not supported; engines 23+ emit this field
    standby: bool = False  # routers give it no visitors (manager/orchestrator/standby.py)
    # Internal: the service as it was when the task was created.
    spec_version: Version | None = msgspec.field(default=None, name="_SpecVersion")
    service_name: str = msgspec.field(default="", name="_ServiceName")
    service_labels: dict[str, str] = msgspec.field(default_factory=dict, name="_ServiceLabels")
    endpoint: Endpoint | None = msgspec.field(default=None, name="_Endpoint")
    registry_auth: str = msgspec.field(default="", name="_RegistryAuth")
    # The restart delay's end (RFC 3339): the task may not run before it. Stored, so that the next leader knows it.
    restart_after: str = msgspec.field(default="", name="_RestartAfter")
    # Why the task was created (tasks.Cause); for display and counting.
    cause: str = msgspec.field(default="", name="_Cause")
    # UpdateStatus.started_at of the update that created this task; empty if no update created it.
    update: str = msgspec.field(default="", name="_Update")
    # For a plain container's attachment: the IPv4 address that the user requested.
    wanted_address: str = msgspec.field(default="", name="_WantedAddress")
    # The cluster's default log driver when the task was created, used when the spec names none.
    log_driver: Driver | None = msgspec.field(default=None, name="_LogDriver")
    # The slot's restarts up to this task, as (time in ns, count); see orchestrator/attempts.py. None: not counted.
    attempts: list[tuple[int, int]] | None = msgspec.field(default=None, name="_Attempts")
    # The jobs that the service depends on have completed for this task's spec; see orchestrator/dependencies.py.
    cleared: bool = msgspec.field(default=False, name="_Cleared")
    # The managed volumes that the task mounts, as of its assignment.
    claims: list[VolumeClaim] = msgspec.field(default_factory=list, name="_Claims")
    # It is a routed task of an update that has not completed. It fails unless it opens its routed ports in time.
    must_listen: bool = msgspec.field(default=False, name="_OnTrial")
    # For a routed task of a Compose service: the last start that opened the routed ports.
    usual_start: StartRecord | None = msgspec.field(default=None, name="_UsualStart")
    # Its service had routes when the task was asked to stop. `service_labels` may be older than them.
    was_routed: bool = msgspec.field(default=False, name="_WasRouted")
    # Why the leader stopped it (ends.EndCause), and whether an `EndRecord` has its end.
    stop_cause: str = msgspec.field(default="", name="_StopCause")
    is_recorded: bool = msgspec.field(default=False, name="_IsRecorded")
    # The `files_id` and the node of the earlier task whose container it starts again (orchestrator/kept_containers.py).
    kept_from: str = msgspec.field(default="", name="_KeptFrom")
    kept_on: str = msgspec.field(default="", name="_KeptOn")
    kept_data: list[str] = msgspec.field(default_factory=list, name="_KeptData")  # that task's `status.own_data`

    @property
    def keeps_container(self) -> bool:
        """Whether it has got the node on which an earlier task has left it a container."""
        return bool(self.kept_from) and self.kept_on == self.node_id

    @property
    def files_id(self) -> str:
        """The id under which its host keeps the files that belong to its container."""
        return self.kept_from if self.keeps_container else self.id

    @property
    def name(self) -> str:
        """The container's name in Swarm's form: SERVICE.SLOT.TASK, or SERVICE.NODE.TASK for global services."""
        return f"{self.service_name}.{self.slot or self.node_id}.{self.id}"

    @property
    def container_id(self) -> str:
        """The engine's id of the task's container; empty before there is one."""
        return self.status.container_status.container_id if self.status.container_status is not None else ""


class PluginDescription(Object, frozen=True):
    type: str = ""
    name: str = ""


class EngineDescription(Object, frozen=True):
    engine_version: str = ""
    labels: dict[str, str] = {}
    plugins: list[PluginDescription] = []


class NodeTLSInfo(Object, frozen=True):
    """PEM of the root that the node trusts, and its issuer's subject and key (base64 of DER)."""

    trust_root: str = ""
    cert_issuer_subject: str = ""
    cert_issuer_public_key: str = ""


class AgentDescription(Object, frozen=True):
    """A node's agent. Swarm has no such field."""

    version: str = ""
    feature_level: int = 0


class DiskShortage(Object, frozen=True):
    """The disk of the folder `path` has little of a `resource` left, or with `full` next to nothing (disks.py)."""

    path: str = ""
    resource: str = ""
    full: bool = False


FaultKey = tuple[str, str, str]


class Fault(Object, frozen=True):
    """A failed check of a host (checks.py). `subject`: what failed, such as a folder. `peer`: the id of another node
    that it concerns. `detail`: what the test saw. `untested`: the test could not run. `lasting`: it is no brief one."""

    check: str = ""
    subject: str = ""
    peer: str = ""
    detail: str = ""
    untested: bool = False
    lasting: bool = False

    @property
    def key(self) -> FaultKey:
        """What stays the same while the fault lasts."""
        return self.check, self.subject, self.peer


class NodeDescription(Object, frozen=True):
    hostname: str = ""
    platform: Platform = always(Platform)
    resources: Resources = always(Resources)
    engine: EngineDescription = always(EngineDescription)
    tls_info: NodeTLSInfo = always(NodeTLSInfo)
    agent: AgentDescription | None = None
    short_disks: list[DiskShortage] = []
    encryption: HostEncryption | None = None
    ports: list[str] = []  # at which the host's own programs listen, as 2222/tcp; see node/host_ports.py


class NodeStatus(Object, frozen=True):
    """State: unknown, down, ready, disconnected."""

    state: str = ""
    message: str = ""
    addr: str = ""


class ManagerStatus(Object, frozen=True):
    leader: bool = False
    reachability: str = ""
    addr: str = ""


class Node(Declared, frozen=True):
    KIND: ClassVar[str] = "node"

    spec: NodeSpec = always(NodeSpec)
    description: NodeDescription = always(NodeDescription)
    status: NodeStatus = always(NodeStatus)
    manager_status: ManagerStatus | None = None
    # The host's own address on each cluster network in use there (network id → "10.0.0.2/24").
    attachments: dict[str, str] = msgspec.field(default_factory=dict, name="_Attachments")
    raft_id: int = msgspec.field(default=0, name="_RaftID")  # while it is a manager
    agent: str = msgspec.field(default="", name="_Agent")  # which build of the agent it runs
    # Its certificate's expiry as the leader last saw it, and the time of the last renewal (RFC 3339).
    certified_until: str = msgspec.field(default="", name="_CertifiedUntil")
    renewed_at: str = msgspec.field(default="", name="_RenewedAt")
    # The addresses and routes that the host uses outside the cluster, as it last reported them.
    host_uses: list[HostUse] = msgspec.field(default_factory=list, name="_HostUses")
    # What the host's checks have found, as of their last results.
    faults: list[Fault] = msgspec.field(default_factory=list, name="_Faults")

    @property
    def display_name(self) -> str:
        """The hostname, or the id of a node that has not reported one."""
        return self.description.hostname or self.id


class Secret(Stored, frozen=True):
    KIND: ClassVar[str] = "secret"

    spec: SecretSpec = always(SecretSpec)


class Config(Stored, frozen=True):
    KIND: ClassVar[str] = "config"

    spec: ConfigSpec = always(ConfigSpec)


class FeatureLevel(Stored, frozen=True):
    """The cluster's feature level (levels.py). There is one such object. `KIND` is stored, so its text stays."""

    KIND: ClassVar[str] = "feature level (this cluster needs agent 0.5 or later)"
    ID: ClassVar[str] = "level"

    level: int = 0


class JoinTokens(Object, frozen=True):
    worker: str = always(str)
    manager: str = always(str)

    def __repr__(self) -> str:
        return "JoinTokens(…)"


class PageToken(Object, frozen=True):
    """A token that signs a browser in to the web page. The store holds only its hash (SHA-256, hexadecimal)."""

    name: str = always(str)
    role: str = always(str)
    hash: str = always(str)
    created_at: str = always(str)
    expires_at: str = ""  # empty: the token never expires


class Cluster(Stored, frozen=True):
    """The cluster object (API: GET /swarm). Key material is internal and lives only in the managers' store."""

    KIND: ClassVar[str] = "cluster"

    spec: SwarmSpec = always(SwarmSpec)
    tls_info: NodeTLSInfo = always(NodeTLSInfo)
    root_rotation_in_progress: bool = always(bool)
    default_addr_pool: list[str] = []
    subnet_size: int = 0
    data_path_port: int = 0
    join_tokens: JoinTokens | None = None
    ca_cert: str = msgspec.field(default="", name="_CACert")
    ca_key: str = msgspec.field(default="", name="_CAKey")
    # During a root rotation: the next root, and its certificate cross-signed by the current root.
    next_ca_cert: str = msgspec.field(default="", name="_NextCACert")
    next_ca_key: str = msgspec.field(default="", name="_NextCAKey")
    cross_signed: str = msgspec.field(default="", name="_CrossSigned")
    gossip_keys: list[str] = msgspec.field(default_factory=list, name="_GossipKeys")
    gossip_step: int = msgspec.field(default=0, name="_GossipStep")  # key rotation step, see manager/gossip_keys.py
    gossip_changed_at: str = msgspec.field(default="", name="_GossipChangedAt")
    # A removed node knows the current gossip keys, so they must be rotated immediately.
    gossip_exposed: bool = msgspec.field(default=False, name="_GossipExposed")
    # Signs the rows that nodes gossip (pki/row_signatures.py). `rows_signed`: nodes accept only signed rows.
    row_key: str = msgspec.field(default="", name="_RowKey")
    rows_signed: bool = msgspec.field(default=False, name="_RowsSigned")
    unlock_key: str = msgspec.field(default="", name="_UnlockKey")
    # Node ids whose certificates are refused, with the RFC 3339 time until which they could still be valid.
    blacklisted: dict[str, str] = msgspec.field(default_factory=dict, name="_Blacklisted")

    page_tokens: list[PageToken] = msgspec.field(default_factory=list, name="_PageTokens")
    # What the hosts are told to do. It follows the label swarm.encryption (manager/encryption_switch.py).
    encryption: EncryptionStage = msgspec.field(default=EncryptionStage.OFF, name="_Encryption")
    recovery: QuorumRecovery | None = msgspec.field(default=None, name="_Recovery")  # see node/dismissal.py
    # It was created by an agent of 0.11 or later, and not restored. So site.yml may turn its backups on unasked.
    starts_with_backups: bool = msgspec.field(default=False, name="_StartsWithBackups")

    @property
    def wanted_root(self) -> tuple[str, str]:
        """The root certificate and key that now sign node certificates. The key is empty with an external CA."""
        return (self.next_ca_cert, self.next_ca_key) if self.next_ca_cert else (self.ca_cert, self.ca_key)

    @property
    def trust_bundle(self) -> str:
        """The roots that nodes trust now."""
        return self.ca_cert + self.next_ca_cert
