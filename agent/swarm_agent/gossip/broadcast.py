"""The broadcast queue: selects the facts that are piggybacked on the next packet.

Each node that learns a fact sends it L = ceil(ln N + 11.5) times to random members, then retires it. memberlist rounds
up a base-10 logarithm, which is weakest just below each power of ten: at 50 nodes, 1 in 80 broadcasts misses a member.
This L misses about 1 in 100,000 at any size. Three classes share a packet, in this order: membership, own rows, relayed
rows. So rows never delay membership facts, and a busy relay does not starve its own rows (moby #50193). Within a class
the least-sent entry goes first, then the newest.

A newer entry replaces the older one with the same subject. Entries also expire after some rounds, because all peers may
already have them. Entries larger than a packet are never queued.
"""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass

from .messages import PACKET_FRAME

Subject = tuple[str, str | int | None]
"""The subject of a fact: a member's id, plus its accuser, a sequence number of its rows, or None for its state."""


class Rank(enum.IntEnum):
    MEMBERSHIP = 0
    OWN = 1
    RELAYED = 2


def sends(members: int, margin: float, per_peer: int) -> int:
    """How often one node sends one fact in a group of that many live members, itself included."""
    if members < 2:
        return 0
    return min(math.ceil(math.log(members) + margin), per_peer * (members - 1))


@dataclass(slots=True, eq=False)
class Broadcast:
    subject: Subject
    data: bytes
    skip: frozenset[str]
    sent: int = 0
    rounds: int = 0


class Queue:
    """Holds at most `limit` facts of each rank."""

    def __init__(self, limit: int) -> None:
        self._entries: tuple[dict[Subject, Broadcast], ...] = ({}, {}, {})
        self._limit = limit
        self.dropped = 0

    def __len__(self) -> int:
        return sum(map(len, self._entries))

    def lengths(self) -> dict[str, int]:
        """The number of facts by the name of their rank."""
        return {rank.name.lower(): len(self._entries[rank]) for rank in Rank}

    def __contains__(self, subject: Subject) -> bool:
        return any(subject in entries for entries in self._entries)

    def put(self, subject: Subject, rank: Rank, data: bytes, skip: frozenset[str] = frozenset()) -> None:
        """Queue a fact, replacing an older one of that subject. `skip`: members known to have it."""
        self.cancel(subject)
        entries = self._entries[rank]
        if len(entries) >= self._limit:
            del entries[max(entries.values(), key=lambda entry: entry.sent).subject]  # the oldest of the most sent
            self.dropped += 1
        entries[subject] = Broadcast(subject, data, skip)

    def cancel(self, subject: Subject) -> bool:
        """Drop a fact. Returns whether it was queued."""
        return any(entries.pop(subject, None) is not None for entries in self._entries)

    def cancel_member(self, id: str) -> None:
        """Drop all membership facts about that member, e.g. the accusations that it has refuted."""
        entries = self._entries[Rank.MEMBERSHIP]
        for subject in [subject for subject in entries if subject[0] == id]:
            del entries[subject]

    def fresh(self) -> bool:
        """Whether a newly queued fact has not been sent yet."""
        return any(entry.sent == 0 and entry.rounds == 0 for entries in self._entries for entry in entries.values())

    def fill(self, to: str, budget: int, limit: int, fresh_only: bool = False) -> list[bytes]:
        """Messages for one packet to that member, at most `budget` bytes with framing. Counts and retires entries."""
        picked: list[bytes] = []
        for entries in self._entries:
            queued = list(reversed(entries.values()))  # the newest first
            queued.sort(key=lambda entry: entry.sent)
            for entry in queued:
                if fresh_only and (entry.sent or entry.rounds):
                    continue
                cost = len(entry.data) + PACKET_FRAME
                if cost > budget or to in entry.skip:
                    continue
                budget -= cost
                picked.append(entry.data)
                entry.sent += 1
                if entry.sent >= limit:
                    del entries[entry.subject]
        return picked

    def end_round(self, limit: int) -> None:
        """End a gossip round. Retire the entries that have stayed too many rounds without finding recipients."""
        for entries in self._entries:
            for entry in list(entries.values()):
                entry.rounds += 1
                if entry.rounds > 2 * limit:
                    del entries[entry.subject]
