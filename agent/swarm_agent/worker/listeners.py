"""Tells a task that listens on a wrong address from one that is still starting (pure).

A program may open a metrics port or a temporary server long before its routed port. So each start is recorded, and the
next is compared with it. Only an address that the last start lacked is suspect, and only if this start is much slower.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from swarm_agent.model.objects import StartRecord
from swarm_agent.model.service.extensions import START_WITHIN
from swarm_agent.system.resolvers import ENGINE_RESOLVER

from .sockets import Socket, listening

PATIENCE = 10.0  # seconds for which a task may listen only on a suspect address
SLOWER = 2  # a start may always take this many times as long as the last
FIRST_EPHEMERAL = 32768
"""The kernel chooses ports from here on, so they differ in each start."""


class ListenerWatch:
    """Follows one start. `record` is set once all routed ports are open."""

    def __init__(self) -> None:
        self.record: StartRecord | None = None
        self._began: float | None = None
        self._first_seen: dict[str, float] = {}

    def judge(self, sockets: Sequence[Socket], routed: Collection[int], usual: StartRecord, now: float) -> str:
        """Take the task's present sockets. Return why it should fail, or ""."""
        if self.record is not None:
            return ""
        self._began = now if self._began is None else self._began
        seconds, others = now - self._began, _list_other_addresses(sockets, routed)
        self._first_seen = dict.fromkeys(others, now) | self._first_seen
        closed = set(routed) - listening(sockets)
        if not closed:
            self.record = StartRecord(round(seconds), sorted(self._first_seen))
            return ""
        suspects = [address for address in others if address not in usual.addresses]
        if seconds < SLOWER * usual.seconds or all(now - self._first_seen[address] < PATIENCE for address in suspects):
            return ""
        return (
            f"the server listens on {', '.join(others[:8])}, but the routers need 0.0.0.0:{min(closed)}; "
            f"correct its address or the route's port, or if it opens that port later, set {START_WITHIN}=3m"
        )


def _list_other_addresses(sockets: Sequence[Socket], routed: Collection[int]) -> list[str]:
    """Return where the program listens without serving the routers."""
    found = set()
    for server in sockets:
        is_other = server.loopback if server.port in routed else server.port < FIRST_EPHEMERAL
        if is_other and server.address not in ("", ENGINE_RESOLVER):
            found.add(f"{server.address}:{server.port}")
    return sorted(found)
