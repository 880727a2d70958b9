"""Messages of a node's session with a manager (WebSocket /v1/session on the management plane, msgpack).

A node sends `Hello` and gets `Welcome`, one complete `Assignments`, then changes. It sends heartbeats and the states of
its tasks. Each message carries complete new states, so sending it twice is harmless.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar, get_args

import msgspec

from .backup.backup_messages import BackupOrders, BackupReport
from .backup.proof_messages import ProofOrders, ProofReport
from .host.checks import CheckReport
from .image.image_copies import ImageOrders, ImageReport
from .message import SessionMessage
from .network.rows import PeerRow
from .objects import Config, Network, Node, NodeDescription, Secret, Task, TaskStatus
from .report.encryption_stages import EncryptionStage
from .report.host_use import HostUse
from .routing.answer_checks import AnswerCheckOrders, AnswerReport
from .routing.route_messages import RouterNews, Routes
from .stack.logs import LogOrders
from .volume.volume_messages import NeededImage, VolumeOrders, VolumeReport

T = TypeVar("T")

MAX_MESSAGE = 64 * 1024 * 1024  # bytes; fits the complete assignment of a busy node, with a margin


class DataPath(msgspec.Struct, frozen=True, array_like=True):
    """How other hosts reach this one's overlay networks: its IPv4 address, and its public WireGuard key (base64), ""
    while it has none. `source`: the source address that its packets may have behind NAT."""

    address: str
    key: str = ""
    source: str = ""


class Origin(msgspec.Struct, frozen=True):
    """Tells a host from its clone. `process`: a random id of the agent's process. `moves`: how often the node has
    changed its address."""

    process: str
    moves: int = 0


class Hello(SessionMessage, frozen=True, tag="hello"):
    """The first message, which describes the node. `advertise`: its gossip address (no port). `agent`: its build."""

    description: NodeDescription
    advertise: str
    data_path: DataPath | None = None
    agent: str = ""
    host_uses: list[HostUse] = []
    origin: Origin | None = None


class Heartbeat(SessionMessage, frozen=True, tag="beat"):
    """`clock`: the host's time in nanoseconds since the epoch."""

    clock: int = 0


class Proof(SessionMessage, frozen=True, tag="proof"):
    """The answer to `Challenge`."""

    nonce: str


class Describe(SessionMessage, frozen=True, tag="describe"):
    """The node's description (resources, labels, plugins, certificate), data path or addresses in use changed."""

    description: NodeDescription
    data_path: DataPath | None = None
    host_uses: list[HostUse] = []


class TaskStatusUpdate(msgspec.Struct, frozen=True, array_like=True):
    task_id: str
    status: TaskStatus


class Statuses(SessionMessage, frozen=True, tag="statuses"):
    """New observed states of tasks."""

    updates: list[TaskStatusUpdate]


class ManagerPeer(msgspec.Struct, frozen=True, array_like=True):
    node_id: str
    addr: str  # host:port of the management plane


class Welcome(SessionMessage, frozen=True, tag="welcome"):
    """The cluster information that a node needs. It is sent again in full when any part changes."""

    node: Node
    cluster_id: str
    heartbeat: float  # seconds between beats
    managers: list[ManagerPeer]
    gossip_keys: list[str]  # base64; the first key encrypts
    gossip_seeds: list[str]  # host:port of members to join gossip through
    root_ca: str  # PEM bundle to trust
    data_path_port: int  # VXLAN UDP port
    networks: list[Network]  # cluster networks that this node must have: ingress, and those of its tasks
    issuer: str = ""  # base64 DER public key of the current issuer; certificates from other issuers must be renewed
    peers: list[PeerRow] = []  # the peer rows that this node must gossip
    membership: bytes = b""  # the leader's signature on this node's id and its address for gossip
    # The public key that verifies other nodes' rows. Release 0.10 sends none for a minute after an upgrade from 0.3.
    row_key: str = ""
    level: int = 0  # the cluster's feature level
    encryption: EncryptionStage = EncryptionStage.OFF


class Assignments(SessionMessage, frozen=True, tag="assignments"):
    """The tasks that the node must run. With `complete`, the lists replace its state; otherwise they are changes.

    A task stays assigned while the node may hold its resources. It appears in `gone_tasks` when the store drops it.
    """

    complete: bool = False
    tasks: list[Task] = []
    gone_tasks: list[str] = []
    secrets: list[Secret] = []
    gone_secrets: list[str] = []
    configs: list[Config] = []
    gone_configs: list[str] = []
    signatures: dict[str, bytes] = {}  # task id → signature of its endpoint row (pki.row_signatures)

    def apply_to(self, known: dict[str, T], news: Mapping[str, T]) -> None:
        """Apply this message to `known`, a dict by task id. `news` holds the entries derived from this message."""
        if self.complete:
            known.clear()
        for task_id in self.gone_tasks:
            known.pop(task_id, None)
        known.update(news)


class OpenStream(SessionMessage, frozen=True, tag="open-stream"):
    """Open a byte stream from this node's engine to the requesting manager (GET /v1/stream/ID). With `agent`, use the
    agent's socket instead."""

    id: str
    agent: bool = False


class GetImage(SessionMessage, frozen=True, tag="get-image"):
    """Download this image from another host before any task needs it."""

    reference: str


class Prefetch(SessionMessage, frozen=True, tag="prefetch"):
    """Fetch this image as a task would, because one is likely to come. Nobody waits for the outcome."""

    needed: NeededImage


class Challenge(SessionMessage, frozen=True, tag="challenge"):
    """Prove that this session is alive now. A heartbeat does not, because it may have waited in a buffer."""

    nonce: str


class NotWelcome(SessionMessage, frozen=True, tag="refused"):
    """The leader's last message to a node that it does not accept. `reason` says why. With `clone`, another host has
    this node's identity, and the receiver must stop using it."""

    reason: str
    clone: bool = False


class UnknownMessage(msgspec.Struct, frozen=True):
    """A message of a newer agent. The receiver skips it and keeps the session."""

    type: str


FromNode = (
    Hello
    | Heartbeat
    | Describe
    | Statuses
    | Proof
    | VolumeReport
    | RouterNews
    | BackupReport
    | ProofReport
    | ImageReport
    | CheckReport
    | AnswerReport
)
ToNode = (
    Welcome
    | Assignments
    | OpenStream
    | GetImage
    | Prefetch
    | NotWelcome
    | Challenge
    | VolumeOrders
    | Routes
    | BackupOrders
    | ProofOrders
    | ImageOrders
    | AnswerCheckOrders
    | LogOrders
)

encode_message = msgspec.msgpack.Encoder().encode


def _decoder(known: Any) -> Callable[[bytes], Any]:
    """A function that decodes one of the `known` messages, or an UnknownMessage. It raises msgspec.MsgspecError for
    anything else."""
    decode = msgspec.msgpack.Decoder(known).decode
    types = {message.__struct_config__.tag for message in get_args(known)}

    def tolerant(data: bytes) -> Any:
        try:
            return decode(data)
        except msgspec.ValidationError:
            other = msgspec.msgpack.decode(data, type=UnknownMessage)
            if other.type in types:
                raise
            return other

    return tolerant


decode_from_node: Callable[[bytes], FromNode | UnknownMessage] = _decoder(FromNode)
decode_to_node: Callable[[bytes], ToNode | UnknownMessage] = _decoder(ToNode)
