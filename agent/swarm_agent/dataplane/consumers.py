"""Hands the tables to all parts of this host that use rows, and finds out when all of them have applied the tables.

Other hosts start and stop tasks when this host acknowledges their rows. So a part that sends traffic to tasks must
take part in the acknowledgement, and it does so by subscribing:

    subscription = data_plane.consumers.subscribe("router", router.update)

`update(tables)` must not block. It returns None if the tables are in effect at once. Otherwise it returns a number that
rises with each call, and the part later calls `subscription.applied(number)`, which also confirms all lower numbers.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable

from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.system.background import is_set_within

log = logging.getLogger(__name__)

Update = Callable[[NetworkTables], int | None]


class Subscription:
    """One consumer. `generation` is the newest generation of the tables that it has applied."""

    def __init__(self, name: str, update: Update, on_progress: Callable[[], None]) -> None:
        self.name = name
        self.generation = 0
        self.closed = False
        self._update = update
        self._on_progress = on_progress
        self._confirmed = 0  # the consumer's own highest number
        self._pending: deque[tuple[int, int]] = deque()  # (its own number, generation)

    def applied(self, number: int) -> None:
        """Confirm that the tables for which `update` returned this number are in effect."""
        self._confirmed = max(self._confirmed, number)
        self._advance()
        self._on_progress()

    def close(self) -> None:
        """Get no more tables, and delay no more acknowledgements."""
        self.closed = True
        self._on_progress()

    def offer(self, tables: NetworkTables, generation: int) -> None:
        """Pass tables to the consumer. If it fails, it stays behind until it applies later ones."""
        try:
            number = self._update(tables)
        except Exception:
            log.exception("%s cannot use the cluster's tables", self.name)
            return
        if number is None:
            self._pending.clear()
            self.generation = generation
        else:
            self._pending.append((number, generation))
            self._advance()

    def _advance(self) -> None:
        while self._pending and self._pending[0][0] <= self._confirmed:
            self.generation = self._pending.popleft()[1]


class Consumers:
    """The subscriptions of one host, and the generations of the tables that are not applied by all of them yet."""

    def __init__(self) -> None:
        self._subscriptions: list[Subscription] = []
        self._tables: NetworkTables | None = None
        self._generation = 0
        self._in_flight: deque[tuple[int, Callable[[], None]]] = deque()  # (generation, its acknowledgement)
        self._waiting: dict[asyncio.Event, int] = {}  # → the generation that it waits for

    def subscribe(self, name: str, update: Update) -> Subscription:
        """Add a consumer. It gets the current tables at once, if there are any. `name` is for the log."""
        subscription = Subscription(name, update, self._settle)
        self._subscriptions.append(subscription)
        if self._tables is not None:
            subscription.offer(self._tables, self._generation)
        return subscription

    def update(self, tables: NetworkTables, acknowledge: Callable[[], None]) -> None:
        """Pass new tables to all consumers. Calls `acknowledge` when all have applied them, unless later tables are
        applied at the same time."""
        self._tables = tables
        self._generation += 1
        self._in_flight.append((self._generation, acknowledge))
        for subscription in self._open():
            subscription.offer(tables, self._generation)
        self._settle()

    async def wait_applied(self, timeout: float) -> list[str]:
        """Wait until all consumers have applied the current tables. Returns the names of those that are late."""
        generation, done = self._generation, asyncio.Event()
        if self._behind(generation):
            self._waiting[done] = generation
            try:
                await is_set_within(done, timeout)
            finally:
                del self._waiting[done]
        return self._behind(generation)

    def discard(self) -> None:
        """Forget the tables and the acknowledgements that are still due."""
        self._tables = None
        self._in_flight.clear()

    def _open(self) -> list[Subscription]:
        self._subscriptions = [one for one in self._subscriptions if not one.closed]
        return self._subscriptions

    def _behind(self, generation: int) -> list[str]:
        return [one.name for one in self._open() if one.generation < generation]

    def _settle(self) -> None:
        reached = min((one.generation for one in self._open()), default=self._generation)
        for done, generation in self._waiting.items():
            if generation <= reached:
                done.set()
        acknowledge = None
        while self._in_flight and self._in_flight[0][0] <= reached:
            acknowledge = self._in_flight.popleft()[1]
        if acknowledge is not None:
            acknowledge()
