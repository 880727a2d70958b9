"""A cluster created by older agents starts to sign its rows when all nodes support signatures."""

from __future__ import annotations

import asyncio

from swarm_agent.manager.dispatcher.row_signing import RowSigning
from swarm_agent.model.objects import Cluster, Network, NetworkAttachment, Node, NodeDescription
from swarm_agent.model.session import DataPath, Hello
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.store.store import Store
from tests.memory_store import memory_store
from tests.sim.virtual_time import run
from tests.unit.manager.dispatcher_world import Peer, World, simulate, task
from tests.unit.node.two_managers import until


def cluster(store: Store) -> Cluster:
    return next(iter(store.view().all(Cluster)))


def test_once_all_nodes_are_ready_the_key_is_created_and_then_signatures_are_required() -> None:
    async def main() -> None:
        store, ready = memory_store(), False
        await store.update(lambda tx: tx.create(Cluster(id="c")))
        signing = RowSigning(store, lambda: ready, grace=0.05)
        await signing.start()
        try:
            await asyncio.sleep(0.2)
            assert cluster(store).row_key == ""
            ready = True
            await until(lambda: cluster(store).row_key)
            assert not cluster(store).rows_signed
            key = cluster(store).row_key
            await until(lambda: cluster(store).rows_signed)
            assert cluster(store).row_key == key
        finally:
            await signing.stop()

    run(main())


def test_signing_waits_for_an_old_agent_and_then_nodes_receive_signatures() -> None:
    async def scenario(world: World) -> None:
        placed = [NetworkAttachment(network=Network(id="n1"), addresses=["10.0.1.5/24"])]
        await world.create(task("t", "new", networks_attachments=placed))
        await world.join("old")
        assert not world.dispatcher.all_know_signatures()
        peers = []
        for name in ("old", "new"):  # the node "old" has been upgraded
            if name == "new":
                await world.create(Node(id=name))
            peers.append(Peer(world.dispatcher, name))
            hello = Hello(description=NodeDescription(), advertise="10.9.0.1", data_path=DataPath("10.9.0.1"))
            peers[-1].say(hello)
            await peers[-1].welcome()
            assert (await peers[-1].assignments()).signatures == {}
        assert world.dispatcher.all_know_signatures()
        await world.change(Cluster, "cluster", row_key=new_key())
        assert (await peers[-1].welcome()).membership
        again = await peers[-1].assignments()
        assert again.complete and again.signatures.keys() == {"t"}

    simulate(scenario)
