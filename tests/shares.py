"""Runs the suite `deep`: all of it, or one of its shares of about equal time.

    python -m tests.shares --all
    python -m tests.shares [NUMBER]      # by default, the commit chooses
    python -m tests.shares --list

A share has whole files, because the tests of a file share a cluster.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Collection, Iterator, Mapping

from tests import durations, summary
from tests.admission import CORES
from tests.suites import suite_of
from tests.support.checked_out import ROOT, commit_number

NUMBERS = (1, 2, 3, 4, 5, 6, 7)
LABS = min(CORES + 1, 5)
"""The most files that run side by side. admission.py alone admits too many, because busy files have idle phases."""
USUAL_LABS = 3
"""How many files run side by side with two cores."""

COUNTING = (
    "tests/lab/test_rolling_load.py",
    "tests/lab/test_router.py",
    "tests/lab/test_story.py",
    "tests/operations/test_upgrade_folders.py",
    "tests/operations/test_upgrade_from_release.py",
    "tests/operations/test_upgrade_programs.py",
)
COUNTING_LABS = 2
"""Overloaded hosts can lose requests, so each file that counts them under load gets a core of its own."""


def deep_files() -> list[str]:
    files = (str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py"))
    return sorted(file for file in files if suite_of(file) == "deep")


def cost(files: Collection[str], seconds: Mapping[str, int]) -> float:
    """The seconds that these files add to a run."""
    return sum(seconds.get(it, durations.DEFAULT) / (COUNTING_LABS if it in COUNTING else USUAL_LABS) for it in files)


def divide(files: Collection[str], seconds: Mapping[str, int]) -> dict[int, list[str]]:
    """Give each file to the shortest share, the longest file first."""
    shares: dict[int, list[str]] = {number: [] for number in NUMBERS}
    for file in sorted(files, key=lambda file: (-cost([file], seconds), file)):
        min(shares.values(), key=lambda share: cost(share, seconds)).append(file)
    return shares


def commands(files: Collection[str]) -> Iterator[list[str]]:
    # All hosts together get the processor time of one process, so the tests' processes must give way to them.
    pytest = ["nice", "-n", "5", sys.executable, "-m", "pytest", "-q", "--dist", "loadfile", "--no-loadscope-reorder"]
    if usual := [file for file in files if file not in COUNTING]:
        yield [*pytest, "-n", str(LABS), "--as-cores-allow", *usual]
    if counting := [file for file in files if file in COUNTING]:
        yield [*pytest, "-n", str(COUNTING_LABS), *counting]
    yield ["tests/lab/lab", "down"]


def run(files: Collection[str], name: str) -> int:
    """Run deep files, and keep their results under this name."""
    os.chdir(ROOT)
    os.environ.setdefault("LAB_NAME", "test")
    subprocess.run(["make", "hosts"], check=True)  # installs programs and starts this machine's engine
    return summary.run(commands(files), ["deep"] if sorted(files) == deep_files() else [], name)


def main() -> int:
    parser = argparse.ArgumentParser(description="Run the deep tests, or one share of them.")
    parser.add_argument("number", nargs="?", type=int, choices=NUMBERS)
    parser.add_argument("--all", action="store_true", help="run all shares together")
    parser.add_argument("--list", action="store_true", help="only print all shares")
    arguments, seconds = parser.parse_args(), durations.recorded()
    shares = divide(deep_files(), seconds)
    if arguments.list:
        for number, files in shares.items():
            print(f"Share {number}, about {cost(files, seconds) / 60:.0f} minutes:", *sorted(files), sep="\n  ")
        return 0
    if arguments.all:
        return run(deep_files(), "deep")
    number = arguments.number or NUMBERS[commit_number() % len(NUMBERS)]
    title = f"Share {number} of {len(NUMBERS)}. To repeat it: make test-deep SHARE={number}"
    print(title, flush=True)
    code = run(shares[number], f"share-{number}")
    print(title)
    return code


if __name__ == "__main__":
    sys.exit(main())
