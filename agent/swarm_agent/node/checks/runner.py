"""Runs a host's checks in rounds, and reports their faults when they change.

A test has no time limit, and runs only once at a time. Each round that finds it still running counts against it. So a
hung engine or disk holds one call, and its fault ends when that call returns.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

from swarm_agent.model.errors import reason_of
from swarm_agent.model.host.checks import CheckReport, bounded
from swarm_agent.model.objects import Fault
from swarm_agent.system.background import Listeners, end

from .verdict import CLEAR, CONFIRM, CheckVerdict

log = logging.getLogger(__name__)

ROUND = 5.0  # seconds

Test = Callable[[], Awaitable[Sequence[Fault]]]


@dataclass(eq=False)
class _AddedCheck:
    name: str
    test: Test
    hung: Callable[[], Fault]
    every: int
    verdict: CheckVerdict
    running: asyncio.Task[Sequence[Fault]] | None = None


class HostChecks:
    """The checks of this host. `changes` gets all faults whenever they change."""

    def __init__(self, publish: Callable[[CheckReport], None]) -> None:
        self._publish = publish
        self._checks: list[_AddedCheck] = []
        self._declared: list[Fault] = []
        self.faults: list[Fault] = []
        self.changes: Listeners[list[Fault]] = Listeners("the faults of this host")

    def add(
        self,
        name: str,
        test: Test,
        *,
        hung: Callable[[], Fault] | None = None,
        every: int = 1,
        confirm: int = CONFIRM,
        clear: int = CLEAR,
    ) -> None:
        """Add a check. `test` returns its findings, and runs each `every` rounds while it has none. `hung` gives the
        finding while it does not return. `confirm` and `clear`: see `CheckVerdict`."""
        hung = hung or partial(Fault, check=name, detail="the check timed out", untested=True)
        self._checks.append(_AddedCheck(name, test, hung, every, CheckVerdict(confirm, clear)))

    def declare(self, fault: Fault) -> None:
        """Report a fault at once, and until this process ends."""
        self._declared.append(fault)
        self._report()

    async def run(self) -> None:
        """Run the checks until cancelled."""
        try:
            number = 0
            while True:
                self._round(number)
                await asyncio.sleep(ROUND)
                number += 1
        finally:
            await end(*(check.running for check in self._checks))

    def _round(self, number: int) -> None:
        for check in self._checks:
            if check.running is not None and not check.running.done():
                check.verdict.no_result(check.hung())
                continue
            if check.running is not None:
                check.verdict.result(check.running.result())
            is_due = number % check.every == 0 or not check.verdict.is_calm
            check.running = asyncio.create_task(_findings(check), name=f"check {check.name}") if is_due else None
        self._report()

    def _report(self) -> None:
        found = [fault for check in self._checks for fault in check.verdict.faults]
        before, self.faults = self.faults, bounded([*self._declared, *found])
        pending = sorted({check.name for check in self._checks if not check.verdict.is_known})
        self._publish(CheckReport(faults=self.faults, pending=pending))
        if before != self.faults:
            _log_changes(before, self.faults)
            self.changes.notify(self.faults)


async def _findings(check: _AddedCheck) -> Sequence[Fault]:
    try:
        return await check.test()
    except Exception as error:  # a test that cannot run has not passed
        log.debug("cannot run the check of the %s", check.name, exc_info=True)
        return [Fault(check=check.name, subject=check.hung().subject, detail=reason_of(error), untested=True)]


def _log_changes(before: Sequence[Fault], after: Sequence[Fault]) -> None:
    old, new = {fault.key: fault for fault in before}, {fault.key: fault for fault in after}
    for key in sorted(old.keys() ^ new.keys()):
        name = " ".join(filter(None, key))
        if key in new:
            log.warning("check failed: %s: %s", name, new[key].detail)
        else:
            log.info("check passes again: %s", name)
