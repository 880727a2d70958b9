"""What the move of a Compose project asks of its host. `source` is an original: an absolute path, or a volume's name.

POST /swarm-agent/v1/originals/VOLUME/preview?source=   the FolderState that its copy would have for the body's listing
POST /swarm-agent/v1/originals/VOLUME/copy?source=      makes a copy that `adopt` can choose, as an import does
POST /swarm-agent/v1/originals/VOLUME/return?source=    adds the volume's new files to it, unless others are `Changed`
POST /swarm-agent/v1/originals/VOLUME/measure?source=   its `Size`, and the `Room` that the host has for all copies
POST /swarm-agent/v1/originals/STACK/read?source=       a tar archive of a small one, which may be a file
POST /swarm-agent/v1/originals/STACK/defaults           the engine's settings for a container that states none

No call changes or deletes a file of an original.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import stat
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import unquote_to_bytes

from swarm_agent.backups import archives, room
from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.model.volume.merged_folders import Listing
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.system.engine import EngineError
from swarm_agent.volumes import programs
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.volumes.originals import note_original, open_original, read_engine_defaults
from swarm_agent.volumes.store import VolumeStore
from swarm_agent.worker.merged_volume import MergedVolume
from swarm_agent.worker.merging import content_of
from swarm_agent.worker.trees import Tree

from .context import LocalContext
from .folders import find_folder, read_listing
from .message import Response, json_response

_LARGEST_ARCHIVE = 5 << 20  # bytes; more than any folder that travels as configs


@contextlib.asynccontextmanager
async def _open_source(
    context: LocalContext, *, writable: bool = False, may_be_file: bool = False
) -> AsyncIterator[Path]:
    source = context.request.query.get("source", "")
    if not NAME.fullmatch(context.term) or not (source.startswith("/") or NAME.fullmatch(source)):
        raise BadRequest("name a volume, and give an absolute path or a volume's name as the source")
    try:
        async with open_original(context.engine, source, writable=writable, may_be_file=may_be_file) as folder:
            yield folder
    except (OSError, EngineError, VolumeError) as error:
        raise Unavailable(f"cannot use {source}: {error}") from None


async def preview(context: LocalContext) -> Response:
    wanted = await read_listing(context)
    async with _open_source(context) as folder:
        return json_response(await asyncio.to_thread(lambda: MergedVolume(folder).preview(wanted)))


async def measure(context: LocalContext) -> Response:
    if context.node.volumes is None:
        raise Unavailable("this host is in no cluster")
    async with _open_source(context) as folder:
        size = (await programs.measure(folder)).size
        free = shutil.disk_usage(await context.node.volumes.root()).free
    return json_response({"Size": size, "Room": max(free - room.RESERVE, 0)})


async def read(context: LocalContext) -> Response:
    """The engine's own call for archives fails for some containers, such as one that mounts /etc/localtime."""
    packed = bytearray()
    async with (
        _open_source(context, may_be_file=True) as path,
        contextlib.aclosing(archives.pack_entry(path.parent, path.name, context.request.query["source"])) as pieces,
    ):
        async for piece in pieces:
            packed += piece
            if len(packed) > _LARGEST_ARCHIVE:
                raise BadRequest(f"it is larger than {_LARGEST_ARCHIVE >> 20} MiB")
    return Response(body=bytes(packed), content_type="application/x-tar")


async def show_defaults(context: LocalContext) -> Response:
    found = await read_engine_defaults(context.engine, context.term)
    return json_response({key: found.get(key) for key in ("Runtime", "ShmSize", "Ulimits")})


async def copy(context: LocalContext) -> Response:
    volumes, name = context.node.volumes, context.term
    if volumes is None:
        raise Unavailable("this host is in no cluster")
    async with _open_source(context) as folder, contextlib.aclosing(archives.pack_entry(folder, ".", name)) as pieces:
        store, source = VolumeStore(await EngineVolumes(context.engine).data_root()), context.request.query["source"]
        await asyncio.to_thread(note_original, context.node.settings.state_dir, store, name, source)
        return json_response(await archives.unpack(volumes, name, pieces, owner="", allow_empty=True), status=201)


async def return_files(context: LocalContext) -> Response:
    """Return all new files or none, because a database's new files do not fit its old ones."""
    project_files = await read_listing(context)
    async with _open_source(context, writable=True) as original:
        folder = await find_folder(context)
        added, changed = await asyncio.to_thread(compare_trees, original, folder, project_files)
        if added and not changed:
            await archives.add_entries(map(unquote_to_bytes, added), folder, original)
    return json_response({"Added": len(added), "Changed": len(changed)})


def compare_trees(original: Path, copied: Path, project_files: Listing) -> tuple[list[str], list[str]]:
    """Return the paths that tasks have added to a copy, and those that they have changed or deleted. Blocking."""
    before = {path: _make_fingerprint(status) for path, status in Tree(original).statuses()}
    tree, added, changed = Tree(copied), [], []
    for path, status in tree.statuses():
        old = before.pop(path, None)
        if old == _make_fingerprint(status):
            continue
        is_deployed = path in project_files and content_of(tree.entry(path)) == content_of(project_files[path])
        if old is None and not is_deployed:
            added.append(path)
        elif old is not None and (not is_deployed or stat.S_ISDIR(status.st_mode)):
            changed.append(path)
    return added, [*changed, *(path for path, old in before.items() if old)]


def _make_fingerprint(status: os.stat_result) -> tuple[int, ...] | None:
    """Return what a write changes. A copy has no sockets."""
    kind = stat.S_IFMT(status.st_mode)
    if kind == stat.S_IFSOCK:
        return None
    return (kind,) if kind == stat.S_IFDIR else (kind, status.st_size, status.st_mtime_ns)
