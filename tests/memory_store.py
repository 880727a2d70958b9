"""A store without raft: entries are applied at once, in this process, and nothing is persisted.

For tests of control loops and the API. The store itself is the real one, with its batches, versions and log indexes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from swarm_agent.model import times
from swarm_agent.model.errors import ClusterError, UnknownError
from swarm_agent.store.store import Store
from swarm_agent.system import background


class MemoryProposer:
    """A single-member log that commits at once. If `refusal` is set, every proposal and barrier raises it."""

    def __init__(self) -> None:
        self.index = 0
        self.entries: list[bytes] = []
        self.refusal: ClusterError | None = None
        self._apply: Callable[[int, bytes], None] | None = None

    def attach(self, apply: Callable[[int, bytes], None]) -> None:
        """Entries go to `apply(index, data)`."""
        self._apply = apply

    def next_index(self) -> int:
        """See `Proposer`."""
        self._check()
        return self.index + 1

    async def propose(self, data: bytes) -> int:
        """See `Proposer`."""
        self._check()
        self.index += 1
        index = self.index
        await asyncio.sleep(0)  # as in production, other tasks run while an entry is in flight
        self.entries.append(data)
        if self._apply is not None:
            self._apply(index, data)
        return index

    async def barrier(self) -> None:
        """See `Proposer`."""
        self._check()

    def _check(self) -> None:
        if self.refusal is not None:
            raise self.refusal


class MemoryStore(Store):
    """A store that a test can close. In production, raft's stop fails the waiting writes."""

    async def close(self) -> None:
        """Refuse waiting writes and stop."""
        await background.end(self._pump)
        self._fail_queue(UnknownError("the store is being closed"))


def memory_store(*, clock: Callable[[], str] = times.now) -> MemoryStore:
    """A store ready for use, on a `MemoryProposer`."""
    proposer = MemoryProposer()
    store = MemoryStore(proposer, clock=clock)
    proposer.attach(store.apply)
    return store
