"""A host that is in a cluster: all parts of a member, started and stopped in order.

Order of start: manager role (the store must exist before sessions arrive), worker (adopts running containers), session.
Gossip and network start with the first Welcome. A worker that reaches no manager keeps running the tasks that it
already has.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from msgspec.structs import replace

from swarm_agent import __version__
from swarm_agent.background import end, spawn
from swarm_agent.dataplane.attachments import Attachments
from swarm_agent.dataplane.container_names import configure_task
from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.dataplane.host_use import host_uses
from swarm_agent.identity.certificates import CertificateHolder
from swarm_agent.identity.keys import NodeKeys
from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.images.exchange import GREETING
from swarm_agent.images.sharing import ImageSharing
from swarm_agent.management.engine_streams import EngineStreams
from swarm_agent.management.management_client import LeaderClient
from swarm_agent.model import levels
from swarm_agent.model.encryption import described
from swarm_agent.model.host_use import HostUse
from swarm_agent.model.objects import AgentDescription, NodeDescription
from swarm_agent.model.session import Assignments, Welcome
from swarm_agent.network.kernel import wireguard
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.worker.engine_calls import Engine
from swarm_agent.worker.samples import Samples
from swarm_agent.worker.worker import Worker

from .own_role import OwnRole
from .session import SessionClient

if TYPE_CHECKING:
    from swarm_agent.store.tx import Tx

    from .bootstrap import NewCluster
    from .manager_role import ApiHandler, ManagerRole

log = logging.getLogger(__name__)

AGENT = AgentDescription(version=__version__, feature_level=levels.CURRENT)
DAY = 24 * 3600.0  # seconds
DESCRIBE_INTERVAL = 20.0  # seconds between checks of the engine's resources, labels and plugins; Swarm's period


@dataclass(frozen=True, slots=True)
class Host:
    """Settings and resources that all memberships of one agent process share."""

    settings: Settings
    folder: StateFolder
    engine: Engine
    api: ApiHandler
    on_fatal: Callable[[BaseException], None]


class Membership:
    def __init__(self, host: Host, state: SavedState, certificate: NodeCertificate, lock: bytes | None = None) -> None:
        settings, folder, engine = host.settings, host.folder, host.engine
        self.host = host
        self.state = state
        self.certificates = CertificateHolder(certificate, NodeKeys(folder, lock))
        self.session = SessionClient(self, random.SystemRandom())
        self.description = NodeDescription()
        self.host_uses: list[HostUse] = []
        self.streams = EngineStreams(settings.engine_socket, settings.socket, self.certificates.client_context)
        self.leader = LeaderClient(self.certificates.client_context, self._likely_leaders, state.reach)
        self.images = ImageSharing(
            folder.images,
            engine,
            self.leader.post,
            lambda: self.certificates.current,
            lambda: self.data_plane.row_key,
            settings.gossip_port,
            settings.unused_image_days * DAY,
        )
        self.data_plane: DataPlane = DataPlane(
            state, settings, on_data_path=self.session.description_changed, guests={GREETING: self.images.serve}
        )
        self.worker = Worker(
            engine=engine,
            node_id=state.node_id,
            hostname=socket.gethostname(),
            run_dir=settings.run_dir,
            state_dir=folder.worker,
            networks=self.data_plane,
            report=self.session.report,
            resolvers=self.data_plane.names.resolvers,
            inspected=configure_task,
            images=self.images,
        )
        self.samples = Samples(self.worker.statuses)
        self.attachments = Attachments(engine, self.data_plane, self.leader.post, self.session.report)
        self.role = OwnRole(self, folder)
        self.welcomed = asyncio.Event()
        self._running: set[asyncio.Task[None]] = set()

    @property
    def manager(self) -> ManagerRole | None:
        """None on workers."""
        return self.role.manager

    def new_manager_role(self, relocked: Callable[[], None]) -> ManagerRole:
        """A manager role for the saved state, not yet started."""
        # Imported lazily: the manager's code takes some MiB of memory, and workers do not need it.
        from .manager_role import ManagerRole

        return ManagerRole(
            self.host.folder,
            self.state,
            self.certificates,
            liveness=self.data_plane.liveness,
            on_fatal=self.host.on_fatal,
            relocked=relocked,
            keys_settled=self.data_plane.all_hold,
            api=self.host.api,
            gossip_port=self.host.settings.gossip_port,
        )

    def leader_by_raft(self) -> str:
        """host:port of the leader according to the local raft member; "" when unknown, and on workers."""
        return self.manager.leader_addr if self.manager is not None else ""

    def _likely_leaders(self) -> list[str]:
        """Addresses of managers, the likeliest leader first."""
        return [self.leader_by_raft(), *(peer.addr for peer in self.state.managers)]

    # --- start and stop ----------------------------------------------------------------------------------------------

    async def resume(self) -> None:
        """Resume the membership of an earlier agent process."""
        if self.state.role == "manager":
            await self.role.resume_manager()
        await self.start()

    async def join(self) -> None:
        """Start as a new member. The first session may come later."""
        if self.state.role == "manager":
            await self.role.start_manager()
            await self.role.join_raft()
        await self.start()

    async def lead_alone(self, change: Callable[[Tx], None], timeout: float) -> ManagerRole:
        """Start as the only manager of a new cluster, or of the cluster stored on disk. Runs `change` as the first
        transaction. Raises TimeoutError."""
        manager = await self.role.start_manager(bootstrap=True)
        await manager.wait_until_leader(timeout)
        await manager.store.update(change)
        await self.start()
        async with asyncio.timeout(timeout):
            await self.welcomed.wait()
        return manager

    async def found(self, new: NewCluster, timeout: float) -> None:
        """Start as the only manager of a new or restored cluster."""
        await asyncio.to_thread(self.certificates.keys.save_certificate, new.certificate)
        if new.write_initial_snapshot is not None:
            await asyncio.to_thread(new.write_initial_snapshot, self.host.folder, self.certificates.keys)
        await self.lead_alone(new.change, timeout)

    async def start(self) -> None:
        """Start all parts but the manager role. The node also starts while its engine is unavailable."""
        self.description, self.host_uses = await self._describe(), await self._read_host_uses()
        await self.images.start()
        await self.worker.start()
        await self.attachments.start()
        spawn(self._running, self.session.run(), "session")
        spawn(self._running, self._watch_description(), "describe")
        spawn(self._running, self.role.follow(), "role")
        spawn(self._running, self.samples.run(), "samples")

    async def remove_leftovers(self) -> None:
        """Remove the tasks, DNS settings and networks of an earlier process. Works without a valid certificate."""
        await self.worker.start()
        await self.worker.remove_all()
        await self.attachments.release_names()
        await self.data_plane.remove_leftovers()

    async def stop(self, *, leave: bool = False) -> None:
        """Stop all parts. With `leave`, tasks are removed from this host too; otherwise containers keep running."""
        await end(*self._running)
        await self.streams.stop()
        await self.attachments.stop(leave=leave)
        if leave:
            await self.worker.remove_all()
        await self.worker.stop()
        await self.images.stop(leave=leave)
        await self.data_plane.stop(leave=leave)
        await self.role.stop()

    def save_state(self, **changes: object) -> None:
        """Save the state with these changes. It blocks, so that two writes of the file never overlap."""
        self.state = replace(self.state, **changes)
        self.host.folder.save(self.state)

    # --- messages from the leader ------------------------------------------------------------------------------------

    def welcome(self, message: Welcome) -> None:
        self.worker.node(message.node)
        self.data_plane.welcome(message)
        if message.managers and message.managers != self.state.managers:
            self.save_state(managers=message.managers)
        if message.level and message.level != self.state.level:
            self.save_state(level=message.level)
        self.welcomed.set()
        self.role.welcome(message)

    def assign(self, message: Assignments) -> None:
        self.data_plane.assigned(message)
        self.worker.assign(self.attachments.assign(message))

    # --- description -------------------------------------------------------------------------------------------------

    async def _describe(self) -> NodeDescription:
        """Describe this node: its engine's resources, its kernel's capabilities, and the root that it trusts."""
        lacking = "NAT" if self.data_plane.behind_nat else await asyncio.to_thread(wireguard.available)
        description = described(await self.worker.describe(), lacking)
        return replace(description, tls_info=self.certificates.current.tls_info, agent=AGENT)

    async def _read_host_uses(self) -> list[HostUse]:
        return await host_uses(self.host.engine, self.state.advertise, self.state.data_path)

    def certificate_changed(self) -> None:
        """Report the certificate's current issuer and trust root to the leader."""
        self.description = replace(self.description, tls_info=self.certificates.current.tls_info)
        self.session.description_changed()

    async def _watch_description(self) -> None:
        while True:
            await asyncio.sleep(DESCRIBE_INTERVAL)
            uses, description = await self._read_host_uses(), await self._describe()
            if (description, uses) != (self.description, self.host_uses):
                self.description, self.host_uses = description, uses
                self.session.description_changed()
