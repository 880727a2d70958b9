"""Divides the suite `deep` into shares of about equal time, and runs one.

    python -m tests.shares --list
    python -m tests.shares [NUMBER]      # by default, the commit chooses

A share has whole files, because the tests of a file share a cluster. The same files and durations give the same shares.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Collection, Iterator, Mapping

from tests import durations, summary
from tests.durations import DEFAULT, ROOT, UPGRADES
from tests.releases.starts import STARTS
from tests.suites import suite_of
from tests.support.checked_out import commit_number

NUMBERS = (1, 2, 3, 4, 5, 6, 7)
LABS = 4  # side by side; each process of pytest makes its own
ALONE = (
    "tests/lab/test_rolling_load.py",
    "tests/operations/test_upgrade_folders.py",
    "tests/operations/test_upgrade_project.py",
    UPGRADES,
)
"""Overloaded hosts can lose requests, so the files that count them under load run alone."""

OLDEST = ("tests/beside/", "tests/engines/", "tests/operations/test_engine_upgrade.py")
"""Each needs new hosts with the oldest engine. They are in one share, so that only one builds the hosts' image."""

OLD_IMAGE = 90  # seconds to build it
SET_UP = 10  # seconds that even the shortest file is taken to add


def deep_files() -> list[str]:
    files = (str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py"))
    whole = [file for file in files if suite_of(file) == "deep" and file != UPGRADES]
    return sorted([*whole, *(f"{UPGRADES}[{start}]" for start in STARTS)])


def cost(files: Collection[str], seconds: Mapping[str, int]) -> float:
    """The seconds that these files add to a share."""
    return sum(seconds.get(file, DEFAULT) / (1 if file.startswith(ALONE + OLDEST) else LABS) for file in files)


def time_of(files: Collection[str], seconds: Mapping[str, int]) -> float:
    """The seconds of a run of these files."""
    return cost(files, seconds) + OLD_IMAGE * any(file.startswith(OLDEST) for file in files)


def divide(files: Collection[str], seconds: Mapping[str, int]) -> dict[int, list[str]]:
    """Give each file to the shortest share, the longest file first."""
    oldest = sorted(file for file in files if file.startswith(OLDEST))
    parts = [oldest, *([file] for file in files if file not in oldest)]
    shares: dict[int, list[str]] = {number: [] for number in NUMBERS}
    for part in sorted(parts, key=lambda part: (-cost(part, seconds), part)):
        min(shares.values(), key=lambda share: cost(share, seconds)).extend(part)
    return shares


def commands(files: Collection[str], lab_name: str) -> Iterator[list[str]]:
    pytest, lab = [sys.executable, "-m", "pytest", "-q", "--suite", "deep"], "tests/lab/lab"
    down = ["env", f"LAB_NAME={lab_name}", lab, "down"]
    if together := [file for file in files if not file.startswith(ALONE + OLDEST)]:
        yield [*pytest, "-n", str(LABS), "--dist", "loadfile", "--no-loadscope-reorder", *together]
        yield down  # the files that run alone start on new hosts, whatever else the share has
    for path, bracket, start in (file.partition("[") for file in files if file.startswith(ALONE)):
        yield [*pytest, path, *(["-k", bracket + start] if start else [])]
    old = ["env", f"LAB_NAME={lab_name}old"]
    for prefix in OLDEST:
        if chosen := [file for file in files if file.startswith(prefix)]:
            yield from ([*old, lab, "up", "--engine", "20.10"], [*old, *pytest, *chosen], [*old, lab, "down"])
    yield down


def run(files: Collection[str], name: str) -> int:
    """Run deep files, and keep their results under this name."""
    os.chdir(ROOT)
    subprocess.run(["make", "hosts"], check=True)  # installs programs and starts this machine's engine
    return summary.run(commands(files, os.environ.get("LAB_NAME") or "test"), ["deep"], name)


def main() -> int:
    parser = argparse.ArgumentParser(description="Run one share of the deep tests.")
    parser.add_argument("number", nargs="?", type=int, choices=NUMBERS)
    parser.add_argument("--list", action="store_true", help="only print all shares")
    arguments, seconds = parser.parse_args(), durations.recorded()["deep"]
    shares = divide(deep_files(), seconds)
    if arguments.list:
        for number, files in shares.items():
            print(f"Share {number}, about {cost(files, seconds) / 60:.0f} minutes:", *sorted(files), sep="\n  ")
        return 0
    number = arguments.number or NUMBERS[commit_number() % len(NUMBERS)]
    title = f"Share {number} of {len(NUMBERS)}. To repeat it: make test-share SHARE={number}"
    print(title, flush=True)
    code = run(shares[number], f"share-{number}")
    print(title)
    return code


if __name__ == "__main__":
    sys.exit(main())
