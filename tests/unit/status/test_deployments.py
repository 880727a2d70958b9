"""The page's deployments follow the stacks' histories."""

from __future__ import annotations

from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.status.deployments import LONGEST, NEWEST
from swarm_agent.status.tracker import OverviewTracker
from tests.unit.status.test_tracker import World


async def test_the_page_follows_a_deployment() -> None:
    world = await World().start()
    await world.put(Deployment(id="one", stack="shop", number=1, user="\u202e" + "u" * 999, commit="0a1b2c3-dirty"))
    [row] = world.look().deployments.values()
    assert (row.stack, row.number, row.user, row.commit) == ("shop", 1, "u" * (LONGEST - 1), "0a1b2c3-dirty")
    assert row.time == world.get(Deployment, "one").created_at
    await world.put(Deployment(id="one", stack="shop", number=1, result=DeploymentResult.FAILED))
    assert world.look().deployments["one"].result == "failed"
    await world.store.update(lambda tx: tx.delete(Deployment, "one"))
    assert world.look().deployments == {"one": None}


async def test_a_new_page_gets_the_newest_of_each_stack() -> None:
    world = await World().start()
    shop = [Deployment(id=str(number), stack="shop", number=number) for number in range(30, 0, -1)]
    await world.put(Deployment(id="blog", stack="blog", number=1), *shop)
    tracker = OverviewTracker("host1")
    list(tracker.load(world.store.view(), [], now=0, has_leader=True))
    assert set(tracker.state(0).deployments) == {"blog", *(one.id for one in shop[:NEWEST])}
