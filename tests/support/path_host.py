"""One host of the network test bed that also gossips and probes its paths, with shorter rounds. See network_host.py."""

import asyncio
import base64
import logging
import socket
import sys
from pathlib import Path

import msgspec
from network_host import BridgeMaker

from swarm_agent.dataplane.probes import watch
from swarm_agent.dataplane.probes.monitor import PathMonitor
from swarm_agent.gossip import GossipNode
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.network.reconciler import NetworkReconciler
from swarm_agent.system import resolvers

GOSSIP_PORT = 7946


async def main(node_id, underlay, _engine_socket, memory, balancer):
    resolvers.RESOLV_CONF = resolvers.RESOLVED_CONF = Path(f"{memory}.resolv.conf")
    resolvers.of_engine = list
    socket.gethostname = lambda: node_id
    engine = BridgeMaker(Path(f"{memory}.networks"))
    network = NetworkReconciler(
        node_id=node_id, underlay=underlay, engine=engine, tables_file=Path(memory), balancer=balancer
    )
    gossip = GossipNode(node_id, (underlay, GOSSIP_PORT), (underlay, GOSSIP_PORT), "bed", [bytes(32)])
    tables = NetworkTables()

    def refresh():
        gossip.mark_applied(gossip.snapshot())
        return network.update(paths.marked(tables))

    paths = PathMonitor(node_id, refresh)
    await network.start()
    await gossip.start()
    gossip.on_change(refresh)
    gossip.baseline()
    paths.start(gossip, network.last_round, underlay)
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, _, argument = line.strip().partition(" ")
        match command:
            case "update":
                tables = msgspec.msgpack.decode(base64.b64decode(argument), type=NetworkTables)
                gossip.set_seeds((address, GOSSIP_PORT) for address in tables.hosts.values() if address != underlay)
                applied = await network.wait_applied(refresh(), 60)
                print("applied" if applied else f"not applied: {'; '.join(network.failures)}", flush=True)
            case "join":
                print(await gossip.join([(address, GOSSIP_PORT) for address in tables.hosts.values()]), flush=True)
            case "key":
                print(network.public_key, flush=True)
            case "faults":
                print(msgspec.json.encode(await paths.faults()).decode(), flush=True)
            case "unreached":
                print(*sorted(network.last_round()[0].unreached), flush=True)
            case "remove":
                await network.remove_all()
                print("removed", flush=True)


if __name__ == "__main__":
    watch.CALM, watch.QUICK = 0.2, 0.1
    logging.basicConfig(format=f"{sys.argv[1]} %(message)s", level=logging.INFO)
    asyncio.run(main(*sys.argv[1:]))
