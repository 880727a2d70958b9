"""The commit of this checkout chooses a share of the tests and the seed of the faults."""

import subprocess
from pathlib import Path


def git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], cwd=Path(__file__).parent, capture_output=True, text=True, check=True)
    return done.stdout.strip()


def commit_number() -> int:
    return int(git("rev-parse", "HEAD")[:7], 16)
