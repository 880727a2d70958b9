"""Describes the image that a stack has for a project's folder, so that a deployment can send only the changed files.

GET /swarm-agent/v1/images/folder-base?stack=NAME&folder=PATH

The client's project/folder_layers.py writes the listings, and reads the answer.
"""

from __future__ import annotations

import asyncio
import platform
import secrets
import zlib

from swarm_agent.images.platforms import architecture
from swarm_agent.images.references import find, image_reference, repository
from swarm_agent.model.base import Object
from swarm_agent.model.image.images import BUILDS
from swarm_agent.model.service.container_labels import COPY
from swarm_agent.model.volume.merged_folders import files_of
from swarm_agent.model.volume.project_folders import CONTENT, PATH
from swarm_agent.store.view import Reader
from swarm_agent.system.engine import ANSWER_SECONDS, EngineHttp, EngineRefusal
from swarm_agent.worker.content import COPY_OF
from swarm_agent.worker.content_listings import LISTINGS
from swarm_agent.worker.merged_volume import LARGEST_LISTING

from .context import LocalContext
from .message import Response, json_response

_GZIP = 16 + zlib.MAX_WBITS


class FolderBase(Object, frozen=True):
    """`layers` has the image's diff ids, and `listings` a tar.gz of their listings. Both are empty without a base."""

    architecture: str = ""  # of this host
    layers: list[str] = []
    listings: bytes = b""


async def describe_base(context: LocalContext) -> Response:
    query, own = context.request.query, architecture(platform.machine())
    for image in _list_images(context.node.manager().store.view(), query.get("stack", ""), query.get("folder", "")):
        info = await find(context.engine, image)
        if info is not None and (listings := await _read_listings(context.engine, info.id)):
            return json_response(FolderBase(own, info.root_fs.layers or [], listings))
    return json_response(FolderBase(own))


def _list_images(view: Reader, stack: str, path: str) -> list[str]:
    """Return the stack's own images that its services have for a folder."""
    from swarm_agent.manager.history import services_of  # it loads the managers' code

    images = set()
    for service in services_of(view, stack):
        for mount in service.spec.task_template.container.mounts:
            if mount.volume_options is not None and mount.volume_options.labels.get(PATH) == path:
                images.add(image_reference(mount.source if mount.type == CONTENT else files_of(mount)))
    return sorted(image for image in images if repository(image) == BUILDS + stack.lower())


async def _read_listings(engine: EngineHttp, image: str) -> bytes:
    """Return an image's listings, or b"". An engine reads files only from a container, which need not start."""
    name, body = COPY + secrets.token_hex(), {"Image": image, "Cmd": ["none"], "Labels": {COPY_OF: LISTINGS}}
    try:
        await engine.ask("POST", "/containers/create", {"name": name}, body)
        try:
            archive = await _download_listings(engine, name)
        finally:
            await engine.ask("DELETE", f"/containers/{name}", {"v": "1"})
    except EngineRefusal:  # the image has none, or a prune has removed the container
        return b""
    return archive and await asyncio.to_thread(zlib.compress, archive, 1, _GZIP)


async def _download_listings(engine: EngineHttp, container: str) -> bytes:
    archive, query = bytearray(), {"path": f"/{LISTINGS}"}
    async with engine.stream("GET", f"/containers/{container}/archive", query, stall=ANSWER_SECONDS) as stream:
        async for piece in stream.iter_any():
            archive += piece
            if len(archive) > LARGEST_LISTING:
                return b""
    return bytes(archive)
