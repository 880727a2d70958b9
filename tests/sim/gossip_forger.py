"""Forges messages from members that need not exist, for scenarios that depend on a single message."""

from __future__ import annotations

from swarm_agent.gossip import messages as m
from swarm_agent.gossip.seal import Keyring, PacketSealer

from .gossip_world import KEY, Node, World


class Forger:
    """A sender that has the key and sends any message that a test needs."""

    def __init__(self, world: World, id: str = "forger") -> None:
        self.world = world
        self.id = id
        self.sealer = PacketSealer(Keyring(b"world", [KEY]))

    def say(self, to: Node, *messages: m.Message, header: m.Header | None = None) -> None:
        start = m.begin(header or m.Header(self.id, 0, 0, 0, 0))
        packet = self.sealer.seal(m.pack(start, [m.encode(message) for message in messages]))
        to.core.receive(self.world.now, ("10.9.9.9", 7946), packet)
        self.world._after(to)


def lone(world: World, *members: tuple[str, int]) -> Node:
    """Start a node that knows these members. None of them answers."""
    node = world.start("n0")
    for number, (id, incarnation) in enumerate(members):
        world.true_incarnation[id] = 10**9
        alive = m.Alive(id, incarnation, "10.8.0.1", 1000 + number, incarnation, b"")
        world.do("n0", lambda core, alive=alive: core.membership.alive(alive))
    return node
