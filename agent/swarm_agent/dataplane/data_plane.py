"""Connects gossip, network, DNS and worker on one host.

Gossip carries every node's rows: its running tasks and its addresses on networks. This module computes tables from them
for the kernel, DNS and all other consumers (consumers.py). It acknowledges a row only when each consumer has applied
it, so a node knows when the others are ready. A task counts as running after `activate`, and is stopped after
`deactivate`. A host with a slow or stopped agent still sends packets to the tasks that it knows. So a node waits for
each host until gossip declares it dead.

Keys and the VXLAN port come with the first Welcome, so gossip, network and DNS exist only from then on.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import logging
import subprocess
from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Generic, TypeVar

import msgspec

from swarm_agent.dataplane.dns.service import DnsService
from swarm_agent.dataplane.probes.monitor import PathMonitor
from swarm_agent.gossip import Alive, GossipNode, Guest, State
from swarm_agent.identity.addresses import is_here, source_address, split_host_port
from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState
from swarm_agent.manager.gossip_keys import decode_meta, encode_meta, have_all
from swarm_agent.model.errors import Unavailable
from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT
from swarm_agent.model.network.rows import (
    ENDPOINTS,
    PEERS,
    EndpointRow,
    PeerRow,
    PortRow,
    decode_endpoint,
    decode_peer,
    encode_row,
)
from swarm_agent.model.objects import Fault, Network, Node
from swarm_agent.model.report.encryption_stages import MAX_SILENT, EncryptionStage, HostEncryption
from swarm_agent.model.routing.routes import is_router
from swarm_agent.model.service.constraints import node_satisfies
from swarm_agent.model.session import Assignments, DataPath, Welcome
from swarm_agent.network.kernel import wireguard
from swarm_agent.network.plan.names import DNS_PORT
from swarm_agent.network.plan.tables import HeldPort, NetworkTables, own_peer_rows
from swarm_agent.network.reconciler import NetworkReconciler, has_leftovers, key_file
from swarm_agent.network.report import MeshReport
from swarm_agent.network.rescue import keep_reachable
from swarm_agent.pki.files import write_private
from swarm_agent.pki.row_signatures import is_member, is_signed
from swarm_agent.system.background import end

from .consumers import Consumers, Subscription, Update
from .container_names import ContainerNames
from .own_addresses import held_ports, manager_addresses
from .ssh_ports import SshPorts, find_clashes, hold_ssh_ports

R = TypeVar("R", EndpointRow, PeerRow)

log = logging.getLogger(__name__)

ACK_TIMEOUT = 15.0
"""Seconds to wait until all live hosts have applied a change from this host. Gossip detects a dead host sooner, so only
a live host that cannot update its kernel causes the full wait."""
START_TIMEOUT = 20.0  # seconds that a task waits for the data plane itself
START_RETRY = 1.0  # seconds between attempts to start it
KERNEL = "kernel"  # the name of the network part as a consumer


_NO_WELCOME = Welcome(
    node=Node(), cluster_id="", heartbeat=0, managers=[], gossip_keys=[], gossip_seeds=[], root_ca="",
    data_path_port=DEFAULT_DATA_PATH_PORT, networks=[],
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Parts:
    """The components that start with the first Welcome."""

    gossip: GossipNode
    network: NetworkReconciler
    dns: DnsService


class DataPlane:
    """The worker's `TaskNetworks`, and the manager's source of node liveness."""

    def __init__(
        self,
        state: SavedState,
        settings: Settings,
        *,
        on_data_path: Callable[[], None] = lambda: None,
        guests: Mapping[bytes, Guest] = {},
    ) -> None:
        """`on_data_path`: called when `data_path` or `encryption` has changed. `guests`: other protocols on the gossip
        port."""
        self._state = state
        self._settings = settings
        self._on_data_path = on_data_path
        self.parts: Parts | None = None
        self.steady = asyncio.Lock()  # keeps attachments.py from seeing a container that is being connected again
        self._started = asyncio.Event()
        self._starting: asyncio.Task[None] | None = None
        self._rescuing: asyncio.Task[None] | None = None
        self._welcome = _NO_WELCOME
        self._endpoints = TrustedRows(ENDPOINTS, decode_endpoint)
        self._peers = TrustedRows(PEERS, decode_peer)
        self._tables_file = settings.run_dir / "network.tables"
        self._guests = guests
        self._ssh_ports = SshPorts()
        self._meta = b""
        self._signatures: dict[str, bytes] = {}  # by task
        self._published: dict[str, PeerRow] = {}
        self._rows: dict[str, EndpointRow] = {}
        self._lone_ports: dict[str, list[PortRow]] = {}  # by task; see NetworkTables
        self.names = ContainerNames(state.node_id, self._rows, self._refresh)
        self.consumers = Consumers()
        self.paths = PathMonitor(state.node_id, self._refresh, self._proof_changed)
        self._subscriptions: dict[str, Subscription] = {}  # of `parts`

    @property
    def row_key(self) -> str:
        """The public key that verifies the leader's signatures; "" while signatures are not required."""
        return self._welcome.row_key

    @property
    def networks(self) -> Sequence[Network]:
        """The cluster networks that this host has."""
        return self._welcome.networks

    @property
    def proxied_ports(self) -> set[str]:
        """The published ports that have a listener on this host, for IPv6, as 8080/tcp."""
        return self.parts.network.proxied_ports if self.parts is not None else set()

    @property
    def behind_nat(self) -> bool:
        """Whether the other hosts reach this one at an address that is not its own, such as a cloud's floating IP."""
        return not self._state.advertise_own and not is_here(self._state.data_path)

    @property
    def data_path(self) -> DataPath:
        """How the other hosts reach overlay networks on this one."""
        if self.parts is not None:
            key = self.parts.network.public_key
        else:  # if a restarted agent announced no key, even for a moment, the other hosts would drop its traffic
            key = wireguard.public_key(private) if (private := self.private_key) else ""
        source = source_address(self._state.managers[0].addr) if self.behind_nat and self._state.managers else ""
        return DataPath(self._state.data_path, key, source)

    @property
    def private_key(self) -> bytes:
        """This host's WireGuard key, or b"" while it has none."""
        return wireguard.kept_key(key_file(self._tables_file))

    def resume(self, message: Welcome, private_key: bytes) -> None:
        """Start without a manager, from a saved Welcome. Its signed rows announce the key of that time."""
        if private_key and not self.private_key:
            write_private(key_file(self._tables_file), private_key)
        self.welcome(message)

    @property
    def encryption(self) -> HostEncryption | None:
        """What this host does about the cluster's encryption; None if there is none, and at the start."""
        told = self.parts.network.encryption if self.parts is not None else None
        if told is None or told.stage is not EncryptionStage.PREPARED:
            return told
        return msgspec.structs.replace(told, unanswered=self.paths.unanswered_in_clear[:MAX_SILENT])

    def _proof_changed(self) -> None:
        if (told := self.encryption) is not None and told.stage is EncryptionStage.PREPARED:
            self._on_data_path()

    # --- start and stop ----------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Until the parts have started, remove the networks that keep this host from reaching the managers."""
        if self._starting is None and self._rescuing is None:
            work = keep_reachable(str(self._settings.engine_socket), manager_addresses(self._state.managers))
            self._rescuing = asyncio.create_task(work, name="data-plane-rescue")

    def welcome(self, message: Welcome) -> None:
        """Apply the networks, keys and gossip seeds from the leader. The first message starts all parts."""
        self._welcome = message
        self.names.own = message.node.attachments
        if self.parts is not None:
            self._use_keys(self.parts.gossip)
            self.parts.gossip.set_seeds(self._seeds())
            self._refresh()
        elif self._starting is None or self._starting.done():
            self._starting = asyncio.create_task(self._start(), name="data-plane-start")

    async def _start(self) -> None:
        await end(self._rescuing)
        gossip, network = await self._bring_up()
        dns = DnsService(loopback_port=self._settings.dns_port, listen_port=DNS_PORT, others=self.names.upstreams_of)
        self.parts = Parts(gossip, network, dns)
        self._subscribe(KERNEL, network.update)
        self._subscribe(
            "DNS",
            lambda new: dns.update(new.networks, new.own, new.endpoints, new.unreached, vips6=network.has_ipv6_vips),
        )
        self._use_keys(gossip)  # they may have changed meanwhile
        gossip.on_change(self._refresh)
        for row in self._rows.values():
            gossip.publish(ENDPOINTS, row.task_id, encode_row(row))
        self._refresh()  # publishes the peer rows
        gossip.baseline()  # other hosts drop each row of the previous process that was not published before this
        self.paths.start(gossip, network.last_round, self._state.data_path)
        self._started.set()
        self._on_data_path()  # the WireGuard key is known now
        if seeds := self._seeds():
            await gossip.join(seeds)
        await dns.open()  # only after the other hosts' rows arrive, or it would deny names that exist

    def _subscribe(self, name: str, update: Update) -> None:
        self._subscriptions[name] = self.consumers.subscribe(name, update)

    async def _bring_up(self) -> tuple[GossipNode, NetworkReconciler]:
        """Start gossip and network, and retry until they start. A port in use or a missing address may be temporary,
        and no further Welcome may arrive."""
        with contextlib.suppress(OSError, subprocess.SubprocessError):  # `check_ssh` tries again, and reports it
            await asyncio.to_thread(self._ssh_ports.refresh)
        while True:
            gossip = GossipNode(
                self._state.node_id,
                (self._state.listen, self._settings.gossip_port),
                (self._state.advertise, self._settings.gossip_port),
                self._state.cluster_id,
                self._keys(),
                meta=self._own_meta(),
                admit=self._admits,
                guests=self._guests,
            )
            network = self._network_part()
            try:
                await gossip.start()
                await network.start()
                return gossip, network
            except BaseException as error:  # includes cancellation by a leave: nothing else can stop these parts
                await gossip.stop()
                await network.stop()
                if not isinstance(error, OSError | LookupError):
                    raise
                log.error("cannot start the data plane; retrying: %s", error)
            await asyncio.sleep(START_RETRY)

    def _network_part(self) -> NetworkReconciler:
        return NetworkReconciler(
            node_id=self._state.node_id,
            underlay=self._state.data_path,
            behind_nat=self.behind_nat,
            data_path_port=self._welcome.data_path_port,
            engine_socket=str(self._settings.engine_socket),
            balancer=self._settings.balancer,
            held=self._list_held_ports(),
            on_applied=self._applied,
            on_encryption=self._on_data_path,
            tables_file=self._tables_file,
            steady=self.steady,
        )

    def _list_held_ports(self) -> tuple[HeldPort, ...]:
        return held_ports(self._state, self._settings) + hold_ssh_ports(self._ssh_ports.found)

    async def check_ssh(self) -> list[Fault]:
        """Follow the ssh server to its present ports, and return those that a service publishes."""
        if (parts := self.parts) is None:
            return []
        await asyncio.to_thread(self._ssh_ports.refresh)
        parts.network.hold(self._list_held_ports())
        tables, _plan = parts.network.last_round()
        return find_clashes(self._ssh_ports.found, (row for _owner, row in tables.endpoints), self._state.advertise)

    async def stop(self, *, leave: bool) -> None:
        """Stop all parts. With `leave`, notify the cluster and remove the agent's network state from the kernel."""
        await end(self._starting, self._rescuing)
        await self.paths.stop()
        parts, self.parts = self.parts, None
        self._started.clear()
        self.consumers.discard()
        while self._subscriptions:
            self._subscriptions.popitem()[1].close()
        if parts is None:
            if leave:  # no manager has answered this process, but an earlier one may have built networks
                await self.remove_leftovers()
            return
        if leave:
            await parts.gossip.leave()
        await parts.dns.close(leave=leave)
        await parts.gossip.stop()
        if leave:
            await parts.network.remove_all()
        await parts.network.stop()

    async def remove_leftovers(self) -> None:
        """Remove the kernel state that an earlier process left, without starting the data plane. Best effort."""
        if not has_leftovers(self._tables_file):
            return
        network = self._network_part()
        try:
            await network.remove_all()
        finally:
            await network.stop()

    # --- gossip's members --------------------------------------------------------------------------------------------

    def _seeds(self) -> list[tuple[str, int]]:
        return [split_host_port(seed) for seed in self._welcome.gossip_seeds]

    def _keys(self) -> list[bytes]:
        return [base64.b64decode(key) for key in self._welcome.gossip_keys]

    def _own_meta(self) -> bytes:
        return encode_meta(self._state.data_path, self._keys(), self._welcome.membership)

    def _use_keys(self, gossip: GossipNode) -> None:
        """Install the leader's latest gossip keys, and confirm them in this member's metadata."""
        gossip.set_keys(self._keys())
        meta = self._own_meta()
        if meta != self._meta:
            self._meta = meta
            gossip.set_meta(meta)

    def all_hold(self, keys: Sequence[bytes], nodes: Container[str]) -> bool:
        """Whether all live hosts of these nodes have confirmed that they hold exactly these keys.

        Removed hosts do not count, although they may still gossip with the old key: they could block the rotation.
        """
        if self.parts is None:
            return False
        members = self.parts.gossip.members()
        return have_all((member.meta for member in members if member.state.live and member.id in nodes), keys)

    def _admits(self, fact: Alive) -> bool:
        """Whether the leader has signed that this host is a member at this address."""
        if not self._welcome.row_key or fact.id == self._state.node_id:
            return True
        return is_member(self._welcome.row_key, fact.id, fact.host, decode_meta(fact.meta)[2])

    def liveness(self, node_id: str) -> bool | None:
        """Whether gossip considers a node alive; None if gossip does not know the node."""
        if node_id == self._state.node_id:
            return True
        member = self.parts.gossip.member(node_id) if self.parts is not None else None
        return None if member is None else member.state.live

    def address_of(self, node_id: str) -> str:
        """A node's last address in gossip; "" if gossip does not know the node."""
        member = self.parts.gossip.member(node_id) if self.parts is not None else None
        return "" if member is None else member.host

    # --- for the worker ----------------------------------------------------------------------------------------------

    async def mesh_report(self) -> MeshReport:
        """The state of this host's balancer. Raises Unavailable before the data plane has started."""
        if self.parts is None:
            raise Unavailable("the data plane of this host has not started yet; see the agent's log")
        return await self.parts.network.report()

    async def tables_in_kernel(self, timeout: float) -> NetworkTables | None:
        """The tables that the kernel has, after waiting up to `timeout` seconds for the newest; None at the start."""
        return None if self.parts is None else await self.parts.network.tables_in_use(timeout)

    async def attach(self, network_id: str) -> str:
        """The engine network for a task. Raises NetworkUnavailable, and TimeoutError before all parts have started."""
        async with asyncio.timeout(START_TIMEOUT):
            while self.parts is None:
                await self._started.wait()
        return await self.parts.network.attach(network_id)

    def assigned(self, message: Assignments) -> None:
        """Remember the signatures of the tasks' rows, and the tasks' own DNS servers."""
        self.names.assigned(message)
        message.apply_to(self._signatures, message.signatures)
        for task_id in message.signatures:
            row = self._rows.get(task_id)
            if row is not None and not row.signature:  # the worker publishes a new row for a changed task
                self._rows[task_id] = row = self._signed(row)
                if self.parts is not None:
                    self.parts.gossip.publish(ENDPOINTS, task_id, encode_row(row))

    def _signed(self, row: EndpointRow) -> EndpointRow:
        return msgspec.structs.replace(row, signature=self._signatures.get(row.task_id, b""))

    async def activate(self, row: EndpointRow) -> None:
        """Publish a task's row. Returns when every live host has applied it, or after ACK_TIMEOUT."""
        if row.addresses:  # other hosts have nothing to apply for a task without cluster networks
            await self._publish(self._signed(row))
        elif ports := [port for port in row.ports if port.mode == "host"]:
            self._lone_ports[row.task_id] = ports
            self._refresh()

    async def deactivate(self, task_id: str) -> None:
        """Stop new traffic to a task. Returns when every live host has applied that, or after ACK_TIMEOUT."""
        row = self._rows.get(task_id)
        if row is not None and (row.active or row.early):
            await self._publish(msgspec.structs.replace(row, active=False, early=False))

    async def withdraw(self, task_id: str) -> None:
        """Remove the row of a container that is gone."""
        if self._lone_ports.pop(task_id, None):
            self._refresh()
        if self._rows.pop(task_id, None) is not None and self.parts is not None:
            self.parts.gossip.withdraw(ENDPOINTS, task_id)
            self._refresh()

    async def _publish(self, row: EndpointRow) -> None:
        self._rows[row.task_id] = row
        if (parts := self.parts) is None:
            return  # `_start` publishes the row later
        version = parts.gossip.publish(ENDPOINTS, row.task_id, encode_row(row))
        self._refresh()
        applied_here = self.consumers.wait_applied(ACK_TIMEOUT)
        own, behind = await asyncio.gather(applied_here, parts.gossip.wait_applied(version, ACK_TIMEOUT))
        if late := [*sorted(behind), *(f"this host's {name}" for name in own)]:
            log.warning("these hosts did not confirm a change of this host's tasks in time: %s", ", ".join(late))

    # --- tables ------------------------------------------------------------------------------------------------------

    def _refresh(self) -> None:
        """Compute the tables from the current rows and members, and apply them."""
        if self.parts is None:
            return
        gossip, network = self.parts.gossip, self.parts.network
        token = gossip.snapshot()
        own, key = self._state.node_id, self._welcome.row_key
        peers = self.names.peers = self._peers.read(gossip, own, key)
        members = [member for member in gossip.members() if member.state is not State.LEFT]
        live = {member.id: member for member in members if member.state.live}
        hosts = {owner: peer.underlay for owner, peer in peers if peer.underlay and owner in live}
        rows = self._endpoints.read(gossip, own, key)
        tables = NetworkTables(
            networks=self._welcome.networks,
            own=self._welcome.node.attachments,
            hosts=hosts,
            endpoints=[(owner, published_here(row, self._welcome.node)) for owner, row in rows],
            peers=peers,
            members={one.host: f"node {one.id}" for one in members} | manager_addresses(self._welcome.managers),
            router=is_router(self._welcome.node),
            encryption=self._welcome.encryption,
            lone_ports=[port for ports in self._lone_ports.values() for port in ports],
        )
        self.consumers.update(self.paths.marked(tables), partial(gossip.mark_applied, token))
        self._publish_peer_rows(gossip, network.public_key)

    def _applied(self, generation: int) -> None:
        if subscription := self._subscriptions.get(KERNEL):
            subscription.applied(generation)

    def _publish_peer_rows(self, gossip: GossipNode, key: str) -> None:
        """Publish this host's address and WireGuard key on each network."""
        rows = self._welcome.peers or own_peer_rows(self._welcome.node.attachments, key)
        wanted = {row.network_id: row for row in rows}
        for network_id in self._published.keys() - wanted.keys():
            gossip.withdraw(PEERS, network_id)
        for network_id, row in wanted.items():
            if self._published.get(network_id) != row:
                gossip.publish(PEERS, network_id, encode_row(row))
        self._published = wanted


