"""Saves the assigned tasks and their last observed states, so that a restarted agent needs no manager.

The file never contains secrets, configs or registry passwords.
"""

from __future__ import annotations

import asyncio
import logging
import os
from pathlib import Path

import msgspec

from swarm_agent.model.objects import Task

log = logging.getLogger(__name__)

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
INIT_STATUS = Path("/proc/1/stat")


class SavedTasks(msgspec.Struct, frozen=True, kw_only=True):
    """The file's content. `boot` is the host's boot id: after a reboot, exit codes do not prove success."""

    node_id: str
    boot: str
    tasks: list[Task]
    init_start: str = ""  # releases before 0.8 save none
    stop_signals: dict[str, str] = {}  # of running containers by id, where the image or the service sets one


def current_boot() -> str:
    try:
        return BOOT_ID.read_text().strip()
    except OSError:
        return ""


def read_init_start() -> str:
    """Return when process 1 started. A host that is itself a container keeps its boot id through a restart."""
    try:
        return INIT_STATUS.read_text().rpartition(")")[2].split()[19]  # the field starttime of proc(5)
    except (OSError, IndexError):
        return ""


class StateFile:
    """The state file of one node's worker."""

    def __init__(self, path: Path, node_id: str) -> None:
        self.path = path
        self.boot = current_boot()
        self._init_start = read_init_start()
        self._node_id = node_id
        self._writing: asyncio.Future[None] | None = None

    def has_restarted_since(self, saved: SavedTasks) -> bool:
        """Tell whether the host has restarted since it saved this state."""
        return saved.boot != self.boot or saved.init_start not in ("", self._init_start)

    def load(self) -> SavedTasks | None:
        """Read the state that this node saved, or None if there is none (blocking)."""
        try:
            state = msgspec.json.decode(self.path.read_bytes(), type=SavedTasks)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError) as error:
            log.warning("cannot read %s; waiting for a manager: %s", self.path, error)
            return None
        return state if state.node_id == self._node_id else None

    async def save(self, tasks: list[Task], stop_signals: dict[str, str] | None = None) -> None:
        """Replace the file. The tasks carry their observed status. One caller at a time. Raises OSError."""
        if self._writing is not None:  # a write runs in a thread and cannot be cancelled
            await asyncio.wait([self._writing])
        self._writing = asyncio.ensure_future(asyncio.to_thread(self._write, tasks, stop_signals or {}))
        await asyncio.shield(self._writing)

    def _write(self, tasks: list[Task], stop_signals: dict[str, str]) -> None:
        tasks = [msgspec.structs.replace(task, registry_auth="") for task in tasks]
        self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        fresh = self.path.with_suffix(".new")
        with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            saved = SavedTasks(
                node_id=self._node_id,
                boot=self.boot,
                tasks=tasks,
                init_start=self._init_start,
                stop_signals=stop_signals,
            )
            file.write(msgspec.json.encode(saved))
        fresh.replace(self.path)
