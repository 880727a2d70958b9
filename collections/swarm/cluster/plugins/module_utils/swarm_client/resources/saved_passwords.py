"""The files on the user's machine with the generated passwords of a cluster's backups.

A file is whole and on the disk before the cluster gets its password, and it is never overwritten. So a run that was
interrupted finds it again."""

from __future__ import annotations

import os
import secrets
import tempfile
from collections.abc import Mapping
from pathlib import Path

VOLUMES, STATE = "backups", "state"
"""The kinds of passwords, as the files' names have them."""

_SUBJECTS = {VOLUMES: "the volumes' backups", STATE: "the state backups"}


def name_file(kind: str, cluster_id: str, folder: str = "~") -> Path:
    return Path(folder).expanduser().absolute() / f"swarm-{kind}-{cluster_id[:12]}.key"


def make_password() -> str:
    return secrets.token_hex(32)


def write_password(path: Path, password: str) -> None:
    """Create a file that only its owner can read. Raises OSError, also if it exists."""
    handle, draft = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(handle, "w") as file:
            file.write(f"{password}\n")
            file.flush()
            os.fsync(file.fileno())
        try:
            os.link(draft, path)  # unlike a rename, it replaces no file
        except OSError:
            if os.path.lexists(path):
                raise
            os.rename(draft, path)  # the file system has no hard links
    finally:
        Path(draft).unlink(missing_ok=True)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def describe_files(files: Mapping[str, object]) -> list[str]:
    """Return lines that say where these kinds of passwords are."""
    lines = [f"The password of {_SUBJECTS[kind]} is in {path}" for kind, path in files.items()]
    advice = "Keep a copy elsewhere, as in a password manager: without the cluster, nothing else opens these backups."
    return [*lines, advice] if lines else []
