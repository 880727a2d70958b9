"""The scratch folders of proofs or of reads, and the sweep that removes them with their containers and secrets.

A marker file in the agent's state folder exists while there may be something to remove, so a new agent sweeps before
it has heard from a leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from pathlib import Path

from swarm_agent.pki.files import sync_folder
from swarm_agent.volumes import programs

from .starts import LABEL, ProofTools


@dataclass(frozen=True, slots=True)
class ScratchHome:
    """The folder `name` in `root()`. Its methods raise ClusterError and OSError, and must not run at the same time."""

    tools: ProofTools
    root: Callable[[], Awaitable[Path]]
    name: str
    marker: Path

    async def create_folder(self, id_: str) -> Path:
        self.marker.parent.mkdir(parents=True, exist_ok=True)
        self.marker.touch()
        await asyncio.to_thread(sync_folder, self.marker.parent)
        folder = await self.root() / self.name / id_
        folder.mkdir(mode=0o700, parents=True)
        return folder

    async def sweep(self, in_use: Collection[str] = ()) -> None:
        """Remove everything but the folders with these ids."""
        if not self.marker.exists():
            return
        tools, home = self.tools, await self.root() / self.name
        await self._remove_containers(home, in_use)
        for folder in list(home.iterdir()) if home.is_dir() else ():
            if folder.name not in in_use:
                await asyncio.to_thread(tools.files.remove, folder.name)
                await tools.contents.remove(folder.name)
                await programs.delete(folder)
        if not in_use:
            await asyncio.to_thread(tools.files.remove_all)
            await tools.contents.release()
            await programs.delete(home)
            await self._remove_containers(home, ())  # the engine finishes a creation that nobody waits for any more
            self.marker.unlink()

    async def _remove_containers(self, home: Path, in_use: Collection[str]) -> None:
        for container in await self.tools.engine.list_containers([LABEL]):
            folder = Path((container.labels or {})[LABEL])
            if folder.parent == home and folder.name not in in_use:
                await self.tools.engine.remove(container.id)
