"""The backup parts of a cluster in one process: the real API, leader's loop, jobs, TLS and restic, on loopback.

A volume is a plain folder that no container uses. The test moves the leader's clock."""

import asyncio
import datetime
import shutil
import time
from collections import Counter

from swarm_agent.backups.host import HostBackups
from swarm_agent.backups.sync_protocol import GREETING
from swarm_agent.gossip.seal import Keyring
from swarm_agent.gossip.streams import StreamServer
from swarm_agent.manager.backups import survivors
from swarm_agent.manager.backups.orders import build_orders
from swarm_agent.model import times
from swarm_agent.model.objects import AgentDescription, Node, NodeDescription, NodeStatus
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.pki import authority
from swarm_agent.pki.files import NodeCertificate
from tests.support.volume_hosts import NOW, ROOT
from tests.support.waiting import PATIENCE


class BackupHost:
    def __init__(self, cluster, name):
        self.cluster, self.name, self.address = cluster, name, f"127.0.0.{int(name[-1]) + 1}"
        self.home = cluster.folder / name / "swarm-volumes"
        self.home.mkdir(parents=True)
        self.repository = self.home / "repositories/db"
        key = authority.new_key()
        request, identity = authority.new_signing_request(key), authority.Identity(name, "worker", "cluster1")
        self.certificate = NodeCertificate(ROOT.cert, ROOT.issue(request, identity, NOW, datetime.timedelta(1)), key)
        self.backups = self.orders = None

    async def root(self):
        return self.home

    async def data_of(self, volume_id, generation):
        return self.cluster.data

    async def save_state(self, secret):
        async def chunks():
            yield b"the state at %d" % self.cluster.bench.now

        return chunks()

    async def start(self):
        cluster, guests = self.cluster, {GREETING: lambda *arguments: self.backups.repositories.serve(*arguments)}
        self._streams = StreamServer(Keyring(b"cluster1", [bytes(32)]), lambda message: b"", Counter(), guests)
        self._server = await asyncio.start_server(self._streams.handle, self.address, cluster.port)
        cluster.port = self._server.sockets[0].getsockname()[1]
        self.backups = HostBackups(
            cluster.engine, self, self._report, lambda: self.certificate, cluster.port, self.save_state
        )
        await cluster.bench.change(Node, self.name, status=NodeStatus(state="ready", addr=self.address))

    def _report(self, report):
        self.cluster.bench.reports.add(self.name, report)

    async def stop(self):
        """End the agent. The leader does not notice."""
        if self.backups is not None:
            self._server.close()
            await self._streams.close()
            await self.backups.stop()
            self.backups = self.orders = None
            self.cluster.bench.reports.forget(self.name)

    async def lose(self):
        await self.stop()
        await self.cluster.bench.power(self.name, "down")

    async def wipe(self, part=""):
        shutil.rmtree(self.repository / part)
        await self.backups.repositories.look()


class BackupCluster:
    """`bench` is the leader's side (tests/unit/backups/bench.py)."""

    def __init__(self, bench, engine, folder):
        self.bench, self.engine, self.folder, self.port, self.hosts = bench, engine, folder, 0, {}
        self.data = folder / "data"
        self.data.mkdir()

    async def add(self, name):
        if self.bench.store.view().get(Node, name) is None:
            about = NodeDescription(hostname=name, agent=AgentDescription(feature_level=4))
            node = Node(id=name, spec=NodeSpec(availability="active"), description=about)
            await self.bench.store.update(lambda tx: tx.create(node))
        self.hosts[name] = BackupHost(self, name)
        await self.hosts[name].start()
        return self.hosts[name]

    async def remove(self, name):
        await self.hosts.pop(name).stop()
        await self.bench.store.update(lambda tx: tx.delete(Node, name))

    async def until(self, fact):
        """Pass the messages until `fact()` is true. It fails when the store has stood still for long."""
        index, deadline = -1, 0.0
        while True:
            await self.bench.wait(SECOND // 50)
            view = self.bench.store.view()
            for host in self.hosts.values():
                if host.backups and (orders := build_orders(view, view.get(Node, host.name))) not in (
                    None,
                    host.orders,
                ):
                    host.orders = orders
                    host.backups.order(orders)
            if fact():
                return
            if view.index != index:
                index, deadline = view.index, time.monotonic() + 180 * PATIENCE
            assert time.monotonic() < deadline, self.bench.state()
            await asyncio.sleep(0.02)

    async def leave_second_of_last_backup(self, name):
        """Below level 5, backups have no numbers and sort by whole seconds. The quick restic can make two in one."""
        state = self.bench.state(name)
        if state and state.last and not state.last.number:
            await self.until(lambda: times.now()[:19] != state.last.time[:19])

    async def settle(self, seconds=10, name="db"):
        """Let this time pass, and all copy jobs end."""
        await self.leave_second_of_last_backup(name)
        await self.until(
            lambda: all(it.backups.repositories.found is not None for it in self.hosts.values() if it.backups)
        )
        for step in (seconds, 10, 10):
            await self.bench.wait(step * SECOND)
            await self.until(lambda: self.bench.state(name).job is None)

    async def job(self, action, name="db", **request):
        await self.leave_second_of_last_backup(name)
        started = await self.bench.call("POST", f"/swarm-agent/v1/volumes/{name}/{action}", request)
        await self.until(lambda: started["Job"] in [it.job for it in self.bench.state(name).outcomes])
        return self.bench.state(name).outcomes[0]

    async def back_up(self, text="rows"):
        (self.data / "file").write_text(text)
        outcome = await self.job("backups")
        assert not outcome.error
        return outcome.snapshot

    async def move(self, host):
        generation = self.bench.volume().generation + 1
        await self.bench.change(Volume, "db", node_id=host.name, hostname=host.name, generation=generation)

    def holders(self):
        return {host for host in self.hosts.values() if host.backups and (host.repository / "config").exists()}

    def roles(self):
        """The owner, the peer and the third host."""
        owner = self.hosts[self.bench.volume().node_id]
        (peer,), (third,) = self.holders() - {owner}, set(self.hosts.values()) - self.holders()
        return owner, peer, third

    def survivor(self, lost):
        return survivors.find_volume_backup(self.bench.store.view(), "db", lost.name)
