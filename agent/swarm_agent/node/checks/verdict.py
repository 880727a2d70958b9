"""Decides when the findings of one check count as faults. Pure.

Time is counted in rounds, not in seconds. An agent that gets no processor time also runs no rounds, so it does not
blame the engine or a disk for its own delay.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from swarm_agent.model.objects import Fault, FaultKey

CONFIRM = 3  # rounds in a row that make a finding a fault
LASTING = 3  # further rounds after which it is `lasting`
CLEAR = 2  # results in a row that end it


class CheckVerdict:
    """The faults of one check. A finding needs `confirm` rounds to count, and `clear` results to end."""

    def __init__(self, confirm: int = CONFIRM, clear: int = CLEAR) -> None:
        self._confirm, self._clear = confirm, clear
        self._found: dict[FaultKey, Fault] = {}
        self._rounds: dict[FaultKey, int] = {}  # in which it was found
        self._absences: dict[FaultKey, int] = {}
        self.is_known = False  # false until the check has passed or has a fault

    @property
    def faults(self) -> list[Fault]:
        ages = {key: rounds - self._confirm for key, rounds in self._rounds.items()}
        return [replace(self._found[key], lasting=age >= LASTING) for key, age in sorted(ages.items()) if age >= 0]

    @property
    def is_calm(self) -> bool:
        """Whether there is neither a fault nor a finding."""
        return not self._found

    def result(self, findings: Sequence[Fault]) -> None:
        """Take a round in which the test has ended."""
        for key in self._found.keys() - {finding.key for finding in findings}:
            self._absences[key] += 1
            if self._absences[key] >= self._clear or self._rounds[key] < self._confirm:
                del self._found[key], self._rounds[key], self._absences[key]
        self._count(findings)

    def no_result(self, finding: Fault) -> None:
        """Take a round in which the test still runs. Earlier faults stay."""
        self._count([finding])

    def _count(self, findings: Sequence[Fault]) -> None:
        for key, finding in {finding.key: finding for finding in findings}.items():
            self._found[key], self._absences[key] = finding, 0
            self._rounds[key] = self._rounds.get(key, 0) + 1
        self.is_known = self.is_known or self.is_calm or bool(self.faults)
