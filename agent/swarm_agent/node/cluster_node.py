"""This host as a node of its cluster: what the API may ask of it. lifecycle.py has the states and their changes."""

from __future__ import annotations

import socket
from collections.abc import AsyncGenerator, Mapping

from swarm_agent.dataplane.attachments import Attachments
from swarm_agent.identity import addresses
from swarm_agent.images.upkeep import ImageUpkeep
from swarm_agent.logs.host import HostLogs
from swarm_agent.model import errors
from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.model.objects import Fault
from swarm_agent.model.report.quorum import QuorumReport, QuorumRequest
from swarm_agent.model.requests import InitRequest, JoinRequest, RestoreRequest
from swarm_agent.model.routing.traffic import TrafficHistory
from swarm_agent.model.session import ManagerPeer
from swarm_agent.network.report import MeshReport
from swarm_agent.volumes.local_volumes import LocalVolumes
from swarm_agent.worker.worker import Worker

from . import founding, joining, quorum_recovery
from .lifecycle import MAX_REMOTES, Lifecycle


class ClusterNode(Lifecycle):
    """Exposes this host's cluster membership to the API."""

    # --- queries -----------------------------------------------------------------------------------------------------

    @property
    def faults(self) -> list[Fault]:
        """What this host's own checks find now."""
        return self.membership.workload.checks.faults if self.membership is not None else []

    @property
    def node_id(self) -> str:
        return self.membership.state.node_id if self.membership is not None else ""

    @property
    def node_addr(self) -> str:
        return self.membership.state.advertise if self.membership is not None else ""

    @property
    def is_manager(self) -> bool:
        return self.membership is not None and self.membership.manager is not None

    def remote_managers(self) -> list[ManagerPeer]:
        return self.membership.state.managers if self.membership is not None else []

    async def ask_leader(self, data: bytes) -> bytes:
        """Execute an encoded API request on the leader. Raises ClusterError."""
        return await self.require_membership().node.leader.post("/v1/api", data)

    @property
    def attachments(self) -> Attachments | None:
        """The network attachments of plain containers; None outside a cluster."""
        return self.membership.workload.attachments if self.membership is not None else None

    @property
    def volumes(self) -> LocalVolumes | None:
        """This host's managed volumes; None outside a cluster."""
        return self.membership.workload.volumes if self.membership is not None else None

    @property
    def worker(self) -> Worker | None:
        """What runs this host's tasks; None outside a cluster."""
        return self.membership.workload.worker if self.membership is not None else None

    @property
    def image_upkeep(self) -> ImageUpkeep | None:
        """What looks after this host's images; None outside a cluster."""
        return self.membership.workload.upkeep if self.membership is not None else None

    @property
    def logs(self) -> HostLogs | None:
        """The logs that this host keeps; None outside a cluster."""
        return self.membership.workload.logs if self.membership is not None else None

    async def connect_engine(self, node_id: str, *, agent: bool = False) -> socket.socket:
        """A connection to the engine (or agent) of any node of the cluster, from a manager. Raises Unavailable."""
        membership = self.require_membership()
        manager = membership.manager
        if manager is None:
            raise Unavailable(errors.NOT_A_MANAGER)
        if node_id == membership.state.node_id:
            return await membership.streams.own(agent=agent)
        if manager.is_leader:
            return await manager.streams.open(node_id, agent=agent)
        return await membership.streams.through(manager.leader_addr, node_id, agent=agent)

    def try_managers(self, remotes: list[str]) -> None:
        """Also look for the leader at these addresses, until a session brings the current ones. This heals a host whose
        managers have all moved. Raises BadRequest, and Unavailable outside a cluster."""
        if not remotes or len(remotes) > MAX_REMOTES:
            raise BadRequest(f"RemoteAddrs must have 1 to {MAX_REMOTES} addresses of managers")
        self.require_membership().session.also_try([addresses.of_manager(remote, self.port) for remote in remotes])

    async def mesh_report(self) -> MeshReport:
        """The state of this host's balancer. Raises Unavailable unless the data plane is running."""
        return await self.require_membership().workload.data_plane.mesh_report()

    def samples(self) -> Mapping[str, object]:
        """The last hour of this host's CPU, memory, disk and network. Raises Unavailable outside a cluster."""
        return self.require_membership().samples.answer()

    def traffic(self, service_id: str) -> TrafficHistory:
        """The last hour of a service's requests through this host's router. Raises Unavailable outside a cluster."""
        return self.require_membership().traffic.history(service_id)

    async def save_snapshot(self, secret: bytes) -> AsyncGenerator[bytes, None]:
        """A backup file of the cluster, in chunks (backup.py). Raises ClusterError."""
        from . import state_backup  # imported lazily: it loads the manager's code, which workers do not need

        return await state_backup.save(self.manager(), secret)

    # --- changes -----------------------------------------------------------------------------------------------------

    async def init(self, request: InitRequest) -> str:
        return await founding.init(self, request)

    async def restore(self, request: RestoreRequest, secret: bytes) -> str:
        return await founding.restore(self, request, secret)

    async def join(self, request: JoinRequest) -> None:
        await joining.join(self, request)

    async def leave(self, force: bool) -> None:
        await joining.leave(self, force)

    async def recover_quorum(self, request: QuorumRequest) -> None:
        await quorum_recovery.recover_quorum(self, request)

    async def survey_backup(self, path: str, secret: bytes) -> QuorumReport:
        return await quorum_recovery.survey_backup(self, path, secret)

    async def recover_from_backup(self, request: QuorumRequest, secret: bytes) -> None:
        await quorum_recovery.recover_from_backup(self, request, secret)
