"""A leader that stops in order keeps its tasks while its agent restarts. One that dies loses them at once."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from swarm_agent.manager.leader import Leader
from swarm_agent.model.objects import Cluster, Node, NodeStatus
from swarm_agent.raft.settings import MemberStatus, Status
from tests.memory_store import memory_store
from tests.sim.virtual_time import clock, run


@pytest.mark.parametrize(("predecessor", "seconds"), [(1, 15), (0, 3)], ids=["handed over", "elected"])
def test_the_time_until_the_previous_leader_is_down(predecessor, seconds):
    async def main():
        store = memory_store()
        before = Node(id="before", raft_id=1, status=NodeStatus(state="ready"))
        await store.update(lambda tx: [tx.create(one) for one in (Cluster(id="c"), before)])
        status = Status(2, 2, 2, True, 1, 1, 1, 1, (MemberStatus(1, "a", False, False, 1),))
        raft = SimpleNamespace(predecessor=predecessor, status=lambda: status, on_membership=lambda call: lambda: None)
        leader = Leader(store, rng=random.Random(1), clock=clock, raft=raft, liveness=lambda node: False)
        await leader.start()
        await asyncio.sleep(seconds - 1)
        assert store.view().get(Node, "before").status.state == "ready"
        await asyncio.sleep(2)
        assert store.view().get(Node, "before").status.state == "down"
        await leader.stop()

    run(main())
