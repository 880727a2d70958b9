"""Takes the images of a deployment that builds elsewhere.

POST /swarm-agent/v1/images/layers                    how many of an image's lowest layers the cluster has
PUT  /swarm-agent/v1/images/uploads?stack=S&tag=T     the image, which gets the name swarm-build/S:T
POST /swarm-agent/v1/nodes/ID/socket                  continues as a connection to that node's agent

An upload is an `UploadHead` on one line, and then the highest layers, each compressed with gzip. The others come from a
*base*: an image of this host, or one that the stack runs on another host.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from swarm_agent.access.images import used_by
from swarm_agent.images import uploads
from swarm_agent.images.archive import EngineArchive, pack, unpack
from swarm_agent.images.contents import MAX_DOCUMENT, Contents
from swarm_agent.images.inventory import list_images
from swarm_agent.images.layers import CHUNK, LayerFile
from swarm_agent.images.receiving import check_space
from swarm_agent.images.references import ImageInfo, find
from swarm_agent.manager.control.lookup import find_node
from swarm_agent.model import limits
from swarm_agent.model.base import Object
from swarm_agent.model.errors import BadRequest, Conflict, Unavailable
from swarm_agent.model.image.images import BUILDS, BuildNote
from swarm_agent.model.objects import Node
from swarm_agent.system.engine import EngineError, EngineHttp
from swarm_agent.transfers.threads import run_blocking

from .context import LocalContext, Upload
from .engine_queries import engine_of
from .images import query_engines, upkeep_of
from .message import Response, Upgrade, json_response

NEEDS_ALL = "the manager needs all layers"  # clients know these words
STALL = 120.0  # seconds without a byte, from the client or from another host
SAVE = 600.0  # seconds for which an engine may prepare its archive
_TAG = re.compile(rf"{BUILDS}[a-z0-9][a-z0-9._-]{{0,127}}:\w[\w.-]{{0,127}}", re.ASCII)

MayBuildOn = Callable[[ImageInfo], bool]


class LayersRequest(Object, frozen=True):
    """`layers`: the digests of their uncompressed bytes, lowest first."""

    stack: str = ""
    layers: list[str] = []


class UploadHead(msgspec.Struct, frozen=True, rename="pascal", forbid_unknown_fields=True):
    """`sizes`: of the layers that follow. Without a configuration, they are all of an image that has only files."""

    configuration: bytes
    sizes: list[int]


class _BaseImage(NamedTuple):
    shared: int = 0  # the number of its lowest layers that the upload has too
    image: str = ""
    node_id: str = ""  # "": this host


async def count_layers(context: LocalContext, may_build_on: MayBuildOn = lambda _: True) -> Response:
    wanted = context.request.json(LayersRequest)
    return json_response({"Present": (await _best_base(context, wanted.stack, wanted.layers, may_build_on)).shared})


async def _best_base(context: LocalContext, stack: str, diff_ids: Sequence[str], may: MayBuildOn) -> _BaseImage:
    """The image that shares the most layers; among equals, one of this host."""
    view = context.node.manager().store.view()
    if not diff_ids:
        return _BaseImage()
    named = [it.id for it in (await list_images(context.engine)).values() if it.repo_tags and may(it)]
    running = sorted(used_by(view, [stack]))

    async def bases(references: Sequence[str], engine: EngineHttp) -> list[_BaseImage]:
        found = []
        for reference in references:
            if info := await find(engine, reference):
                found.append(_BaseImage(info.shared_layers(diff_ids), info.id))
                if found[-1].shared == len(diff_ids):
                    break
        return found

    candidates = [_BaseImage(), *await bases([*named, *running], context.engine)]
    if candidates[-1].shared == len(diff_ids):
        return candidates[-1]
    others = [node for node in view.all(Node) if node.id != context.node.node_id]
    for node, answer in zip(others, await query_engines(context, others, partial(bases, running)), strict=True):
        candidates += [] if isinstance(answer, str) else [it._replace(node_id=node.id) for it in answer]
    return max(candidates, key=lambda it: it.shared)


async def upload(context: LocalContext, may_build_on: MayBuildOn = lambda _: True) -> Response:
    stack = context.request.query.get("stack", "")
    tag = f"{BUILDS}{stack.lower()}:{context.request.query.get('tag', '')}"
    if not _TAG.fullmatch(tag):
        raise BadRequest(f"an upload needs a stack and a tag, and {tag!r:.300} is not a valid image name")
    assert context.upload is not None
    upkeep, engine, body = upkeep_of(context), EngineArchive(Path(context.engine.socket)), _UploadBody(context.upload)
    try:
        head, diff_ids = await body.head()
        with upkeep.scratch() as scratch:
            folder, data_root = Path(scratch), await asyncio.to_thread(engine.folder)
            check_space(sum(head.sizes), folder, data_root)
            paths = await body.save(head.sizes, folder)
            uploaded = await run_blocking(partial(uploads.examine, paths))
            check_space(sum(layer.size for layer in uploaded), folder, data_root)
            omitted = diff_ids[: len(diff_ids) - len(uploaded)]
            base, copied = await _read_base(context, stack, omitted, may_build_on, folder) if omitted else (None, [])
            contents = uploads.assemble(head.configuration or uploads.imported(uploaded), base, uploaded)
            files = {file.layer: file for file in (*copied, *(layer.file for layer in uploaded))}
            await run_blocking(partial(engine.load, list(pack(contents, tag, files.values()))))
    except ValueError as error:
        raise BadRequest(f"invalid upload: {error}") from None
    except OSError as error:
        raise Unavailable(f"cannot store the upload: {str(error) or 'no data arrived before the timeout'}") from None
    await upkeep.note(BuildNote(stack=stack))  # so that it goes, even if the deployment ends here
    return json_response({}, status=201)


async def _read_base(
    context: LocalContext, stack: str, diff_ids: Sequence[str], may: MayBuildOn, folder: Path
) -> tuple[Contents, list[LayerFile]]:
    """The contents of an image with these layers, and their files if this engine lacks them. Raises Conflict."""
    base = await _best_base(context, stack, diff_ids, may)
    if base.shared < len(diff_ids):
        raise Conflict(f"{NEEDS_ALL}: the stack has no image with the layers that the upload omits")
    try:
        if not base.node_id:
            read = partial(EngineArchive(Path(context.engine.socket)).layers, base.image, folder)
            return (await run_blocking(read))[0], []
        contents = await _copy_image(context, base, folder)
    except (EngineError, OSError, ValueError) as error:
        raise Conflict(f"{NEEDS_ALL}: cannot read image {base.image}: {error}") from None
    return contents, [LayerFile(folder, layer, layer.size) for layer in contents.layers[: len(diff_ids)]]


async def _copy_image(context: LocalContext, base: _BaseImage, folder: Path) -> Contents:
    """Put the layers of another host's image into `folder`."""
    with (folder / "base").open("w+b") as file:
        async with (
            engine_of(context.node, base.node_id) as engine,
            engine.stream("GET", f"/images/{base.image}/get", stall=SAVE) as stream,
        ):
            async for chunk in stream.iter_chunked(CHUNK):
                await asyncio.to_thread(file.write, chunk)
                if file.tell() > limits.UPLOAD.most:
                    raise ValueError(limits.refusal(limits.UPLOAD, file.tell()))
        file.seek(0)
        contents = await run_blocking(partial(unpack, file, folder, base.image))
    (folder / "base").unlink()
    return contents


