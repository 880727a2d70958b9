"""What starts again after a clock was ahead: the loops of a real manager role, and the agent."""

import asyncio

from msgspec.structs import replace

from swarm_agent.model import times
from swarm_agent.model.objects import Node
from swarm_agent.node.clock_watch import restart_when_set_back
from tests.sim import virtual_time
from tests.support.waiting import until


async def test_a_new_leader_repairs_the_time_and_leads_with_new_loops(two, caplog):
    caplog.set_level("INFO")
    first, second = (manager.role for manager in two)
    future = "2999-01-01T00:00:00.000000000Z"
    await first.store.update(lambda tx: tx.redate(replace(tx.create(Node(id="gone")), updated_at=future)))
    await until(lambda: len(first.raft.membership.voters) == 2)
    caplog.clear()
    await first.raft.members.transfer_leadership()
    await until(lambda: caplog.text.count("this manager is now the leader") == 2)
    assert second.is_leader and second.dispatcher is not None
    assert second.store.view().get(Node, "gone").updated_at <= times.now()


def test_the_agent_restarts_only_if_gossip_would_refuse_its_start():
    async def main():
        hours, restarts = [100], []
        watch = asyncio.create_task(restart_when_set_back(lambda: restarts.append(hours[0]), lambda: hours[0] * 3600))
        for hour in (100, 148, 100, 77, 52):
            hours[0] = hour
            await asyncio.sleep(60)
        await watch
        assert restarts == [52]

    virtual_time.run(main())
