"""The status names a move from Compose that its client has left."""

import time

from swarm_agent.model import times
from swarm_agent.model.objects import Config
from swarm_agent.model.specs import ConfigSpec
from swarm_agent.status import moves
from swarm_client.rules.locks import name_lock
from tests.unit.status.test_tracker import World


def config(name, **labels):
    return Config(id=name, spec=ConfigSpec(name=name, labels=labels))


async def test_a_record_without_a_lock_is_one_problem():
    world = await World().start()
    await world.put(config("shop.move-1"), config("shop.move-2"), config("blog.move-1", owner="a stack"))
    [problem] = world.look().summary.problems
    assert (problem.name, problem.text) == ("stack shop", "its move from Compose is unfinished")
    assert problem.reason.endswith("config rm shop.move-1 shop.move-2")


async def test_a_move_is_no_problem_until_its_lock_expires():
    world = await World().start()
    await world.put(config("shop.move-1"), config(name_lock("shop")))
    view, now = world.store.view(), time.time_ns()
    assert not list(moves.find_problems(view, now))
    assert list(moves.find_problems(view, now + 31 * times.SECOND))
