"""State that all parts of the protocol share: this node's identity, timers, members, the broadcast queue and output.

This module makes no decisions about peers. `send` packs messages, fills the rest of the packet with queued facts, seals
it and appends it to `effects` for the driver. The gossip tick runs only while there is something to spread.
"""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from . import messages as m
from .broadcast import Queue, Rank, Subject, sends
from .config import GossipConfig
from .members import Digest, MemberList, Peer
from .seal import OVERHEAD, Keyring, PacketSealer
from .suspicion import Awareness
from .tables import RowLog
from .timers import ROUNDING, Timer, Timers
from .types import Address, Effect, OpenExchange, SendPacket, StreamKind


class GossipContext:
    """Shared state of one node. `info`: its first announcement.

    Its incarnation and epoch are wall-clock milliseconds, so that a restarted process is ahead of its predecessor.
    """

    def __init__(self, info: m.Alive, ring: Keyring, config: GossipConfig, rng: random.Random, now: float) -> None:
        self.me = Peer(info, info.incarnation, now)
        self.own_rows = RowLog(info.id, info.epoch)
        self.config = config
        self.rng = rng
        self.timers = Timers(now, config.stall)
        self.members = MemberList(rng)
        self.awareness = Awareness(config.awareness_max)
        self.queue = Queue(config.queue_limit)
        self.digest = Digest()
        self.sealer = PacketSealer(ring)
        self.counters: Counter[str] = Counter()
        self.effects: list[Effect] = []
        self.leaving = False
        self._tick = Timer(self._gossip)
        self._tick_at = math.inf
        self._last_tick = now - 1.0
        self._last_regular = now - 1.0
        self._send_header = False
        self._seq = rng.getrandbits(32)
        self.latest = m.NEVER  # the highest incarnation or epoch that is accepted
        self.update_own_digest()

    def next_seq(self) -> int:
        """The next request number. The start is random, so replies cannot be guessed and old ones do not match."""
        self._seq += 1
        return self._seq

    def update_own_digest(self) -> None:
        self.digest.put(self.me.info, self.own_rows.watermark)

    def header(self) -> bytes:
        me = self.me.info
        return m.begin(m.Header(me.id, me.incarnation, me.epoch, self.own_rows.watermark, self.digest.value))

    def member(self, id: str) -> Peer | None:
        """The member with that id, which may be this node."""
        return self.me if id == self.me.id else self.members.get(id)

    @property
    def limit(self) -> int:
        """Sends per fact at the current cluster size."""
        return sends(self.members.live_count, self.config.spread_margin, self.config.sends_per_peer)

    def send(self, to: Address, *messages: m.Message, peer: Peer | None = None) -> None:
        """Send now. With a live `peer`, queued facts fill the rest of the packet."""
        body = [m.encode(message) for message in messages]
        if peer is not None:
            left = self.room() - sum(len(message) + m.PACKET_FRAME for message in body)
            body += self.queue.fill(peer.id, left, self.limit)
        self._emit(to, body)

    def send_to(self, peer: Peer, *messages: m.Message) -> None:
        self.send(peer.address, *messages, peer=peer if peer.live else None)

    def room(self) -> int:
        """Bytes for framed messages in one packet."""
        return self.config.packet_size - OVERHEAD - len(self.header())

    def _emit(self, to: Address, body: list[bytes]) -> None:
        data = self.sealer.seal(m.pack(self.header(), body))
        self.counters["packets_sent"] += 1
        self.counters["bytes_sent"] += len(data)
        self.effects.append(SendPacket(to, data))

    def open_stream(self, kind: StreamKind, to: Address, peer: str, *messages: m.Message, owner: str = "") -> None:
        self.counters[f"streams_{kind}"] += 1
        self.effects.append(OpenExchange(kind, to, peer, self.stream_payload(messages), owner))

    def stream_payload(self, messages: Sequence[m.Message]) -> bytes:
        """The payload for these messages; b"" if there are none."""
        body = [m.encode(message) for message in messages]
        return m.pack(self.header(), body, m.STREAM_FRAME) if body else b""

    def broadcast(self, subject: Subject, rank: Rank, message: m.Message, skip: frozenset[str] = frozenset()) -> bool:
        """Queue a fact for all members. Return False if it is too large for a packet or no member needs it."""
        data = m.encode(message)
        if len(data) + m.PACKET_FRAME > self.room():
            return False
        others = self.members.live_count - 1
        if others <= 0 or (len(skip) >= others and all(peer.id in skip for peer in self.members.live())):
            self.queue.cancel(subject)
            return False
        self.queue.put(subject, rank, data, skip)
        self.flush_soon()
        return True

    def flush_soon(self) -> None:
        """Schedule a tick after flush_delay, but at least 4 · flush_delay after the last tick."""
        earliest = self._last_tick + 4 * self.config.flush_delay
        self._tick_by(max(self.timers.now + self.config.flush_delay, earliest))

    def _tick_by(self, when: float) -> None:
        if when < self._tick_at:
            self._tick.cancel()
            self._tick, self._tick_at = self.timers.at(when, self._gossip), when

    def spread(self, fact: m.Fact) -> None:
        """Queue a fact about a member."""
        self.broadcast((fact.id, fact.by if isinstance(fact, m.Suspect) else None), Rank.MEMBERSHIP, fact)

    def announce(self, least: int = 0, **changes: Any) -> None:
        """Change fields of this node's Alive, and broadcast it with a new incarnation above `least`."""
        me = self.me
        me.incarnation = max(me.incarnation, least) + 1
        me.info = replace(me.info, incarnation=me.incarnation, **changes)
        self.update_own_digest()
        self.spread(me.info)

    def send_header(self) -> None:
        """Send our header to some peers, even if no fact fits in a packet."""
        self._send_header = True
        self.flush_soon()

    def _gossip(self) -> None:
        self._tick_at = math.inf
        now = self.timers.now
        # An early tick sends only new facts: retransmits that are spaced out in time survive a burst of loss.
        fresh_only = now < self._last_regular + self.config.gossip_interval - ROUNDING
        limit = self.limit
        for peer in self.members.pick(self.config.gossip_nodes):
            facts = self.queue.fill(peer.id, self.room(), limit, fresh_only)
            if facts or self._send_header:
                self.counters["facts_sent"] += len(facts)
                self._emit(peer.address, facts)
        self._send_header = False
        self._last_tick = now
        if not fresh_only:
            self._last_regular = now
            self.queue.end_round(limit)
        if self.queue.fresh():
            self.flush_soon()
        elif len(self.queue):
            self._tick_by(self._last_regular + self.config.gossip_interval)