def published_here(row: EndpointRow, node: Node) -> EndpointRow:
    """The row as it applies to this node: without ports that are published on other nodes only."""
    here = tuple(not port.nodes or node_satisfies(port.nodes, node) for port in row.ports)
    return row if all(here) else _unpublished(row, here)


@lru_cache(maxsize=1 << 12)
def _unpublished(row: EndpointRow, here: tuple[bool, ...]) -> EndpointRow:
    ports = zip(row.ports, here, strict=True)
    kept = (port if answers else msgspec.structs.replace(port, published=0) for port, answers in ports)
    return msgspec.structs.replace(row, ports=tuple(kept))


class TrustedRows(Generic[R]):
    """The rows of one gossip table that this host trusts: readable, and signed by the leader for their owner.

    Every change triggers a pass over all rows, so results are cached per row."""

    def __init__(self, table: str, decode: Callable[[bytes], R]) -> None:
        self._table = table
        self._decode: Callable[[bytes], R] = decode
        self._cache: dict[tuple[bytes, str, str], R | None] = {}

    def read(self, gossip: GossipNode, own: str, key: str) -> list[tuple[str, R]]:
        """The rows, each with its owner. `own`: this node's id; its rows are not verified. `key`: the leader's public
        signing key, as in `Welcome`."""
        before = self._cache
        found = self._cache = {}
        for row in gossip.rows(self._table):
            source = (row.value, row.owner, "" if row.owner == own else key)
            found[source] = before[source] if source in before else _verified(self._decode, *source)
        return [(owner, row) for (_, owner, _), row in found.items() if row is not None]


def _verified(decode: Callable[[bytes], R], value: bytes, owner: str, key: str) -> R | None:
    try:
        row = decode(value)
    except msgspec.MsgspecError:
        return None  # from another version of the agent, or forged
    if not key or is_signed(key, owner, row):
        return row
    _warn_once(owner)
    return None


@lru_cache(maxsize=1 << 10)
def _warn_once(owner: str) -> None:
    """Log this once for each node."""
    log.warning("ignoring announcements for node %s: the leader did not sign them", owner)
