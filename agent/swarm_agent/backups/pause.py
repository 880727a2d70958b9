"""Pauses the containers that write to some volumes, and proves afterwards that none of them ran meanwhile.

A process of its own ends each pause (thaw.py). If that process dies too, the next agent finds its note.

The engine ends a container's start period when it pauses it: from then on, each failed probe counts. So a container
that is still starting, such as a database in recovery, is never paused.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from swarm_agent.model.backup.backup_api import START_WITHIN
from swarm_agent.model.backup.backup_labels import COMMAND, MAX_PAUSE
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.system.engine import EngineHttp, EngineRefusal, suppress_refusal
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.writers import describe_forgotten_writer

from . import thaw
from .errors import BackupError, Disturbed

NOTE = "paused"

LOOK_EVERY = 0.5


class _VolumeWriter(NamedTuple):
    stack: str
    running: bool
    paused: bool
    started_at: str
    starting: bool


async def require_only_tasks(engine: EngineHttp, volume: str, advice: str = "stop it first") -> None:
    """The cluster stops only tasks. With another container on the volume, they would stop in vain."""
    for user in await EngineVolumes(engine).running(volume):
        if not user.task_id:
            raise BackupError(f"container {user.name} uses volume {volume}; {advice}")


async def until_started(engine: EngineHttp, volumes: Collection[str], waiting: Callable[[str], None]) -> None:
    """Wait while a writer of the volumes is starting, and tell `waiting` which. Raises BackupError."""
    deadline = time.monotonic() + START_WITHIN
    while container := _starting(await writers_of(engine, volumes)):
        if time.monotonic() > deadline:
            raise BackupError(_still_starting(container))
        waiting(container)
        await asyncio.sleep(LOOK_EVERY)


def _starting(writers: Mapping[str, _VolumeWriter]) -> str:
    return next((id_[:12] for id_, writer in writers.items() if writer.running and writer.starting), "")


def _still_starting(container: str) -> str:
    return (
        f"container {container} is still starting, and a pause would end its start period; try again when it is healthy"
    )


@contextlib.asynccontextmanager
async def paused(engine: EngineHttp, volumes: Collection[str], folder: Path, seconds: float) -> AsyncIterator[None]:
    """No container writes to the volumes inside the block, which may take `seconds`. Raises BackupError otherwise.

    A container that somebody else has paused stays paused.
    """
    writers = await writers_of(engine, volumes)
    if container := _starting(writers):
        raise Disturbed(_still_starting(container))
    active = [id_ for id_, writer in writers.items() if writer.running and not writer.paused]
    (folder / NOTE).write_text("\n".join(active))
    guard = await _start_guard(engine, folder, seconds + 1)
    pausing = asyncio.create_task(_pause_all(engine, active))
    try:
        async with asyncio.timeout(seconds):
            await asyncio.shield(pausing)
            before = await writers_of(engine, volumes)
            yield
            after = await writers_of(engine, volumes)
    except TimeoutError:
        raise BackupError(
            f"the final copy pass needs to pause the containers for more than {seconds:g} s; raise {MAX_PAUSE}, "
            f"or use {COMMAND}"
        ) from None
    finally:
        try:
            # The engine also carries out a request that was abandoned, possibly after the one to unpause.
            await asyncio.gather(pausing, return_exceptions=True)
        finally:
            await _release(guard, orderly=pausing.done() and not pausing.cancelled() and not pausing.exception())
        await resume(engine, folder)
    for container, writer in after.items():
        ran = writer.started_at != before[container].started_at if container in before else _has_run(writer)
        if ran or (writer.running and not writer.paused):
            raise Disturbed(f"container {container[:12]} ran during the final copy pass, so the copy is not consistent")
    if stopped := [id_ for id_, writer in before.items() if writer.running and after.get(id_) != writer]:
        short_id = stopped[0][:12]
        raise Disturbed(f"container {short_id} stopped during the final copy pass, so the copy is not consistent")


async def _pause_all(engine: EngineHttp, containers: list[str]) -> None:
    for container in containers:
        try:
            await engine.ask("POST", f"/containers/{container}/pause")
        except EngineRefusal as refusal:
            if refusal.status not in (404, 409):  # it has gone, has stopped or is restarting
                raise
            raise Disturbed(f"cannot pause container {container[:12]}: {refusal}") from None


def _has_run(writer: _VolumeWriter) -> bool:
    return not writer.started_at.startswith("0001-")


async def resume(engine: EngineHttp, folder: Path) -> None:
    """Unpause the containers of a job's folder, if its guard did not."""
    if (folder / NOTE).exists():
        await _release(await _start_guard(engine, folder, 60))


async def _release(guard: asyncio.subprocess.Process, *, orderly: bool = True) -> None:
    assert guard.stdin is not None
    if orderly:
        guard.stdin.write(thaw.DONE)
    guard.stdin.close()
    await guard.wait()


async def _start_guard(engine: EngineHttp, folder: Path, seconds: float) -> asyncio.subprocess.Process:
    guard = await asyncio.create_subprocess_exec(
        sys.executable, "-m", thaw.__name__, engine.socket, folder / NOTE, str(seconds),
        stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    assert guard.stdout is not None and guard.stdin is not None
    try:
        ready = await guard.stdout.readline()
    except asyncio.CancelledError:
        guard.stdin.close()
        raise
    if ready != thaw.READY and (folder / NOTE).exists():
        raise BackupError(f"cannot start the process that ends the pause: exit code {await guard.wait()}")
    return guard


async def writers_of(engine: EngineHttp, volumes: Collection[str]) -> dict[str, _VolumeWriter]:
    """All containers that mount one of the volumes writable, also stopped and plain ones. A path of the host may stand
    for a volume.

    Raises Disturbed for a writer that the engine has forgotten, because nothing can pause it."""
    paths = [it for it in volumes if it.startswith("/")]
    for volume in (it for it in volumes if it not in paths):
        if forgotten := await describe_forgotten_writer(engine, volume):
            raise Disturbed(forgotten)
    query = {"all": "1"} | ({} if paths else {"filters": json.dumps({"volume": list(volumes)})})
    found = {}
    for listed in await engine.get(list[dict[str, Any]], "/containers/json", query) if volumes else ():
        written = [mount for mount in listed["Mounts"] if mount["RW"]]
        if any(mount.get("Name") in volumes or _overlaps(mount, paths) for mount in written):
            with suppress_refusal(404):
                state = (await engine.get(dict[str, Any], f"/containers/{listed['Id']}/json"))["State"]
                starting = (state.get("Health") or {}).get("Status") == "starting"
                stack = (listed.get("Labels") or {}).get(STACK, "")
                found[listed["Id"]] = _VolumeWriter(
                    stack, state["Running"], state["Paused"], state["StartedAt"], starting
                )
    return found


def _overlaps(mount: Mapping[str, Any], paths: Collection[str]) -> bool:
    """A tool that mounts the whole host is no writer of a project's data."""
    if mount.get("Type") != "bind" or mount["Source"] == "/":
        return False
    source = Path(mount["Source"])
    return any(source.is_relative_to(path) or Path(path).is_relative_to(source) for path in paths)
