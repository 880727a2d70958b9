"""Compares what the engine says about a volume's users with what the kernel says. The calls raise EngineError."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from swarm_agent.system.container_processes import (
    is_in_container,
    list_first_processes,
    locate,
    read_mounts,
)
from swarm_agent.system.engine import EngineHttp, suppress_refusal


async def describe_forgotten_writer(engine: EngineHttp, name: str) -> str:
    """Name a process that can write to a volume from a container that the engine does not know as running, or ""."""
    folder = await _find_folder(engine, name)
    writers = await asyncio.to_thread(_list_writers, folder) if folder is not None else {}
    for container_id, pid in writers.items():
        if not await _read_pid(engine, container_id) and is_in_container(pid, container_id):
            return (
                f"process {pid} still uses volume {name}, but the engine has forgotten its container "
                f"{container_id[:12]}; if it does not end by itself, run `kill {pid}` on its host"
            )
    return ""


async def writes_elsewhere(engine: EngineHttp, container_id: str, name: str) -> bool:
    """Tell whether a running container has another folder in the place of this volume, as after a copy of the data
    root. The engine then names the copy as the source of the mount."""
    with suppress_refusal(404):
        container = await engine.get(dict[str, Any], f"/containers/{container_id}/json")
        mounts = [mount for mount in container["Mounts"] if mount.get("Name") == name and mount["RW"]]
        folder = await _find_folder(engine, name)
        if container["State"]["Running"] and folder is not None:
            return await asyncio.to_thread(_has_other_source, container["State"]["Pid"], mounts, folder)
    return False


async def _find_folder(engine: EngineHttp, name: str) -> Path | None:
    with suppress_refusal(404):
        mount_point = (await engine.get(dict[str, Any], f"/volumes/{name}")).get("Mountpoint")
        return Path(mount_point) if mount_point else None
    return None


async def _read_pid(engine: EngineHttp, container_id: str) -> int:
    """Return the first process of a container, or 0 unless the engine knows that it runs."""
    with suppress_refusal(404):
        return int((await engine.get(dict[str, Any], f"/containers/{container_id}/json"))["State"]["Pid"])
    return 0


def _list_writers(folder: Path) -> dict[str, int]:
    """Return the first process of each container that has the folder, or a part of it, mounted writable.

    A container that mounts the whole host also sees a volume that is a disk of its own, under the folder's name."""
    volume, writers = locate(folder), {}
    for container_id, pid in list_first_processes().items():
        mounts = (mount for mount in read_mounts(pid) if mount.is_writable and mount.target.name != folder.name)
        if any(volume.contains(mount.source) for mount in mounts):
            writers[container_id] = pid
    return writers


def _has_other_source(pid: int, claimed: list[Mapping[str, Any]], folder: Path) -> bool:
    """A target that the kernel does not list proves nothing: it may be a link, or the runtime a virtual machine."""
    volume, mounts = locate(folder), read_mounts(pid)
    for target in (PurePosixPath(mount["Destination"]) for mount in claimed):
        sources = [mount.source for mount in mounts if mount.target == target]
        if sources and not any(map(volume.contains, sources)):
            return True
    return False
