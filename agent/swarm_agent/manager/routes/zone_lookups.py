"""Runs zone_program.py. One process runs at a time, to spare a small manager's memory, and takes all waiting names."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from pathlib import Path

from swarm_agent.system.helper_process import HelperFailed, run_helper

log = logging.getLogger(__name__)

PROGRAM = Path(__file__).with_name("zone_program.py")
SECONDS = 8.0  # for one name; a firewall that drops port 53 delays a bad verdict by this long
TIMEOUT = 60.0  # seconds for the process


class ZoneLookups:
    """A name may have only one lookup at a time. `resolvers` replace the host's own."""

    def __init__(self, resolvers: Sequence[str] = ()) -> None:
        self._resolvers = resolvers
        self._running = asyncio.Lock()
        self._answers: dict[str, list[list[str]] | None] = {}  # None while the name waits

    async def find_addresses(self, name: str) -> list[list[str]]:
        """Return each different answer of the name's authoritative servers, or [] if none answers."""
        self._answers[name] = None
        try:
            async with self._running:
                if self._answers[name] is None:
                    await self._look_up_waiting()
                return self._answers[name] or []
        finally:
            del self._answers[name]

    async def _look_up_waiting(self) -> None:
        names = [name for name, answers in self._answers.items() if answers is None]
        arguments = {"names": names, "resolvers": self._resolvers, "seconds": SECONDS}
        try:
            found = await run_helper(PROGRAM, "addresses", arguments, TIMEOUT)
        except HelperFailed as error:
            log.info("cannot ask the DNS servers of %s: %s", ", ".join(names), error)
            found = {}
        self._answers |= {name: found.get(name, []) for name in names if name in self._answers}
