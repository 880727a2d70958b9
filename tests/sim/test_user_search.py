"""Random sequences of what users do break no invariant of users/rules.py.

SEEDS=N runs N seeds. SEARCH_MINUTES=N searches for that time, from the seed SEED on.
"""

import os

import pytest

from tests.sim.users.search import draw_sequence, run_sequence, search, shrink

SEEDS = int(os.environ.get("SEEDS", "60"))
MINUTES = float(os.environ.get("SEARCH_MINUTES", "0"))


@pytest.mark.parametrize("seed", range(0 if MINUTES else SEEDS))
def test_a_sequence_keeps_the_invariants(seed):
    run = run_sequence(draw_sequence(seed))
    if run.violation:
        pytest.fail(str(shrink(run)), pytrace=False)


def test_a_seed_gives_the_same_run_each_time():
    first, second = (run_sequence(draw_sequence(1)) for _ in range(2))
    assert [(it.line, it.code, it.seconds) for it in first.results] == [
        (it.line, it.code, it.seconds) for it in second.results
    ]


if MINUTES:

    @pytest.mark.timeout(0)
    def test_a_long_search_finds_nothing():
        first_seed, count, found = int(os.environ.get("SEED") or 0), 0, {}
        for run in search(first_seed, MINUTES):
            count += 1
            if run.violation:
                print(f"\nseed {run.sequence.seed}: {run.violation}", flush=True)
                found.setdefault(run.violation.claim, run)
        print(f"\n{count} sequences in {MINUTES:g} minutes, from seed {first_seed}")
        if found:
            pytest.fail("\n\n".join(str(shrink(run)) for run in found.values()), pytrace=False)
