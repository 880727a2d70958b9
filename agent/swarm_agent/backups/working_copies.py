"""Keeps a volume's copy from one backup to the next, so that rsync and restic read only the files that have changed.

A working copy is a cache. It counts only while this agent remembers it, and a job that fails does not give it back.
It is deleted as soon as its disk runs short of space.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.volumes import programs

from .copies import FolderCopy
from .restic import DATA

HOME = "working-copies"
LEAST_FREE = 0.2  # share of the disk's space, and of its inodes
LONGEST_IDLE = 50 * 3600.0  # seconds; a nightly backup may fail once


@dataclass
class WorkingCopy:
    """`parent`: the id of the last backup that was read from this folder. `listed` are the backups of a repository on
    this host, which was whole when it had the digest `checked`."""

    volume_id: str
    generation: int
    copy: FolderCopy
    parent: str = ""
    checked: str = ""
    listed: list[Snapshot] = field(default_factory=list)
    used_at: float = 0.0

    @property
    def folder(self) -> Path:
        return self.copy.target.parent


class WorkingCopies:
    """`root` gives the folder of the host's volumes."""

    def __init__(self, root: Callable[[], Awaitable[Path]]) -> None:
        self._root = root
        self._idle: dict[str, WorkingCopy] = {}  # by volume id
        self._taken: set[Path] = set()
        self._deleting = asyncio.Lock()

    @property
    def has_idle(self) -> bool:
        return bool(self._idle)

    async def take(self, volume_id: str, generation: int, source: Path, users: Sequence[str]) -> WorkingCopy:
        """Return the volume's working copy, or an empty one. The caller must `give_back` it."""
        home = await self._root() / HOME
        found = self._idle.get(volume_id)
        if found is None or (found.generation, found.copy.source) != (generation, source):
            self._forget(volume_id)
            folder = home / secrets.token_hex(8)
            home.mkdir(mode=0o700, exist_ok=True)
            folder.mkdir()
            found = WorkingCopy(volume_id, generation, FolderCopy(source, folder / DATA, users))
        self._idle.pop(volume_id, None)
        self._taken.add(found.folder)
        return found

    async def give_back(self, working: WorkingCopy, *, is_sound: bool) -> None:
        self._taken.discard(working.folder)
        self._forget(working.volume_id)
        working.used_at, self._idle[working.volume_id] = time.monotonic(), working
        if not is_sound or not working.copy.rounds.is_tracking:
            self._forget(working.volume_id)
        await self.make_room(0)

    async def has_room(self, size: int) -> bool:
        """Return whether working copies may stay if the disk gets `size` more bytes."""
        disk = os.statvfs(await self._root())
        has_inodes = disk.f_favail >= LEAST_FREE * disk.f_files
        return has_inodes and disk.f_bavail - size / disk.f_frsize >= LEAST_FREE * disk.f_blocks

    async def make_room(self, size: int) -> None:
        """Delete idle copies, the oldest first, until the disk has room to spare beyond `size` bytes."""
        await self._delete_unknown()
        while self._idle and not await self.has_room(size):
            self._forget(next(iter(self._idle), ""))
            await self._delete_unknown()

    async def sweep(self, volume_ids: Collection[str]) -> None:
        """Delete the copies that are of other volumes, unused, or in the way."""
        for working in list(self._idle.values()):
            if working.volume_id not in volume_ids or time.monotonic() - working.used_at > LONGEST_IDLE:
                self._forget(working.volume_id)
        await self.make_room(0)

    def close(self) -> None:
        for volume_id in list(self._idle):
            self._forget(volume_id)

    def _forget(self, volume_id: str) -> None:
        if (working := self._idle.pop(volume_id, None)) is not None:
            working.copy.close()

    async def _delete_unknown(self) -> None:
        async with self._deleting:
            home, unknown = await self._root() / HOME, set[Path]()
            with contextlib.suppress(FileNotFoundError):
                unknown = set(home.iterdir()) - self._taken - {it.folder for it in self._idle.values()}
            for folder in unknown:
                await programs.delete(folder)
