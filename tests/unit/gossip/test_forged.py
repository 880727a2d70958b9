"""Facts that a key holder forges. The victim can always refute them, and they add no members."""

from __future__ import annotations

import random

from swarm_agent.gossip import messages as m
from swarm_agent.gossip.config import GossipConfig
from swarm_agent.gossip.context import GossipContext
from swarm_agent.gossip.core import CLOCKS_DIFFER, GossipCore
from swarm_agent.gossip.seal import Keyring, PacketSealer
from swarm_agent.gossip.types import State

NOW = 1_800_000_000_000  # milliseconds since 1970, when all nodes start
RING = Keyring(b"lab", [bytes(32)])
SENDER = ("10.0.0.9", 7946)


def core(id: str = "n1", **more: object) -> GossipCore:
    me = m.Alive(id, NOW, "10.0.0.1", 7946, NOW, b"")
    made = GossipCore(GossipContext(me, RING, GossipConfig(), random.Random(1), 0.0), **more)  # type: ignore[arg-type]
    made.set_wall_clock(NOW)
    made.start(0.0)
    return made


class Liar:
    """Sends arbitrary messages in the name of n9."""

    def __init__(self) -> None:
        self._sealer = PacketSealer(RING)

    def tell(self, victim: GossipCore, *messages: m.Message, now: float = 1.0) -> None:
        header = m.begin(m.Header("n9", NOW, NOW, 0, 0))
        victim.receive(now, SENDER, self._sealer.seal(m.pack(header, [m.encode(message) for message in messages])))


def honest(id: str = "n2", **more: object) -> m.Alive:
    return m.Alive(id, NOW, "10.0.0.2", 7946, NOW, b"", **more)  # type: ignore[arg-type]


def test_an_accusation_from_the_future_is_ignored_and_others_can_be_refuted() -> None:
    victim, liar = core(), Liar()
    liar.tell(victim, honest())
    latest = NOW + CLOCKS_DIFFER
    for incarnation in (2**63 - 1, latest + 1):
        liar.tell(victim, m.Suspect("n2", incarnation, "n9"), m.Dead("n2", incarnation, "n2"))
        assert victim.context.members.get("n2").state is State.ALIVE
        liar.tell(victim, m.Suspect("n1", incarnation, "n9"))
        assert victim.context.me.incarnation == NOW
    liar.tell(victim, m.Dead("n1", latest, "n9"))
    assert victim.context.me.incarnation == latest + 1
    # Other nodes reject this incarnation as too new. They accept it 1 ms later.
    other, witness = core("n3"), Liar()
    witness.tell(other, victim.context.me.info)
    assert other.context.members.get("n1") is None
    other.set_wall_clock(NOW + 1)
    witness.tell(other, victim.context.me.info)
    assert other.context.members.get("n1") is not None


def test_rows_forged_in_our_name_make_us_start_a_new_epoch() -> None:
    victim, liar = core(), Liar()
    victim.rows.publish("t", "k", b"true")
    forged = m.Delta("n1", NOW, 0, 10**6, (m.DeltaRow(10**6, "t", "k", b"false"),))
    liar.tell(victim, forged)
    assert victim.rows.own.version > (NOW, 10**6)
    assert [row.value for row in victim.rows.rows("t")] == [b"true"]


def test_only_admitted_members_are_accepted_from_packets_and_streams() -> None:
    victim, liar = core(admit=lambda fact: fact.id == "n2"), Liar()
    liar.tell(victim, honest(), *(honest(f"invented{number}") for number in range(20)))
    said = m.pack(m.begin(m.Header("n9", NOW, NOW, 0, 0)), [m.encode(honest("another"))], m.STREAM_FRAME)
    victim.serve(said)
    assert [peer.id for peer in victim.context.members] == ["n2"]
    assert victim.context.counters["unsigned_members"] == 21
