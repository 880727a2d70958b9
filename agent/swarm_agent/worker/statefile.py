"""Saves the assigned tasks and their last observed states, so that a restarted agent needs no manager.

The file never contains secrets, configs or registry passwords.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Iterable
from pathlib import Path

import msgspec

from swarm_agent.model.objects import Task

log = logging.getLogger(__name__)

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class SavedTasks(msgspec.Struct, frozen=True, kw_only=True):
    """The file's content. `boot` is the host's boot id: after a reboot, exit codes say nothing about the work."""

    node_id: str
    boot: str
    tasks: list[Task]


def current_boot() -> str:
    try:
        return BOOT_ID.read_text().strip()
    except OSError:
        return ""


def snapshot(node_id: str, boot: str, tasks: Iterable[Task]) -> SavedTasks:
    """Build the file's content, without registry credentials. The tasks carry their observed status."""
    return SavedTasks(
        node_id=node_id,
        boot=boot,
        tasks=[msgspec.structs.replace(task, registry_auth="") for task in tasks],
    )


def save(path: Path, state: SavedTasks) -> None:
    """Replace the file (blocking)."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    fresh = path.with_suffix(".new")
    descriptor = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(msgspec.json.encode(state))
    fresh.replace(path)


class StateFile:
    """The state file of a running worker. A write runs in a thread and cannot be cancelled, so the next one waits."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._writing: asyncio.Future[None] | None = None

    async def save(self, state: SavedTasks) -> None:
        """Replace the file after any pending write has finished. One caller at a time. Raises OSError."""
        if self._writing is not None:
            await asyncio.wait([self._writing])
        self._writing = asyncio.ensure_future(asyncio.to_thread(save, self._path, state))
        await asyncio.shield(self._writing)


def load(path: Path, node_id: str) -> SavedTasks | None:
    """Read the state that this node saved, or None if there is none (blocking)."""
    try:
        state = msgspec.json.decode(path.read_bytes(), type=SavedTasks)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        log.warning("cannot read %s; waiting for a manager: %s", path, error)
        return None
    return state if state.node_id == node_id else None
