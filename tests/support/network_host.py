"""One host of the network test bed: a NetworkReconciler in the network namespace that it is started in.

It reads one command per line from standard input and answers each with one line on standard output. Without an engine
socket, it creates engine networks as an engine would: a bridge with the gateway address, and firewall rules that
masquerade outgoing container traffic.
"""

from __future__ import annotations

import asyncio
import base64
import logging
import os
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import msgspec

from swarm_agent.identity.addresses import is_here
from swarm_agent.network import reconciler as driver
from swarm_agent.network import saved_tables
from swarm_agent.network.kernel import wireguard
from swarm_agent.network.plan.state import EngineNetwork
from swarm_agent.network.plan.tables import HeldPort, NetworkTables, NetworkUnavailable
from swarm_agent.network.reconciler import NetworkReconciler
from swarm_agent.system import resolvers


class BridgeMaker:
    """Engine networks without an engine."""

    def __init__(self, path: Path) -> None:
        self._path = path  # an engine knows its networks after a restart of the agent
        self._networks: dict[str, EngineNetwork] = {}
        if path.exists():
            self._networks = msgspec.json.decode(path.read_bytes(), type=dict[str, EngineNetwork])

    async def list(self) -> dict[str, EngineNetwork]:
        return dict(self._networks)

    async def create(self, network: EngineNetwork) -> EngineNetwork:
        prefix = network.subnet.partition("/")[2]
        rules = [f"iptables {rule.format('-A')}" for rule in firewall(network)]
        for command in (
            f"ip link add {network.bridge} mtu {network.mtu} type bridge",
            f"ip addr add {network.gateway}/{prefix} dev {network.bridge}",
            f"ip link set {network.bridge} up",
            *(
                [f"ip addr add {network.gateway6}/{network.subnet6.partition('/')[2]} dev {network.bridge}"]
                if network.subnet6
                else []
            ),
            *rules,
        ):
            await asyncio.to_thread(subprocess.run, command.split(), check=True)
        self._networks[network.network_id] = network
        self._path.write_bytes(msgspec.json.encode(self._networks))
        return replace(network)

    async def remove(self, network: EngineNetwork, force: bool) -> None:
        self._networks.pop(network.network_id, None)
        self._path.write_bytes(msgspec.json.encode(self._networks))
        for rule in firewall(network):  # a test may have flushed it
            await asyncio.to_thread(subprocess.run, ["iptables", *rule.format("-D").split()], capture_output=True)
        await asyncio.to_thread(subprocess.run, ["ip", "link", "del", network.bridge], check=True)

    async def evict(self, network: EngineNetwork) -> None:
        await self.remove(network, force=True)

    async def close(self) -> None:
        pass


def firewall(network: EngineNetwork) -> list[str]:
    return [
        f"-t nat {{}} POSTROUTING -s {network.subnet} ! -o {network.bridge} -j MASQUERADE",
        f"{{}} FORWARD -i {network.bridge} ! -o {network.bridge} -j ACCEPT",
        f"{{}} FORWARD -o {network.bridge} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    ]


async def main(node_id: str, underlay: str, engine_socket: str = "", memory: str = "", balancer: str = "auto") -> None:
    engine = None if engine_socket else BridgeMaker(Path(f"{memory}.networks"))
    scratch = tempfile.TemporaryDirectory()
    # A namespace shares the machine's files, but not its DNS servers.
    resolvers.RESOLV_CONF = resolvers.RESOLVED_CONF = Path(f"{memory or scratch.name}.resolv.conf")
    resolvers.of_engine = list
    manager = NetworkReconciler(
        node_id=node_id,
        underlay=underlay,
        behind_nat=not is_here(underlay),
        engine=engine,
        engine_socket=engine_socket,
        tables_file=Path(memory or f"{scratch.name}/tables"),
        balancer=balancer,
        held=(HeldPort("udp", 7953, "127.0.0.1"),),
    )
    await manager.start()
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        command, _, argument = line.strip().partition(" ")
        match command:
            case "update":
                tables = msgspec.msgpack.decode(base64.b64decode(argument), type=NetworkTables)
                applied = await manager.wait_applied(manager.update(tables), 60)
                print("applied" if applied else f"not applied: {'; '.join(manager.failures)}", flush=True)
            case "attach":
                try:
                    print(await manager.attach(argument), flush=True)
                except NetworkUnavailable as error:
                    print(error, flush=True)
            case "repairs":
                print(manager.counters["repairs"], flush=True)
            case "key":
                print(manager.public_key, flush=True)
            case "wireguard-peers":
                device = await asyncio.to_thread(wireguard.read_device)
                print(*(peer.key for peer in device.peers), flush=True)
            case "encryption":
                print(msgspec.json.encode(manager.encryption).decode(), flush=True)
            case "remove":
                await manager.remove_all()
                print("removed", flush=True)
    await manager.stop()


if __name__ == "__main__":
    patience = int(os.environ.get("PATIENCE", "1"))
    # On an emulated processor, three hosts that check every second would use all the CPU time.
    driver.CHECK_PERIOD *= max(1.0, patience / 4)
    saved_tables.SETTLE *= patience  # a test's requests must end before the saved rows expire
    logging.basicConfig(format=f"{sys.argv[1]} %(message)s", level=logging.INFO)
    asyncio.run(main(*sys.argv[1:]))
