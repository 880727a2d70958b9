"""A key holder forges rows in another node's name. After it stops, all hosts soon have the correct rows again."""

from __future__ import annotations

import pytest

from swarm_agent.gossip import messages as m

from .gossip_world import World
from .test_gossip_bugs import Forger

FORGED = {
    "a later process": lambda epoch: m.Record("n2", epoch + 50_000, 1, "t", "k", b"false"),
    "a later process that has said nothing": lambda epoch: m.Record("n2", epoch + 50_000, 10**9, "t", "x", None),
    "a later change": lambda epoch: m.Record("n2", epoch, 10**9, "t", "k", b"false"),
    "all rows anew": lambda epoch: m.Delta("n2", epoch, 0, 10**6, (m.DeltaRow(10**6, "t", "k", b"false"),)),
    "no rows at all": lambda epoch: m.Delta("n2", epoch, 0, 10**6, ()),
}


@pytest.mark.parametrize("forged", FORGED)
def test_forged_rows_do_not_last(forged: str) -> None:
    world = World(forged, check=False)
    world.cluster(3)
    world.publish("n2", "k", b"true")
    world.settle()
    epoch = world.nodes["n2"].core.context.me.info.epoch
    Forger(world).say(world.nodes["n1"], FORGED[forged](epoch))
    world.run(60)
    for id in ("n0", "n1"):
        rows = world.nodes[id].core.rows
        assert [(row.owner, row.value) for row in rows.rows("t")] == [("n2", b"true")], id
        assert not rows.log("n2").behind, id


def test_a_forged_header_is_forgotten() -> None:
    """The header claims more changes of n2 than exist."""
    world = World("header", check=False)
    world.cluster(3)
    world.publish("n2", "k", b"true")
    world.settle()
    me, forger = world.nodes["n2"].core.context.me, Forger(world, "n2")
    for sequence in (2**62, 1000):
        forger.say(world.nodes["n1"], m.Who(), header=m.Header("n2", me.incarnation, me.info.epoch, sequence, 0))
    world.run(60)
    log = world.nodes["n1"].core.rows.log("n2")
    assert not log.behind and log.highest == world.nodes["n2"].core.rows.own.version
