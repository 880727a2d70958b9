"""The leader's view of each member's log, flow control for appends, and the quorum arithmetic.

Invariant: `0 ≤ match < next`. A member is in one of three states:

    PROBE      the match point is unknown: one append at a time, until one is accepted → REPLICATE
    REPLICATE  appends follow each other without waiting, up to a window of bytes and messages; a rejection → PROBE
    SNAPSHOT   it needs compacted entries: no appends until the snapshot transfer succeeds or fails → PROBE

The window is counted in bytes, since entries differ a thousandfold in size. It bounds the transport's buffers for a
member that does not read.
"""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

MAX_INFLIGHT = 64
"""Maximum number of appends in flight to one member."""

MAX_INFLIGHT_BYTES = 4 * 1024 * 1024
"""Bytes in flight to one member. Another append may be sent while the total is below this."""


class SendState(enum.Enum):
    """See the table above."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


@dataclass(slots=True)
class Progress:
    """One member as the leader sees it. `active_ticks`: ticks until it counts as unreachable, unless it replies."""

    next: int
    match: int = 0
    state: SendState = SendState.PROBE
    active_ticks: int = 0
    probing: bool = False
    inflight: deque[tuple[int, int]] = field(default_factory=deque)  # (last index, bytes) of each append

    @property
    def active(self) -> bool:
        """Whether the member has replied within the last election timeout."""
        return self.active_ticks > 0

    @property
    def paused(self) -> bool:
        if self.state is SendState.PROBE:
            return self.probing
        if self.state is SendState.SNAPSHOT:
            return True
        return len(self.inflight) >= MAX_INFLIGHT or sum(size for _, size in self.inflight) >= MAX_INFLIGHT_BYTES

    def sent(self, last: int, size: int) -> None:
        """An append up to `last` was sent. `size` is 0 without entries."""
        if self.state is SendState.PROBE:
            self.probing = True
        elif size:
            self.next = last + 1
            self.inflight.append((last, size))

    def accepted(self, index: int) -> bool:
        """Record that the member's log matches up to `index`. Return whether `match` advanced."""
        while self.inflight and self.inflight[0][0] <= index:
            self.inflight.popleft()
        advanced = index > self.match
        self.match = max(self.match, index)
        self.next = max(self.next, index + 1)
        if self.state is SendState.PROBE:
            self.probing = False
            if index >= self.match:
                self.become(SendState.REPLICATE)
                self.next = self.match + 1
        return advanced

    def rejected(self, index: int, hint: int) -> bool:
        """Record a mismatch at `index`; the logs match at most up to `hint`. Return False for a stale reply."""
        if self.state is SendState.SNAPSHOT:
            return False
        if self.state is SendState.REPLICATE:
            if index <= self.match:
                return False
            self.become_probe()
            return True
        if index != self.next - 1:
            return False
        self.next = max(min(index, hint + 1), self.match + 1)
        self.probing = False
        return True

    def become_probe(self, index: int = 0) -> None:
        """Search for the match point again. The member was sent everything up to `index`."""
        self.become(SendState.PROBE)
        self.next = max(self.match, index) + 1

    def become(self, state: SendState) -> None:
        """Enter a state with an empty window."""
        self.state = state
        self.probing = False
        self.inflight.clear()


def majority(voters: int) -> int:
    return voters // 2 + 1


def agreed(voters: Iterable[int], numbers: Mapping[int, int]) -> int:
    """The highest number that a majority has reached, 0 without voters: a commit index, or a round of reads."""
    reached = sorted((numbers.get(voter, 0) for voter in voters), reverse=True)
    return reached[majority(len(reached)) - 1] if reached else 0


def tally(voters: Iterable[int], votes: Mapping[int, bool]) -> bool | None:
    """Whether a majority says yes. None while missing votes can still decide it."""
    ids = tuple(voters)
    yes = sum(1 for voter in ids if votes.get(voter) is True)
    no = sum(1 for voter in ids if votes.get(voter) is False)
    if yes >= majority(len(ids)):
        return True
    return False if len(ids) - no < majority(len(ids)) else None
