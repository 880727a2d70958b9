"""The recorded seconds of each test file, by suite. They set the order of the files and the shares.

`python -m tests.durations` updates durations.json from the last runs of `make test` and of each share.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from tests.suites import suite_of
from tests.summary import RESULTS, Phase, read

ROOT = Path(__file__).resolve().parents[1]
FILE = ROOT / "tests" / "durations.json"
DEFAULT = 90  # seconds for a file without a record
UPGRADES = "tests/operations/test_upgrade_from_release.py"
"""Each of its starts has its own cluster and counts as a file, with the name `FILE[START]`."""

Durations = dict[str, dict[str, int]]


def recorded() -> Durations:
    return json.loads(FILE.read_text())


def _name(phase: Phase) -> str:
    _, bracket, start = phase.test.partition("[")
    return phase.file + bracket + start if phase.file == UPGRADES else phase.file


def updated(durations: Durations, phases: Iterable[Phase]) -> Durations:
    """Add the results of one run. A file with a failure keeps its record, because it may have ended early."""
    seconds, failed = Counter(), set()
    for phase in phases:
        key = suite_of(phase.test), _name(phase)
        seconds[key] += phase.seconds
        if phase.outcome == "failed":
            failed.add(key)
    return {
        suite: files | {key[1]: round(seconds[key]) for key in seconds.keys() - failed if key[0] == suite}
        for suite, files in durations.items()
    }


def main() -> None:
    durations = recorded()
    for results in sorted(RESULTS.glob("*.jsonl"), key=lambda file: file.stat().st_mtime):
        durations = updated(durations, read(results))
    kept = {
        suite: {it: files[it] for it in files if (ROOT / it.partition("[")[0]).exists()}
        for suite, files in durations.items()
    }
    FILE.write_text(json.dumps(kept, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()
