"""The member list: the known members and their states, random selection, and the digest.

`Peer` is the protocol's mutable record. Callers get frozen `Member`s. The digest is the sum of one hash per live
member. The hash covers its id, the incarnation of its address and meta, and the version of its rows. Equal digests mean
equal state. Dead members are excluded, because nodes forget them at different times. A missed death still shows,
because the member is in only one of the two sums.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator
from dataclasses import dataclass, field

from . import messages as m
from .suspicion import Suspicion
from .types import NO_VERSION, Address, Member, RowVersion, State

_MASK = (1 << 63) - 1


@dataclass(slots=True, eq=False)
class Peer:
    """One known member.

    `info`: its last announcement, with its address, epoch and meta. `incarnation`: the highest in any accepted fact;
    it never decreases. It can exceed that of `info`, because an accusation may arrive before the announcement.
    """

    info: m.Alive
    incarnation: int
    since: float
    id: str = field(init=False)
    state: State = State.ALIVE
    suspicion: Suspicion | None = None
    last_contact: float = -1e9  # when we last received a message directly from it
    last_accepted: float = -1e9  # when its host last accepted a TCP connection from us
    last_refused: float = -1e9  # when its host last refused one
    last_corrected: float = -1e9  # when we last corrected it
    differs: tuple[int, float] | None = None  # our digest that differs from this member's, and since when
    acked: RowVersion = NO_VERSION  # the version of our rows that its host has applied
    flaps: float = 0.0  # recent false accusations, as of `flapped`
    flapped: float = 0.0

    def __post_init__(self) -> None:
        self.id = self.info.id

    @property
    def address(self) -> Address:
        return (self.info.host, self.info.port)

    @property
    def live(self) -> bool:
        return self.state <= State.SUSPECT

    def flapping(self, now: float, memory: float) -> float:
        """The current flap score. It decays to zero over `memory` seconds."""
        return self.flaps * max(0.0, 1.0 - (now - self.flapped) / memory)

    def fact(self) -> m.Fact:
        """The fact that describes the member's current state."""
        if self.state == State.SUSPECT:
            return m.Suspect(self.id, self.incarnation, "")
        if self.state == State.ALIVE:
            return self.info
        return m.Dead(self.id, self.incarnation, self.id if self.state == State.LEFT else "")

    def public(self) -> Member:
        return Member(self.id, *self.address, self.state, self.incarnation, self.info.meta)


class Digest:
    """Order-independent sum of one 63-bit hash per member."""

    def __init__(self) -> None:
        self._parts: dict[str, int] = {}
        self.value = 0

    def put(self, info: m.Alive, sequence: int) -> None:
        raw = b"%d %d %d " % (info.incarnation, info.epoch, sequence) + info.id.encode()
        part = int.from_bytes(hashlib.blake2b(raw, digest_size=8).digest(), "big")
        self.value = (self.value - self._parts.get(info.id, 0) + part) & _MASK
        self._parts[info.id] = part

    def drop(self, id: str) -> None:
        self.value = (self.value - self._parts.pop(id, 0)) & _MASK


class MemberList:
    """All peers by id, the live ones also in a list for cheap random picks, and the order in which they are probed.

    Frequent operations must not iterate over all members, so that their cost does not grow with the cluster.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._peers: dict[str, Peer] = {}
        self._live: list[str] = []
        self._gone: dict[str, None] = {}  # not live: dead or left
        self._due: list[str] = []  # live members not yet probed in this pass

    def __iter__(self) -> Iterator[Peer]:
        return iter(self._peers.values())

    def __len__(self) -> int:
        return len(self._peers)

    def get(self, id: str) -> Peer | None:
        return self._peers.get(id)

    def get_live(self, id: str) -> Peer | None:
        peer = self.get(id)
        return peer if peer is not None and peer.live else None

    @property
    def live_count(self) -> int:
        """Live members, this node included."""
        return len(self._live) + 1

    def live(self) -> Iterator[Peer]:
        return (self._peers[id] for id in self._live)

    def gone(self) -> list[Peer]:
        """Members that are dead or have left, in the order in which they died or left."""
        return [self._peers[id] for id in self._gone]

    def at(self, address: Address) -> Peer | None:
        """The live member with that address. Takes linear time."""
        return next((peer for peer in self.live() if peer.address == address), None)

    def add(self, peer: Peer) -> None:
        """Add a new member, or one that returns."""
        self._peers[peer.id] = peer
        if peer.live:
            self._live.append(peer.id)
            self._due.append(peer.id)
        else:
            self._gone[peer.id] = None

    def set_state(self, peer: Peer, state: State, now: float) -> State:
        """Returns the old state."""
        old, peer.state = peer.state, state
        if old != state:
            peer.since = now
        if state.live and not old.live:
            del self._gone[peer.id]
            self.add(peer)
        elif old.live and not state.live:
            self._gone[peer.id] = None
            self._live.remove(peer.id)
            if peer.id in self._due:
                self._due.remove(peer.id)
        return old

    def remove(self, id: str) -> None:
        """Forget a member that is dead or has left."""
        del self._gone[id]
        self._peers.pop(id)

    def pick(self, count: int, exclude: str = "") -> list[Peer]:
        """Pick `count` distinct live peers uniformly at random, or all if there are fewer."""
        pool = [id for id in self._live if id != exclude] if exclude else self._live
        return [self._peers[id] for id in self._rng.sample(pool, min(count, len(pool)))]

    def next_target(self) -> Peer | None:
        """The next member to probe. Each pass visits all live members in random order: none waits over two passes."""
        self._due = self._due or list(self._live)
        return self._peers[self._due.pop(self._rng.randrange(len(self._due)))] if self._due else None
