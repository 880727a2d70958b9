"""Writes a backup into a folder, without filling the disk.

restic 0.14 writes the holes of sparse files as zeros. So it needs room for their whole length, and the holes are made
afterwards.
"""

from __future__ import annotations

from pathlib import Path

from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.volumes import programs

from . import room
from .errors import BackupError
from .restic import DATA, DUMP, Restic

FEW_HOLES = 1 << 20  # bytes that are not worth reading the files again

# A hole changes a file's time, and removes a program's capabilities. A file system may have no holes.
_DIG = 'for file; do time=$(stat -c %y "$file"); fallocate --dig-holes "$file" || :; touch -m -d "$time" "$file"; done'
_WORTH_DIGGING = ("-type", "f", "-size", "+64k", "!", "-perm", "/111")


async def download(restic: Restic, snapshot: Snapshot, target: Path) -> None:
    """Give the empty folder `target` the entry `data` or `dump`, verified and on disk. Raises ClusterError."""
    room.require(target, snapshot.size)
    sparse = await restic.restores_holes()
    length = snapshot.size if sparse else await restic.length(snapshot.id)
    room.require(target, length, "; this restic writes the holes of sparse files as zeros, unlike 0.15 and later")
    async with room.guarded(target):
        await restic.restore(snapshot.id, target, sparse=sparse)
    # Whoever can write to the repository can make the entry a link, which tar and a mount would follow on this host.
    entry = target / (DUMP if snapshot.dump else DATA)
    if entry.is_symlink() or not (entry.is_file() if snapshot.dump else entry.is_dir()):
        raise BackupError(f"backup {snapshot.id[:8]} is invalid: its content does not match its tags")
    if length > snapshot.size + FEW_HOLES:
        await programs.succeed("find", target, *_WORTH_DIGGING, "-exec", "sh", "-ec", _DIG, "sh", "{}", "+")
    await programs.sync_disk(target)
