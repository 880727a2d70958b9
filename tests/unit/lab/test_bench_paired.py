"""The comparison of two versions tells a slower version from a noisy machine."""

from __future__ import annotations

import random

import pytest

from tests.bench.paired import NEW, OLD, estimate, table
from tests.bench.report import Figures

TIME, RATE = "create 1, all RUNNING", "names per second"


def rounds(case: str, *pairs: tuple[float, float]) -> list[Figures]:
    return [Figures({case: {NEW: [new], OLD: [old]}}) for new, old in pairs]


def test_a_drifting_machine_does_not_hide_a_slower_version() -> None:
    found = estimate(rounds(TIME, (1.21, 1), (2.38, 2), (3.6, 3)), TIME)
    assert found.ratio == pytest.approx(1.2, abs=0.001) and found.verdict == "slower"


def test_a_higher_rate_is_a_lower_cost() -> None:
    found = estimate(rounds(RATE, (200, 100), (202, 100)), RATE)
    assert found.ratio == pytest.approx(0.5, abs=0.01) and found.verdict == "within the limit"


def test_noise_above_the_limit_leaves_the_case_undecided() -> None:
    assert estimate(rounds(TIME, (1.3, 1), (0.8, 1), (1.2, 1)), TIME).verdict == "undecided"


@pytest.mark.parametrize("count", [2, 3, 8, 20])
def test_the_interval_contains_the_true_ratio_in_95_of_100_runs(count: int) -> None:
    rng = random.Random(1)
    runs = [rounds(TIME, *((1.1 * rng.lognormvariate(0, 0.2), 1) for _ in range(count))) for _ in range(600)]
    estimates = [estimate(run, TIME) for run in runs]
    assert sum(found.low < 1.1 < found.high for found in estimates) / len(runs) == pytest.approx(0.95, abs=0.025)


def test_a_round_in_which_one_version_failed_is_left_out() -> None:
    failed = Figures({TIME: {OLD: [9.0]}})
    assert estimate([failed, *rounds(TIME, (2, 1), (2, 1))], TIME).ratio == pytest.approx(2)
    assert table([failed, *rounds(TIME, (2, 1))], "v1").endswith("| too few rounds |")
