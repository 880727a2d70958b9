"""Runs each case on the clusters of both systems, one directly after the other.

The speed of a shared machine drifts by more than the systems differ. Two neighbouring runs see the same machine, so
their ratio cancels the drift. The order alternates. Each run waits until the machine is at rest, because a system goes
on working after its case has ended: it removes networks, forgets tasks or starts a host.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from .cases import Case, attempt
from .report import Figures
from .rest import comes_to_rest
from .systems import Stage


class Turns:
    """Adds the results of whole turns to `figures`, so that the values of the systems pair up by position."""

    def __init__(self, stages: Sequence[Stage], figures: Figures) -> None:
        self._stages, self._figures = stages, figures
        self._taken: Counter[Case] = Counter()
        self.failed: list[str] = []
        self.disturbed = 0  # runs that started on a busy machine

    async def take(self, case: Case) -> None:
        """Run the case once on each system. If one fails, the turn counts for none."""
        self._taken[case] += 1
        turn, succeeded = Figures(), True
        for stage in self._stages if self._taken[case] % 2 else reversed(self._stages):
            self.disturbed += not await comes_to_rest()
            succeeded &= await attempt(stage, turn.recorder(stage.system.name), case)
        if succeeded:
            self._figures.extend(turn)
        else:
            self.failed.append(case.__name__)
