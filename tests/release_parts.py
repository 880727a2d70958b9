"""Runs the parts of `make test-release` one at a time, and skips those that have passed on this code."""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.shares import NUMBERS
from tests.summary import RESULTS
from tests.support.checked_out import git

PARTS = {
    "test": ["test"],
    **{f"share-{number}": ["test-share", f"SHARE={number}"] for number in NUMBERS},
    **{target: [target] for target in ("test-pythons", "test-oldest", "test-kernel", "test-arm", "molecule")},
}
"""Each part with its arguments for make."""


def version() -> str:
    """The commit, and a checksum of the changes that are not committed."""
    changes = git("diff", "HEAD")
    return git("rev-parse", "--short=8", "HEAD") + (f"+{zlib.crc32(changes.encode()):08x}" if changes else "")


def resume(parts: Iterable[str], now: str, file: Path, passes: Callable[[str], bool]) -> dict[str, str]:
    """Run the parts that have not passed at `now`. Return the version at which each part last passed."""
    passed = json.loads(file.read_text()) if file.exists() else {}
    for part in parts:
        if passed.get(part) != now and passes(part):
            passed[part] = now
            file.write_text(json.dumps(passed))
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--part", choices=PARTS, help="run only this part")
    parser.add_argument("--status", action="store_true", help="run nothing")
    arguments, now = parser.parse_args(), version()
    parts = [] if arguments.status else [arguments.part] if arguments.part else list(PARTS)
    RESULTS.mkdir(parents=True, exist_ok=True)
    passed = resume(parts, now, RESULTS / "release.json", lambda part: not subprocess.call(["make", *PARTS[part]]))
    print(f"Parts of the release tests at {now}:")
    for part in PARTS:
        earlier = f"open, last passed at {passed[part]}" if part in passed else "open"
        print(f"  {part:14}{f'passed at {now}' if passed.get(part) == now else earlier}")
    return int(any(passed.get(part) != now for part in parts))


if __name__ == "__main__":
    sys.exit(main())
