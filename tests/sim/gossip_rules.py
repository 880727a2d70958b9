"""Invariants of a gossip world, checked on a node after each of its events.

Only a member itself raises its incarnation, and a stored incarnation never decreases. No member is declared dead
without a suspicion, or marked as left without a leave message. Queues and health scores stay within their limits. Every
stored row was written by its owner.

A node with few members is checked completely. In a large world that would cost more than the protocol itself. There,
each check covers the members that the event touched. Every FULL_EACH events, it covers all members that the node ever
touched.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from swarm_agent.gossip.core import GossipCore
from swarm_agent.gossip.members import Peer
from swarm_agent.gossip.types import State

from .gossip_shared import SharedMembers

if TYPE_CHECKING:
    from .gossip_world import Node, World

FEW = 24
FULL_EACH = 512


def own_records(node: Node) -> Iterable[Peer]:
    """The node's member records, except those that it still shares with all other nodes."""
    members = node.core.context.members
    return members.changed() if isinstance(members, SharedMembers) else members


class Touched:
    """Records the members that a core looked up since the last check. An event can change only those."""

    def __init__(self, core: GossipCore) -> None:
        self.ids: set[str] = set()
        self.events = 0
        members = core.context.members
        get = members.get

        def watched(id: str) -> Peer | None:
            self.ids.add(id)
            return get(id)

        members.get = watched  # type: ignore[method-assign]


def witness(world: World, node: Node, subject: str, old: State | None, new: State) -> None:
    """Record and check a change of a member's state that the node reported."""
    peer = node.core.context.members.get(subject)
    if new is State.SUSPECT and peer is not None:
        world.accused[subject] = max(world.accused.get(subject, 0), peer.incarnation)
    if new is State.DEAD and old is not None:
        world.deaths.append((world.now, node.id, subject))
        if peer is not None:
            world.verdicts.setdefault((subject, peer.incarnation), world.now)
        if world.check:
            assert subject in world.accused, f"{subject} died at {node.id} though nobody suspected it"
    if new is State.LEFT and world.check and old is not None:
        assert subject in world.said_farewell, f"{subject} left without a farewell"


def check(world: World, node: Node) -> None:
    """Check the invariants after an event of this node."""
    context = node.core.context
    world.true_incarnation[node.id] = max(world.true_incarnation.get(node.id, 0), context.me.incarnation)
    assert max(context.queue.lengths().values()) <= world.config.queue_limit
    assert 0 <= context.awareness.score < world.config.awareness_max
    touched = node.touched
    touched.events += 1
    whole = context.members.live_count <= FEW or touched.events % FULL_EACH == 0
    ids, touched.ids = touched.ids, set()
    peers: Iterable[Peer | None] = own_records(node) if whole else [context.members.get(id) for id in ids]
    for peer in peers:
        if peer is not None:
            _check_peer(world, node, peer)
    touched.ids.clear()
    rows = node.core.rows
    for log in rows.logs() if whole else [rows.log(id) for id in ids if id in world.history]:
        if log is not None and log.owner != node.id and log.owner in world.history:
            truth = world.history[log.owner]
            for (table, key), entry in log.entries.items():
                if table:
                    assert truth[(entry.epoch, entry.sequence)] == (table, key, entry.value)


def _check_peer(world: World, node: Node, peer: Peer) -> None:
    assert peer.incarnation >= node.highest.get(peer.id, 0), f"{node.id} lowered the incarnation of {peer.id}"
    assert peer.incarnation <= world.true_incarnation[peer.id], f"{node.id} raised that of {peer.id}"
    assert peer.info.incarnation <= peer.incarnation
    assert (peer.suspicion is not None) == (peer.state is State.SUSPECT)
    node.highest[peer.id] = peer.incarnation


def check_complete(world: World, node: Node) -> None:
    """Check the watermark's guarantee: every change up to it is stored, or replaced by a newer one."""
    for log in node.core.rows.logs():
        told = world.history.get(log.owner, {})
        for (epoch, sequence), (table, key, _) in told.items():
            if epoch == log.epoch and sequence <= log.watermark:
                entry = log.entries.get((table, key))
                if entry is None:  # a withdrawal whose tombstone is not kept
                    last = max(n for (e, n), (t, k, _) in told.items() if (e, t, k) == (epoch, table, key))
                    assert told[(epoch, last)][2] is None
                else:
                    assert (entry.epoch, entry.sequence) >= (epoch, sequence)
