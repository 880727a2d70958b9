"""Prints the outage that each kind of fault causes. docs/benchmarks/components.md describes the method."""

import argparse
import random
import subprocess
import sys
import tempfile
import time
from contextlib import redirect_stdout

from tests.bench import failover
from tests.support import story
from tests.support.checked_out import ROOT
from tests.support.new_hosts import new_lab
from tests.support.records import SAVED, longest_gap


def measure(faults, fault):
    """Return the longest gap of one fault, its failed requests and all its requests."""
    begun = time.time()
    fault()
    ended = faults.settle()
    history = list(faults.writers.requests)
    during = [request for request in history if begun <= request.ended <= ended]
    return longest_gap(history, begun, ended), sum(request.outcome != SAVED for request in during), len(during)


def tutorial(lab, home, rounds):
    """Yield the lines of the table for the tutorial's application."""
    yield "| Fault | Longest gap, s | Failed requests | Requests |"
    yield "| --- | ---: | ---: | ---: |"
    with story.deployed(home) as reader, story.under_load(lab, reader, random.Random(story.seed())) as faults:
        for fault in [*faults.single, *faults.double]:
            gaps, failed, sent = zip(*(measure(faults, fault) for _ in range(rounds)), strict=True)
            yield f"| `{fault.__name__}` | {max(gaps):.1f} | {sum(failed)} | {sum(sent)} |"


PARTS = {"tutorial": tutorial, "failover": failover.table}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--part", choices=PARTS, help="only this table")
    options, lines = parser.parse_args(), []
    # This installs programs and starts this machine's engine.
    subprocess.run(["make", "hosts"], cwd=ROOT, stdout=sys.stderr, check=True)
    for part in [options.part] if options.part else PARTS:
        lines.append("")
        with redirect_stdout(sys.stderr), new_lab() as lab, tempfile.TemporaryDirectory() as home:
            for line in PARTS[part](lab, home, options.rounds):
                lines.append(line)
                print(line, flush=True)
    print(f"Seed {story.seed()}, {options.rounds} rounds", *lines, sep="\n")


if __name__ == "__main__":
    main()
