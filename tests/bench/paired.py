"""Decides whether a new version is slower than an old one, from rounds in which both ran one after the other.

The speed of a shared machine drifts by more than the differences that matter. So each round gives one ratio, which
cancels the drift, and the spread of these ratios gives a confidence interval.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from .report import ENGINES_ALONE, Figures, cell, unit

NEW, OLD = "new", "old"
LIMIT = 1.05  # the cost ratio above which a case counts as slower
STUDENT = (12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.20, 2.18, 2.16, 2.14, 2.13)
"""Student's t for 95 % confidence and 2, 3, … rounds. More rounds use the last value, which is slightly too wide."""


@dataclass(frozen=True, slots=True)
class Estimate:
    """The new version's cost divided by the old one's, and the 95 % confidence interval. Above 1 is slower."""

    ratio: float
    low: float
    high: float

    @property
    def verdict(self) -> str:
        if self.low > LIMIT:
            return "slower"
        return "within the limit" if self.high <= LIMIT else "undecided"


def estimate(rounds: Sequence[Figures], case: str) -> Estimate | None:
    """The geometric mean of the rounds' cost ratios. None unless both versions have a result in two rounds."""
    sign = -1 if unit(case).endswith("/s") else 1  # a higher rate is a lower cost
    results = [figures.values.get(case, {}) for figures in rounds]
    logs = [
        sign * math.log(statistics.median(result[NEW]) / statistics.median(result[OLD]))
        for result in results
        if NEW in result and OLD in result
    ]
    if len(logs) < 2:
        return None
    mean = statistics.fmean(logs)
    margin = STUDENT[min(len(logs) - 2, len(STUDENT) - 1)] * statistics.stdev(logs) / math.sqrt(len(logs))
    return Estimate(math.exp(mean), math.exp(mean - margin), math.exp(mean + margin))


def table(rounds: Sequence[Figures], old_name: str) -> str:
    """The results as a Markdown table. Cases that do not involve the agent show the noise and get no verdict."""
    lines = [f"| Case | this checkout | {old_name} | cost ratio (95 % interval) | verdict |", "| --- " * 5 + "|"]
    for case in dict.fromkeys(case for figures in rounds for case in figures.values):
        cells = [
            cell([value for figures in rounds for value in figures.values.get(case, {}).get(version, ())], unit(case))
            for version in (NEW, OLD)
        ]
        found = estimate(rounds, case)
        ratio = f"{found.ratio:.2f} ({found.low:.2f}–{found.high:.2f})" if found else ""
        verdict = found.verdict if found else "too few rounds"
        if ENGINES_ALONE in case:
            verdict = "noise only"
        lines.append(f"| {case} | {' | '.join(cells)} | {ratio} | {verdict} |")
    return "\n".join(lines)
