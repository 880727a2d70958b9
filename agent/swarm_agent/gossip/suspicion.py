"""The suspicion timeout: how long a suspect has to refute (Lifeguard §IV-B).

The timeout starts at the maximum. Each *independent* accuser, whose own probe failed, shortens it logarithmically
toward the minimum. So one faulty accuser leaves a long time to refute, while a real death is confirmed quickly.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from .config import GossipConfig
from .timers import Timer


def minimum(config: GossipConfig, members: int) -> float:
    """Shortest suspicion for a group of that many live members, in seconds."""
    return max(config.suspicion_least, config.suspicion_mult * math.log10(max(1, members))) * config.probe_interval


def timeout(low: float, high: float, confirmations: int, wanted: int) -> float:
    """`high` with no confirmations. `low` with all wanted confirmations, or if too few members exist to confirm."""
    if wanted < 1:
        return low
    share = math.log(confirmations + 1) / math.log(wanted + 1)
    return max(low, high - (high - low) * share)


LONGEST_ALLOWANCE = 20.0  # seconds; the leader gives up on a silent session before that


def allowance(stall: float) -> float:
    """Minimum suspicion, in seconds, of a member whose process recently paused for up to `stall` seconds."""
    return min(LONGEST_ALLOWANCE, 1.5 * stall + 0.5) if stall else 0.0


@dataclass(slots=True, eq=False)
class Suspicion:
    """One running suspicion. `low`, `high`: seconds from `start`."""

    start: float
    low: float
    high: float
    wanted: int
    accusers: set[str]
    asked: bool = False  # the last direct check before the verdict is under way
    timer: Timer | None = None

    def confirm(self, accuser: str) -> bool:
        """Add an accuser. Return True if it is new and counts as a confirmation."""
        if not accuser or accuser in self.accusers or len(self.accusers) > self.wanted:
            return False
        self.accusers.add(accuser)
        return True

    @property
    def deadline(self) -> float:
        return self.start + timeout(self.low, self.high, max(0, len(self.accusers) - 1), self.wanted)


class Awareness:
    """This node's health score (Lifeguard §IV-A: local health multiplier). 0 is healthy.

    A node that loses packets should suspect itself before its peers. Each sign of local trouble raises the score, and
    each successful probe lowers it. The node's timers are stretched by score + 1.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self.score = 0

    def add(self, delta: int) -> None:
        """−1 for an answered probe; +1 for a refutation of an accusation, a missing nack, a pause of this process."""
        self.score = max(0, min(self._limit - 1, self.score + delta))

    def scale(self, seconds: float) -> float:
        return seconds * (self.score + 1)
