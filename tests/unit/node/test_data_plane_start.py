"""The data plane starts as soon as the obstacle is gone, without another message from the leader."""

import asyncio
import base64
import dataclasses
import socket

from msgspec.structs import replace

from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.gossip.messages import Record
from swarm_agent.gossip.tables import RowLog
from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState
from swarm_agent.model.network.rows import ENDPOINTS, PEERS, AddressRow, EndpointRow, PeerRow
from swarm_agent.model.objects import Node
from swarm_agent.model.session import ManagerPeer, Welcome
from swarm_agent.network.plan.state import KernelState
from swarm_agent.network.plan.tables import NetworkTables
from tests.unit.ports import free_port


class NoKernel:
    """Replaces the network part, which would change this machine's kernel state."""

    has_ipv6_vips = True
    public_key = ""
    encryption = None

    async def start(self): ...
    async def stop(self): ...
    def update(self, tables):
        return None

    def last_round(self):
        return NetworkTables(), KernelState()


def welcome() -> Welcome:
    return Welcome(
        node=Node(id="n1"), cluster_id="c1", heartbeat=1.0, managers=[ManagerPeer("m", "127.0.0.1:1")],
        gossip_keys=[base64.b64encode(b"k" * 32).decode()], gossip_seeds=[], root_ca="", data_path_port=4789,
        networks=[],
    )  # fmt: skip


def plane_at(port, tmp_path, monkeypatch, network) -> DataPlane:
    settings = dataclasses.replace(Settings(), gossip_port=port, run_dir=tmp_path, dns_port=0)
    state = SavedState(
        node_id="n1", cluster_id="c1", role="worker", listen="127.0.0.1", listen_port=2377, advertise="127.0.0.1",
        advertise_port=2377, data_path="127.0.0.1", managers=[],
    )  # fmt: skip
    monkeypatch.setattr("swarm_agent.dataplane.data_plane.START_RETRY", 0.02)
    plane = DataPlane(state, settings)
    monkeypatch.setattr(plane, "_network_part", lambda: network)
    return plane


async def test_a_gossip_port_in_use_only_delays_the_start(tmp_path, monkeypatch):
    blocker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    blocker.bind(("127.0.0.1", 0))
    plane = plane_at(blocker.getsockname()[1], tmp_path, monkeypatch, NoKernel())
    plane.welcome(welcome())
    await asyncio.sleep(0.1)
    assert not plane._started.is_set()
    blocker.close()
    async with asyncio.timeout(5):
        await plane._started.wait()
    await plane.stop(leave=False)


async def test_leaving_during_the_start_frees_the_gossip_port_for_the_next_cluster(tmp_path, monkeypatch):
    class SlowKernel(NoKernel):
        def __init__(self):
            self.asked, self.stopped = asyncio.Event(), False

        async def start(self):
            self.asked.set()
            await asyncio.Event().wait()

        async def stop(self):
            self.stopped = True

    port = free_port()
    for _ in range(3):
        kernel = SlowKernel()
        plane = plane_at(port, tmp_path, monkeypatch, kernel)
        plane.welcome(welcome())
        async with asyncio.timeout(10):
            await kernel.asked.wait()  # gossip has its port by now
        await plane.stop(leave=True)
        assert kernel.stopped


async def test_leaving_before_any_welcome_removes_what_an_earlier_process_built(tmp_path, monkeypatch):
    class Built(NoKernel):
        removed = False

        async def remove_all(self):
            self.removed = True

    (tmp_path / "network.tables").touch()
    for leave in (False, True):
        kernel = Built()
        await plane_at(free_port(), tmp_path, monkeypatch, kernel).stop(leave=leave)
        assert kernel.removed == leave


async def test_a_task_without_cluster_networks_is_not_announced(tmp_path, monkeypatch):
    plane = plane_at(free_port(), tmp_path, monkeypatch, NoKernel())
    plane.welcome(welcome())
    await plane._started.wait()
    await plane.activate(EndpointRow("t1", "s1", "web", 1, "c1", ()))
    announced = list(plane.parts.gossip.rows(ENDPOINTS))
    await plane.stop(leave=False)
    assert announced == []


async def test_gossip_starts_with_the_seeds_of_the_latest_welcome(tmp_path, monkeypatch):
    """Regression: the seeds of a Welcome that arrived during the start were dropped."""
    plane = plane_at(free_port(), tmp_path, monkeypatch, NoKernel())
    plane.welcome(replace(welcome(), gossip_seeds=["127.0.0.1:1"]))
    plane.welcome(replace(welcome(), gossip_seeds=["127.0.0.1:2"]))
    await plane._started.wait()
    seeds = plane.parts.gossip.core.sync.seeds
    await plane.stop(leave=False)
    assert seeds == (("127.0.0.1", 2),)


async def test_other_hosts_keep_the_endpoint_and_peer_rows_of_a_restarted_agent(tmp_path, monkeypatch):
    replica, seen = RowLog("n1"), []
    for epoch in (1, 2):
        plane = plane_at(free_port(), tmp_path, monkeypatch, NoKernel())
        await plane.activate(
            EndpointRow("t1", "s1", "web", 1, "c1", (AddressRow("net", "10.57.1.5", "02:42:0a:39:01:05"),))
        )
        plane.welcome(replace(welcome(), peers=[PeerRow("net", "10.57.1.2", "02:42:0a:39:01:02")]))
        await plane._started.wait()
        changes = plane.parts.gossip.core.rows.own.delta_since(0, 0).rows
        await plane.stop(leave=False)
        replica.switch(epoch)
        seen.clear()
        for change in changes:
            replica.merge_record(Record("n1", epoch, change.seq, change.table, change.key, change.value, ()))
            seen.append(tuple(row.key for table in (ENDPOINTS, PEERS) for row in replica.rows(table)))
    assert set(seen) == {("t1", "net")}
