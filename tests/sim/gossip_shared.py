"""Shares the initial member records between all nodes, so that a large gossip world fits into memory.

A cluster of N nodes holds N² member records. Nearly all of them never change and are equal on all nodes. Here each
core's member list starts as a view of one shared list. A record is copied when the core looks it up. Only read-only
passes (`iter`, `live`) get the shared record itself. The protocol code is unchanged: it sees a `MemberList` and a
`Digest`.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

from swarm_agent.gossip.core import GossipCore
from swarm_agent.gossip.members import Digest, MemberList, Peer
from swarm_agent.gossip.types import Address


class Common:
    """The member records that all nodes share at the start."""

    def __init__(self, cores: list[GossipCore], now: float) -> None:
        digest = Digest()
        self.peers: dict[str, Peer] = {}
        self.by_address: dict[Address, str] = {}
        for core in cores:
            me = core.context.me
            peer = Peer(me.info, me.incarnation, now)
            self.peers[me.id] = peer
            self.by_address[peer.address] = me.id
            digest.put(me.info, 0)
        self.ids = list(self.peers)
        self.parts, self.value = digest._parts, digest.value
        self._image = self._state()

    def give(self, core: GossipCore) -> None:
        """Give the core a view of the shared records."""
        context = core.context
        context.members = SharedMembers(context.rng, self, context.me.id)
        context.digest._parts = _Parts(self.parts)
        context.digest.value = self.value

    def check(self) -> None:
        """Assert that no core has modified the shared records."""
        assert self._state() == self._image

    def _state(self) -> list[tuple[Any, ...]]:
        return [tuple(getattr(peer, slot) for slot in Peer.__slots__) for peer in self.peers.values()]


class _Parts(dict[str, int]):
    """An overlay on a shared dictionary. A removed key is stored as 0, which is never a real hash."""

    __slots__ = ("_base",)

    def __init__(self, base: dict[str, int]) -> None:
        super().__init__()
        self._base = base

    def get(self, id: str, default: Any = None) -> Any:
        part = super().get(id)
        if part is None:
            part = self._base.get(id)
        return part or default

    def pop(self, id: str, default: Any = None) -> Any:
        part = self.get(id, default)
        self[id] = 0
        return part


class _Peers(dict[str, Peer]):
    """A node's own records, as an overlay on the shared ones."""

    __slots__ = ("base", "own", "removed")

    def __init__(self, common: Common, own: str) -> None:
        super().__init__()
        self.base = common.peers
        self.own = own
        self.removed: set[str] = set()

    def __missing__(self, id: str) -> Peer:
        shared = self.base.get(id)
        if shared is None or id == self.own or id in self.removed:
            raise KeyError(id)
        peer = Peer(shared.info, shared.incarnation, shared.since)
        self[id] = peer
        return peer

    def __contains__(self, id: object) -> bool:
        return super().__contains__(id) or (id in self.base and id != self.own and id not in self.removed)

    def get(self, id: str, default: Any = None) -> Any:
        try:
            return self[id]
        except KeyError:
            return default

    def pop(self, id: str, *default: Any) -> Peer:
        peer = self[id]
        self.removed.add(id)
        del self[id]
        return peer

    def __len__(self) -> int:
        return len(self.base) - 1 - len(self.removed) + sum(id not in self.base for id in self.changed())

    def changed(self) -> Iterator[str]:
        return super().__iter__()

    def read(self) -> Iterator[Peer]:
        """Iterate over all records. The caller must not modify them."""
        own = super().get
        for id, shared in self.base.items():
            if id != self.own and id not in self.removed:
                yield own(id) or shared
        for id in self.changed():
            if id not in self.base:
                yield self[id]


class SharedMembers(MemberList):
    """The member list of a node in a large world. All members are alive at the start."""

    def __init__(self, rng: random.Random, common: Common, own: str) -> None:
        super().__init__(rng)
        self._common = common
        self._mine = _Peers(common, own)
        self._peers = self._mine
        self._live = list(common.ids)
        self._live.remove(own)

    def __iter__(self) -> Iterator[Peer]:
        return self._mine.read()

    def live(self) -> Iterator[Peer]:
        return (peer for peer in self._mine.read() if peer.live)

    def changed(self) -> list[Peer]:
        """Records that this node may have changed."""
        return [self._mine[id] for id in self._mine.changed()]

    def at(self, address: Address) -> Peer | None:
        peer = self.get(self._common.by_address.get(address, ""))
        return peer if peer is not None and peer.live and peer.address == address else super().at(address)
