"""Runs a command that starts pytest several times, and ends with one summary of all runs.

    python -m tests.summary --suite check --suite test -- make lanes

The summary names the slowest files, what was skipped and why, which suites did not run, and what failed. The exit code
is the command's. `.cache/results/` keeps the result and the duration of each test.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.suites import SUITES

RESULTS = Path(__file__).resolve().parents[1] / ".cache" / "results"
SLOWEST = 10
OUTCOMES = ("passed", "skipped", "failed")
"""A test has the last of these that one of its phases had."""


@dataclass(frozen=True, slots=True)
class Phase:
    """The set-up, call or teardown of a test. `reason` says why it was skipped, or how it failed."""

    test: str
    outcome: str
    seconds: float = 0.0
    reason: str = ""

    @property
    def file(self) -> str:
        return self.test.partition("::")[0]


def summary(phases: Collection[Phase], suites: Collection[str], code: int, seconds: float) -> Iterator[str]:
    """Yield the lines of the summary. `code` is the command's exit code, and `suites` are those that it ran whole."""
    tests = {phase.test: phase for phase in sorted(phases, key=lambda phase: OUTCOMES.index(phase.outcome))}
    counts = Counter(phase.outcome for phase in tests.values())
    yield f"Summary after {seconds / 60:.1f} minutes"
    yield from _section("Slowest files", _slowest(phases))
    yield from _section("Skipped", _skipped(tests.values()))
    yield from _section("Not part of this run", _left_out(suites))
    yield from _section("Failed", (name for name, phase in tests.items() if phase.outcome == "failed"))
    if code and not counts["failed"]:
        yield f"A step other than a test failed (exit code {code}). Look for `***` in the output above."
    yield f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped"


def _section(title: str, lines: Iterable[str]) -> list[str]:
    indented = [f"  {line}" for line in lines]
    return [f"{title}:", *indented] if indented else []


def _left_out(suites: Collection[str]) -> Iterator[str]:
    yield from (command for name, command in SUITES.items() if name not in suites)
    yield "make test-release"


def _slowest(phases: Iterable[Phase]) -> list[str]:
    seconds: defaultdict[str, float] = defaultdict(float)
    for phase in phases:
        seconds[phase.file] += phase.seconds
    return [f"{seconds[file]:4.0f} s  {file}" for file in sorted(seconds, key=lambda file: -seconds[file])[:SLOWEST]]


def _skipped(tests: Iterable[Phase]) -> Iterator[str]:
    files: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for phase in tests:
        if phase.outcome == "skipped":
            files[phase.reason][phase.file] += 1
    for reason, counts in sorted(files.items()):
        yield reason
        yield from (f"  {count:4} in {file}" for file, count in sorted(counts.items()))


def read(file: Path) -> list[Phase]:
    return [Phase(**json.loads(line)) for line in file.read_text().splitlines()]


def run(commands: Iterable[Sequence[str]], suites: Collection[str], name: str) -> int:
    """Run all commands, keep their results under this name, and print the summary. Return the first failure's code."""
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / f"{name}.jsonl"
    file.write_text("")
    begun = time.monotonic()
    codes = [subprocess.call(command, env={**os.environ, "TEST_RESULTS": str(file)}) for command in commands]
    code = next(filter(None, codes), 0)
    print("", *summary(read(file), suites, code, time.monotonic() - begun), sep="\n")
    return code


def main() -> int:
    parser = argparse.ArgumentParser(description="Run a command, and summarize the tests that it ran.")
    parser.add_argument("--suite", action="append", choices=SUITES, required=True, help="a suite that it runs")
    parser.add_argument("command", nargs="+")
    arguments = parser.parse_args()
    return run([arguments.command], arguments.suite, arguments.suite[-1])


if __name__ == "__main__":
    sys.exit(main())
