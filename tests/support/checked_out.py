"""Facts about this checkout: its commit, which chooses the seed of the faults, and the content of its files."""

import hashlib
import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def git(*arguments: str, root: Path = ROOT) -> str:
    done = subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=True)
    return done.stdout.strip()


def skip_without_history() -> None:
    """Skip a test that reads an earlier release, if this is a shallow clone."""
    if git("-c", f"safe.directory={ROOT}", "rev-parse", "--is-shallow-repository") == "true":
        pytest.skip("needs the history: git fetch --unshallow")


def commit_number() -> int:
    return int(git("rev-parse", "HEAD")[:7], 16)


def files_digest(*pathspecs: str, root: Path = ROOT) -> str:
    """Hash the names, contents and execute bits of these files as they are now, committed or not."""
    listed = git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *pathspecs, root=root)
    digest = hashlib.sha256()
    for name in sorted(set(listed.split("\0"))):
        path = root / name
        if path.is_symlink():
            digest.update(f"{name} links to {path.readlink()}\0".encode())
        elif path.is_file():
            content = path.read_bytes()
            digest.update(f"{name} {os.access(path, os.X_OK)} {len(content)}\0".encode() + content)
    return digest.hexdigest()[:12]
