"""A cluster created by older agents starts to sign its rows when all nodes support signatures."""

from __future__ import annotations

import asyncio

from swarm_agent.manager.control import levels
from swarm_agent.manager.row_signing import GRACE, RowSigning
from swarm_agent.model.levels import V0_4
from swarm_agent.model.objects import Cluster, Network, NetworkAttachment, Node, NodeDescription
from swarm_agent.model.session import DataPath, Hello
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.store.store import Store
from tests.memory_store import memory_store
from tests.sim.virtual_time import run
from tests.unit.manager.dispatcher_world import Peer, World, simulate, task


def cluster(store: Store) -> Cluster:
    return next(iter(store.view().all(Cluster)))


def test_signatures_are_required_only_after_nodes_had_time_to_announce_them() -> None:
    async def main() -> None:
        store = memory_store()
        await store.update(lambda tx: tx.create(Cluster(id="c")))
        signing = RowSigning(store)
        await signing.start()
        try:
            await asyncio.sleep(3 * GRACE)
            assert not cluster(store).rows_signed
            await store.update(lambda tx: levels.raise_to(tx, V0_4))
            await asyncio.sleep(GRACE - 1)
            assert cluster(store).row_key and not cluster(store).rows_signed
            await asyncio.sleep(2)
            assert cluster(store).rows_signed
        finally:
            await signing.stop()

    run(main())


def test_nodes_receive_signatures_when_the_cluster_gets_its_key() -> None:
    async def scenario(world: World) -> None:
        placed = [NetworkAttachment(network=Network(id="n1"), addresses=["10.0.1.5/24"])]
        await world.create(task("t", "new", networks_attachments=placed))
        await world.join("old")
        peers = []
        for name in ("old", "new"):  # the node "old" has been upgraded
            if name == "new":
                await world.create(Node(id=name))
            peers.append(Peer(world.dispatcher, name))
            hello = Hello(description=NodeDescription(), advertise="10.9.0.1", data_path=DataPath("10.9.0.1"))
            peers[-1].say(hello)
            await peers[-1].welcome()
            assert (await peers[-1].assignments()).signatures == {}
        await world.change(Cluster, "cluster", row_key=new_key())
        assert (await peers[-1].welcome()).membership
        again = await peers[-1].assignments()
        assert again.complete and again.signatures.keys() == {"t"}

    simulate(scenario)
