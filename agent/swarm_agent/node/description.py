"""Keeps a node's description of itself current: engine, kernel, disks, agent, certificate, addresses and ports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from swarm_agent import __version__
from swarm_agent.dataplane.host_use import host_uses
from swarm_agent.model import levels
from swarm_agent.model.host import reboots
from swarm_agent.model.network.encryption import described
from swarm_agent.model.objects import AgentDescription, NodeDescription
from swarm_agent.model.report.host_use import HostUse
from swarm_agent.network.kernel import docker_proxy, wireguard

from . import host_ports, reboot_need
from .local_node import LocalNode
from .workload import Workload

AGENT = AgentDescription(version=__version__, feature_level=levels.CURRENT)
VERSION_LABEL = "swarm.agent.version"  # an engine label, because the docker CLI drops fields that it does not know
INTERVAL = 20.0  # seconds between checks of the engine's resources, labels and plugins; Swarm's period


class Describer:
    """Holds the latest description. `watch` calls `changed()` after each change."""

    def __init__(self, node: LocalNode, workload: Workload, changed: Callable[[], None]) -> None:
        self._node = node
        self._workload = workload
        self._changed = changed
        self._of_host = NodeDescription()
        self.host_uses: list[HostUse] = []
        self._listening: set[str] = set()
        self._proxied: set[str] = set()  # an agent that has just started does not know its predecessor's proxies yet

    @property
    def description(self) -> NodeDescription:
        engine = self._of_host.engine
        engine = replace(engine, labels={**engine.labels, VERSION_LABEL: __version__})
        tls_info, encryption = self._node.certificates.current.tls_info, self._workload.data_plane.encryption
        return replace(self._of_host, engine=engine, tls_info=tls_info, agent=AGENT, encryption=encryption)

    async def refresh(self, patience: float | None = None) -> bool:
        """Ask engine and kernel again; the engine gets `patience` seconds. Returns whether anything changed."""
        before = self._of_host, self.host_uses
        self._of_host, self.host_uses = await self._read(patience)
        return before != (self._of_host, self.host_uses)

    async def watch(self, *, at_once: bool = False) -> None:
        """Refresh until cancelled."""
        await asyncio.sleep(0 if at_once else INTERVAL)
        while True:
            await self.report_changes()
            await asyncio.sleep(INTERVAL)

    async def report_changes(self) -> None:
        if await self.refresh():
            self._changed()

    async def _read(self, patience: float | None) -> tuple[NodeDescription, list[HostUse]]:
        worker, state = self._workload.worker, self._node.state
        lacking = await asyncio.to_thread(wireguard.available)
        uses, of_engine = await asyncio.gather(
            host_uses(worker.engine, state.advertise, state.data_path, before=self.host_uses), worker.describe(patience)
        )
        if reason := await asyncio.to_thread(self._tend_host):
            engine = replace(of_engine.engine, labels={**of_engine.engine.labels, reboots.NEEDED: reason})
            of_engine = replace(of_engine, engine=engine)
        short = await self._workload.upkeep.check_disks(worker.data_root())
        return described(replace(of_engine, short_disks=short, ports=await self._ports()), lacking), uses

    def _tend_host(self) -> str:
        """Keep the disk reserve, and return why the host needs a reboot. One thread does both, to save a wake-up."""
        self._workload.keep_reserve()
        return reboot_need.reason()

    async def _ports(self) -> list[str]:
        before = self._listening
        of_tasks = self._list_ports_of_tasks()  # a task may end or start meanwhile
        self._listening = await asyncio.to_thread(host_ports.listening)
        if self._listening != before:
            self._proxied = set(map(str, await asyncio.to_thread(docker_proxy.find_proxies)))
        return host_ports.reported(self._listening, before, of_tasks | self._list_ports_of_tasks() | self._proxied)

    def _list_ports_of_tasks(self) -> set[str]:
        return self._workload.worker.host_ports() | self._workload.data_plane.proxied_ports
