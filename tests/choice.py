"""Runs the deep files that cover a change, the shortest first, as many as fit into the time.

python -m tests.choice [--list] [--since COMMIT] [--minutes N]
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Collection, Mapping

from tests import durations, shares
from tests.covers import covering
from tests.support.checked_out import git

MINUTES = 6  # of recorded time
LANDING = 4 * 3600
"""Seconds. On the main branch, the commits of this period count as one change."""


def choose(files: Collection[str], seconds: Mapping[str, int], budget: float) -> list[str]:
    """Return the shortest files that together take at most `budget` seconds."""
    chosen: list[str] = []
    for file in sorted(files, key=lambda file: (shares.cost([file], seconds), file)):
        if shares.cost([*chosen, file], seconds) <= budget:
            chosen.append(file)
    return chosen


def base_of_the_change() -> str:
    """Where a branch left the main one, or else the last commit before this landing."""
    head = git("rev-parse", "HEAD")
    for main in ("origin/main", "main"):
        try:
            if (fork := git("merge-base", "HEAD", main)) != head:
                return fork
        except subprocess.CalledProcessError:  # the checkout lacks that branch
            continue
    landing_began = int(git("log", "-1", "--format=%ct")) - LANDING
    return git("rev-list", "-1", "--first-parent", f"--before={landing_began}", "HEAD") or head


def main() -> int:
    parser = argparse.ArgumentParser(description="Run the deep tests that cover a change.")
    parser.add_argument("--since", metavar="COMMIT", help="the commit before the change")
    parser.add_argument("--minutes", type=int, default=MINUTES, help="of recorded time")
    parser.add_argument("--list", action="store_true", help="only print the files")
    arguments, files = parser.parse_args(), shares.deep_files()
    try:
        base = git("rev-parse", "--short", "--verify", f"{arguments.since or base_of_the_change()}^{{commit}}")
    except subprocess.CalledProcessError:
        parser.error(f"{arguments.since} is not a commit")
    changed = git("diff", "--name-only", "--no-renames", base).splitlines()
    changed += git("ls-files", "--others", "--exclude-standard").splitlines()
    wanted = {file for path in changed for file in covering(path, files)}
    chosen = choose(wanted, durations.recorded(), arguments.minutes * 60)
    left_out = sorted(wanted.difference(chosen))
    print(f"{len(changed)} files have changed. These deep files cover them:", *chosen or ["none"], sep="\n  ")
    if left_out:
        print("These cover them too, but do not fit into the time:", *left_out, sep="\n  ")
    if arguments.list or not chosen:
        return 0
    sys.stdout.flush()
    code = shares.run(chosen, "change")
    print(f"To repeat this run: make test-change SINCE={base}")
    if left_out:
        print(f"{len(left_out)} files that cover the change did not run. `make test-deep` runs them.")
    return code


if __name__ == "__main__":
    sys.exit(main())
