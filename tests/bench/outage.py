"""Prints the outage that each kind of fault causes. docs/benchmarks/components.md describes the method."""

import argparse
import random
import sys
import tempfile
import time
from contextlib import redirect_stdout

from tests.support import story
from tests.support.labkit import ROOT, Lab, run
from tests.support.records import SAVED, longest_gap


def measure(faults, fault):
    """Return the longest gap of one fault, its failed requests and all its requests."""
    begun = time.time()
    fault()
    ended = faults.settle()
    history = list(faults.writers.requests)
    during = [request for request in history if begun <= request.ended <= ended]
    return longest_gap(history, begun, ended), sum(request.outcome != SAVED for request in during), len(during)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds, lab, rows = parser.parse_args().rounds, Lab.up(3), []
    try:
        with (
            redirect_stdout(sys.stderr),
            tempfile.TemporaryDirectory() as home,
            story.deployed(lab, home) as reader,
            story.under_load(lab, reader, random.Random(story.seed())) as faults,
        ):
            for fault in [*faults.single, *faults.double]:
                gaps, failed, sent = zip(*(measure(faults, fault) for _ in range(rounds)), strict=True)
                rows.append(f"| `{fault.__name__}` | {max(gaps):.1f} | {sum(failed)} | {sum(sent)} |")
                print(rows[-1], flush=True)
    finally:
        run([str(ROOT / "tests" / "lab" / "lab"), "down"], timeout=300)
    print(f"Seed {story.seed()}, {rounds} rounds\n")
    print("| Fault | Longest gap, s | Failed requests | Requests |", "| --- | ---: | ---: | ---: |", *rows, sep="\n")


if __name__ == "__main__":
    main()
