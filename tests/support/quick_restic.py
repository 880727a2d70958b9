"""Copies of the real restic that hash a password quickly.

`restic init` tunes the hash so that it takes half a second, and each later command pays that. It was most of the time
of the tests of backups. restic's own tests lower the two limits of that tuning, but its program has no option for
them, so they are replaced in a copy. The limits are stored in each repository, and any restic opens it.

tests/unit/backups/test_restic.py and the tests of the installation use restic unchanged.
"""

from __future__ import annotations

import struct
from pathlib import Path

from tests.support import programs

_NANOSECONDS, _MEBIBYTES = 500_000_000, 60
_FEWER_NANOSECONDS = 10_000_000
_LIMITS = {
    # Two variables in restic 0.14.
    struct.pack("<qq", _MEBIBYTES, _NANOSECONDS): struct.pack("<qq", 1, _FEWER_NANOSECONDS),
    # Two arguments of a call in restic 0.18, on x86-64.
    struct.pack("<BIBI", 0xB8, _NANOSECONDS, 0xBB, _MEBIBYTES): struct.pack("<BIBI", 0xB8, _FEWER_NANOSECONDS, 0xBB, 1),
}


def lower_limits(program: Path) -> None:
    """Change a restic in place. One in which the limits are not found exactly once stays as it is, and is slower."""
    content = program.read_bytes()
    for usual, lowered in _LIMITS.items():
        if content.count(usual) == 1:
            program.write_bytes(content.replace(usual, lowered))


def of_debian(release: str) -> Path:
    """A script that runs the quick restic of a Debian release: 0.14 of "bookworm", 0.18 of "trixie"."""
    return programs.from_debian("restic", "usr/bin/restic", release, change=lower_limits)
