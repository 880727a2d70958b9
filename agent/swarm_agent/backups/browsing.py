"""Lists or downloads one path of a backup. restic reads only the trees and the data that belong to that path."""

from __future__ import annotations

import contextlib
import datetime
import json
import re
from collections.abc import AsyncGenerator, Mapping
from pathlib import Path
from typing import Any

from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.model.backup.reads import BackedUpFile
from swarm_agent.model.errors import NotFound

from . import room
from .download import download
from .restic import DATA, Restic
from .sync_protocol import on_disk

BATCH = 1 << 17  # bytes of restic's output
_GO_BITS = {1 << 23: 0o4000, 1 << 22: 0o2000, 1 << 20: 0o1000}  # setuid, setgid and sticky in Go's FileMode


async def list_path(
    restic: Restic, snapshot: Snapshot, path: str, work: Path, *, recursive: bool
) -> AsyncGenerator[list[BackedUpFile], None]:
    """Yield a folder's entries in batches, or the entry of one file. Raises NotFound, BackupError."""
    top, listing, exists = f"/{DATA}/{path}".rstrip("/"), work / "listing", False
    async with room.guarded(work):
        await restic.list_files(snapshot.id, top, listing, recursive=recursive)
    with listing.open("rb") as file:
        while lines := await on_disk(file.readlines, BATCH):
            batch = []
            for node in map(json.loads, lines):
                is_top = node.get("path") == top
                exists = exists or is_top
                if node.get("path", "").startswith(f"{top}/") or (is_top and node["type"] != "dir"):
                    batch.append(_describe_node(node))
            yield batch
    if not exists:
        if all(it.id != snapshot.id for it in await restic.snapshots()):  # restic 0.14 only warns of that
            raise NotFound(f"backup {snapshot.id[:8]} is no longer in the repository, or is damaged")
        raise _missing_path(snapshot, path)


def _describe_node(node: Mapping[str, Any]) -> BackedUpFile:
    mode, modified = node.get("mode", 0), ""
    with contextlib.suppress(ValueError, OverflowError):
        modified = f"{datetime.datetime.fromisoformat(node['mtime']).astimezone(datetime.UTC):%Y-%m-%dT%H:%M:%SZ}"
    special = sum(bit for go_bit, bit in _GO_BITS.items() if mode & go_bit)
    return BackedUpFile(
        path=node["path"].removeprefix(f"/{DATA}/"),
        type=node["type"],
        mode=f"{special | mode & 0o777:04o}",
        uid=node["uid"],
        gid=node["gid"],
        size=node.get("size", 0),
        modified_at=modified,
    )


async def download_path(restic: Restic, snapshot: Snapshot, path: str, target: Path) -> Path:
    """Write a path with its parent folders into `target`, and return the volume's folder there. Raises ClusterError."""
    if not path:
        await download(restic, snapshot, target)
        return target / DATA
    room.require(target, 0)
    pattern = re.sub(r"([\\*?\[\]])", r"\\\1", f"/{DATA}/{path}")
    async with room.guarded(target):
        await restic.restore(snapshot.id, target, sparse=await restic.restores_holes(), include=pattern)
    if not _is_restored(target / DATA / path, target):
        raise _missing_path(snapshot, path)
    return target / DATA


def _is_restored(path: Path, target: Path) -> bool:
    """Return whether the path exists, and no link leads to it."""
    if any((target / parent).is_symlink() for parent in path.relative_to(target).parents):
        return False
    return path.is_symlink() or path.exists()


def _missing_path(snapshot: Snapshot, path: str) -> NotFound:
    remedy = "write the path relative to the root of the volume, not of the container, or choose an earlier backup"
    return NotFound(f"backup {snapshot.id[:8]} has no {path!r}", remedy=remedy)
