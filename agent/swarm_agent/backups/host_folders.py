"""Finds and replaces a plain volume or a path of this host (`HostFolder`).

The folder itself stays, because it may be a mount point. So its present files are first copied aside, and rsync then
makes it equal to the restored ones. A restarted agent repeats the second step.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from swarm_agent.model.backup.backup_labels import PATHS
from swarm_agent.model.backup.backups import REPLACED, HostFolder
from swarm_agent.system.engine import EngineHttp, suppress_refusal
from swarm_agent.volumes import programs, rsync

from . import pause, room
from .copies import HOST_ROOT, run_rsync
from .errors import BackupError
from .restic import DATA

_IS_ASIDE = "set-aside"  # in the job's folder
_CREATE = "mount its disk, or create the folder"
WRITERS_WITHIN = 600.0  # seconds for a scheduled job's container to end


def list_users(folder: HostFolder) -> list[str]:
    """Return the names by which containers mount it."""
    return [name for name in (folder.volume, folder.path) if name]


async def _find_path(engine: EngineHttp, folder: HostFolder) -> Path:
    if folder.path:
        found_path = await programs.run("chroot", HOST_ROOT, "realpath", "--", folder.path)
        if found_path.status:
            raise BackupError(f"cannot find {folder.path}: {found_path.errors.strip()}; {_CREATE}")
        return HOST_ROOT / found_path.output.removesuffix("\n").lstrip("/")
    with suppress_refusal(404):
        found = await engine.get(dict[str, Any], f"/volumes/{folder.volume}")
        if found["Driver"] != "local" or found.get("Options"):
            raise BackupError(f"this host defines volume {folder.volume} with a driver or options")
        return Path(found["Mountpoint"])
    raise BackupError(f"this host has no volume {folder.volume}; start its service first")


async def locate(engine: EngineHttp, folder: HostFolder, home: Path) -> Path:
    """Return the folder with the data. `home` is the agent's own folder. Raises ClusterError."""
    path = await _find_path(engine, folder)
    if not path.exists():
        raise BackupError(f"{folder.path or path} is gone; {_CREATE}")
    if not path.is_dir():
        remedy = f"mount its folder instead, or remove it from the label {PATHS}"
        raise BackupError(f"{folder.path or path} is no folder, and only a folder can be backed up; {remedy}")
    if any(map(path.samefile, Path(await asyncio.to_thread(os.path.realpath, home)).parents)):
        raise BackupError(f"{folder.path} contains the engine's data, so it cannot be backed up")
    return path


async def require_same_folder(engine: EngineHttp, folder: HostFolder, path: Path) -> None:
    """Raise BackupError if a container still writes to a folder that the host has since replaced or covered."""
    for id_, writer in (await pause.writers_of(engine, [folder.path] if folder.path else [])).items():
        with suppress_refusal(404):
            container = await engine.get(dict[str, Any], f"/containers/{id_}/json")
            targets = [it["Destination"] for it in container["Mounts"] if it["Source"].rstrip("/") == folder.path]
            root = Path(f"/proc/{container['State']['Pid']}/root")
            if writer.running and any(_is_other_folder(root, Path(target), path) for target in targets):
                raise BackupError(
                    f"container {id_[:12]} writes to another folder than the host now has at {folder.path}; "
                    "save its files with docker cp, and restart it"
                )


def _is_other_folder(root: Path, target: Path, path: Path) -> bool:
    """A link in the container would be followed on the host. A container that has just ended has no root."""
    steps = [root / it.relative_to("/") for it in (target, *target.parents[:-1])]
    try:
        return not any(step.is_symlink() for step in steps) and not steps[0].samefile(path)
    except OSError:
        return False


async def check_restore(engine: EngineHttp, folder: HostFolder, job_folder: Path, size: int) -> None:
    """Raise ClusterError unless the present files can be set aside, and `size` bytes can replace them."""
    path = await locate(engine, folder, job_folder)
    if not os.access(path, os.W_OK):
        raise BackupError(f"{folder.path or path} is on a read-only disk")
    for id_, writer in (await pause.writers_of(engine, list_users(folder))).items():
        if writer.running and writer.stack != folder.stack:  # the release stops only its own services
            raise BackupError(f"container {id_[:12]} also writes to {folder.volume or folder.path}; stop it first")
    present = (await programs.measure(path)).size
    is_one_disk = len({(await asyncio.to_thread(it.stat)).st_dev for it in (path, job_folder)}) == 1
    room.require(job_folder, max(present, size) if is_one_disk else present)
    room.require(path, max(size - present, 0))


async def install(
    engine: EngineHttp, folder: HostFolder, job_folder: Path, started_at: str, step: Callable[[str], None]
) -> None:
    """Give the folder the files that the job has downloaded. Raises ClusterError and OSError."""
    path = await locate(engine, folder, job_folder)
    aside = job_folder.parents[1] / REPLACED / f"{folder.name}@{started_at.partition('.')[0]}Z-{job_folder.name[:8]}"
    if not (job_folder / DATA).is_dir():
        raise BackupError("the restored files are gone")
    await _await_writers(engine, folder, step)
    if not (job_folder / _IS_ASIDE).exists():
        step("setting the present files aside")
        aside.parent.mkdir(mode=0o700, exist_ok=True)
        await _mirror(path, aside)
        (job_folder / _IS_ASIDE).touch()
        await programs.sync_disk(job_folder)
    step("replacing the files")
    await programs.succeed("find", f"{path}/", "-type", "f", "-delete")  # rsync would need room for both versions
    await _mirror(job_folder / DATA, path)


async def _await_writers(engine: EngineHttp, folder: HostFolder, step: Callable[[str], None]) -> None:
    deadline = asyncio.get_running_loop().time() + WRITERS_WITHIN
    while running := [id_ for id_, it in (await pause.writers_of(engine, list_users(folder))).items() if it.running]:
        if asyncio.get_running_loop().time() > deadline:
            raise BackupError(f"container {running[0][:12]} still writes to {folder.volume or folder.path}; stop it")
        step(f"waiting until container {running[0][:12]} has stopped")
        await asyncio.sleep(pause.LOOK_EVERY)


async def _mirror(source: Path, target: Path) -> None:
    outcome = await run_rsync(source, target, rsync.Run((*rsync.TREE.options, "--ignore-times", "--force")))
    if reason := rsync.failure(outcome, final=True):
        raise BackupError(f"cannot copy {source} to {target}: {reason}")
    await programs.sync_disk(target)
