"""What a deployment asks a host about a project's folders. A manager reaches these calls on any node (remote.py).

GET  /swarm-agent/v1/folders/VOLUME[?written=1]   the FolderState of a volume
POST /swarm-agent/v1/folders/VOLUME               the same, with the conflicts that the body's listing would have
GET  /swarm-agent/v1/folders/VOLUME?postgres=1    only {"Postgres": the version of each data folder, by its path}
GET  /swarm-agent/v1/copies/TASK?scratch=LABEL    some files that the task has written to its content
POST /swarm-agent/v1/copies/TASK?target=PATH      a FolderState, as if the task's copy there were a volume

None of them changes a folder.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from swarm_agent.model.errors import BadRequest, NotFound, Unavailable, refusing
from swarm_agent.model.objects import Task
from swarm_agent.model.volume.merged_folders import Listing
from swarm_agent.model.volume.project_folders import content_mounts
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.system.engine import EngineError
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.worker.content import ContentCopies
from swarm_agent.worker.merged_volume import LARGEST_LISTING, MergedVolume
from swarm_agent.worker.postgres_folders import find_data_folders
from swarm_agent.worker.trees import Tree
from swarm_client.rules.folders import SCRATCH

from .context import LocalContext
from .message import Response, json_response


@contextlib.contextmanager
def _reading() -> Iterator[None]:
    try:
        yield
    except (OSError, EngineError, VolumeError) as error:
        raise Unavailable(f"cannot read the folder: {error}") from None


async def find_folder(context: LocalContext) -> Path:
    found = await EngineVolumes(context.engine).find(context.term) if NAME.fullmatch(context.term) else None
    if found is None or found.is_external:
        raise NotFound(f"this host has no plain volume {context.term}")
    return Path(found.mountpoint)


async def _volume(context: LocalContext) -> MergedVolume:
    return await asyncio.to_thread(MergedVolume, await find_folder(context))


def _task(context: LocalContext) -> tuple[Task, ContentCopies]:
    worker = context.node.worker
    if worker is None or (task := worker.task(context.term)) is None:
        raise NotFound(f"this host has no task {context.term}")
    return task, worker.contents


async def read_listing(context: LocalContext) -> Listing:
    """It may be larger than other bodies."""
    assert context.upload is not None
    body = bytearray()
    async for piece in context.upload:
        body += piece
        if len(body) > LARGEST_LISTING:
            raise BadRequest(f"the list of files is larger than {LARGEST_LISTING} bytes")
    with refusing("invalid list of files: ", BadRequest):
        return msgspec.json.decode(body, type=Listing)


async def inspect(context: LocalContext) -> Response:
    with _reading():
        if context.request.flag("postgres"):
            return json_response({"Postgres": await asyncio.to_thread(find_data_folders, await find_folder(context))})
        volume = await _volume(context)
        return json_response(await asyncio.to_thread(volume.state, with_written=context.request.flag("written")))


async def preview(context: LocalContext) -> Response:
    wanted = await read_listing(context)
    with _reading():
        return json_response(await asyncio.to_thread((await _volume(context)).preview, wanted))


async def written(context: LocalContext) -> Response:
    task, copies = _task(context)
    with _reading():
        return json_response(await copies.written(task, {SCRATCH: context.request.query.get("scratch", "")}))


async def preview_copy(context: LocalContext) -> Response:
    wanted, target = await read_listing(context), context.request.query.get("target")
    task, copies = _task(context)
    mount = next((it for it in content_mounts(task.spec) if it.target == target), None)
    if mount is None:
        raise NotFound(f"task {task.id} has no content at {target}")
    with _reading():
        copy = await asyncio.to_thread(MergedVolume, await copies.folder(task, mount.source))
        async with copies.untouched(task, mount.source) as original:
            began_as = await asyncio.to_thread(Tree(original).listing)
        return json_response(await asyncio.to_thread(copy.preview, wanted, began_as))