class _UploadBody:
    """The methods raise ValueError and OSError."""

    def __init__(self, pieces: Upload) -> None:
        self._pieces, self._rest = pieces, b""

    async def _next(self) -> bytes:
        rest, self._rest = self._rest, b""
        async with asyncio.timeout(STALL):
            return rest or await anext(self._pieces, b"")

    async def head(self) -> tuple[UploadHead, list[str]]:
        """The head, and the layers that its configuration lists."""
        text = b""
        while b"\n" not in text:
            if len(text) > 2 * MAX_DOCUMENT or not (piece := await self._next()):
                raise ValueError("the body must begin with a line of JSON")
            text += piece
        line, _, self._rest = text.partition(b"\n")
        head = msgspec.json.decode(line, type=UploadHead)
        diff_ids = uploads.diff_ids_in(head.configuration) if head.configuration else []
        for limit, amount in (
            (limits.UPLOAD, sum(head.sizes)),
            (limits.LAYERS, max(len(head.sizes), len(diff_ids))),
            (limits.IMAGE_CONFIGURATION, len(head.configuration)),
        ):
            if amount > limit.most:
                raise ValueError(limits.refusal(limit, amount))
        if any(size <= 0 for size in head.sizes) or (head.configuration and len(head.sizes) > len(diff_ids)):
            raise ValueError("the body has an empty layer, or more layers than its configuration")
        return head, diff_ids

    async def save(self, sizes: Sequence[int], folder: Path) -> list[Path]:
        """Write each layer to a file."""
        paths = [folder / f"upload-{number}" for number in range(len(sizes))]
        for path, size in zip(paths, sizes, strict=True):
            with path.open("wb") as file:
                while left := size - file.tell():
                    if not (piece := await self._next()):
                        raise ValueError("the body ends inside a layer")
                    self._rest = piece[left:]
                    await asyncio.to_thread(file.write, piece[:left])
        if await self._next():
            raise ValueError("the body has extra data after the last layer")
        return paths


async def open_socket(context: LocalContext) -> Upgrade:
    """The docker CLI builds on that node through such connections."""
    node = find_node(context.node.manager().store.view(), context.term)
    return Upgrade(await context.node.connect_engine(node.id, agent=True))
