"""The recorded seconds of the test files. They only set the order of the files, the shares, and what fits into CI.

`python -m tests.durations` updates durations.json from the last runs of `make test` and of the deep files.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection

from tests.suites import suite_of
from tests.summary import RESULTS, Phase, read
from tests.support.checked_out import ROOT

FILE = ROOT / "tests" / "durations.json"
DEFAULT = 90  # seconds for a file without a record


def recorded() -> dict[str, int]:
    return json.loads(FILE.read_text())


def updated(durations: dict[str, int], phases: Collection[Phase]) -> dict[str, int]:
    """Add the results of one run. A file with a failure keeps its record, because it may have ended early."""
    seconds: Counter[str] = Counter()
    for phase in phases:
        seconds[phase.file] += phase.seconds
    failed = {phase.file for phase in phases if phase.outcome == "failed"}
    return durations | {file: round(seconds[file]) for file in seconds.keys() - failed}


def main() -> None:
    durations = recorded()
    for results in sorted(RESULTS.glob("*.jsonl"), key=lambda file: file.stat().st_mtime):
        durations = updated(durations, read(results))
    kept = {file: it for file, it in durations.items() if (ROOT / file).exists() and suite_of(file) != "check"}
    FILE.write_text(json.dumps(kept, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()
