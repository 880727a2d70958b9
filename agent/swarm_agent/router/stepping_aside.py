"""Decides whether a router steps aside because its host is cut off from tasks (pure).

A router counts the routed services of which it reaches no task. It steps aside only for a router that counts fewer. So
the best routers always stay, and a service that no router reaches changes nothing for the other sites.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from swarm_agent.dataplane.probes.rows import RouterHealth

PATIENCE = 5.0  # seconds; the other routers may be about to find the same fault


class RouterDecision(NamedTuple):
    """What a router does about the others."""

    aside: bool = False  # its health address fails
    yields_address: bool = False  # a better router can hold its floating address
    claims_address: bool = False  # a worse router may have taken that address


class Comparison:
    """Remembers since when another router is better."""

    def __init__(self) -> None:
        self._worse_since: float | None = None

    def decide(self, own: RouterHealth | None, others: Sequence[RouterHealth], now: float) -> RouterDecision:
        """`own` is None for a router that does not serve, or is leaving."""
        if own is None:
            self._worse_since = None
            return RouterDecision()
        if not any(other.lost < own.lost for other in others):
            self._worse_since = None
        elif self._worse_since is None:
            self._worse_since = now
        aside = self._worse_since is not None and now >= self._worse_since + PATIENCE
        rivals = [other.lost for other in others if own.floating and other.floating == own.floating]
        has_better_rival = any(lost < own.lost for lost in rivals)
        has_worse_rival = any(lost > own.lost for lost in rivals)
        return RouterDecision(aside, aside and has_better_rival, has_worse_rival and not has_better_rival)
