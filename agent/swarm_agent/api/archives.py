"""A volume of this host as a tar archive. A manager reaches these calls on any node (remote.py).

PUT /swarm-agent/v1/archives/NAME                      unpacks the body as a copy that `adopt` can choose
GET /swarm-agent/v1/archives/NAME?id=ID&generation=N   one instant of the data; `max_pause` is a duration
PUT /swarm-agent/v1/archives/NAME/files?id=…           adds the body's files to the live data; `replace`, `dry_run`
POST /swarm-agent/v1/backup-reads                      carries out a manager's `ReadOrder`, and answers with frames
"""

from __future__ import annotations

import re
from functools import partial

import msgspec

from swarm_agent.backups import archives
from swarm_agent.model.backup.reads import ReadOrder
from swarm_agent.model.errors import BadRequest, Unavailable, refusing
from swarm_agent.model.service.extensions import read_duration
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.volumes.local_volumes import LocalVolumes

from .context import LocalContext
from .frames import stream_work
from .message import Response, Stream, begin_stream, json_response


def _volumes(context: LocalContext) -> LocalVolumes:
    if not NAME.fullmatch(context.term):
        raise BadRequest(f"{context.term!r} is not a volume name; use two or more letters, digits, '_', '.' and '-'")
    if context.node.volumes is None:
        raise Unavailable("this host is in no cluster")
    return context.node.volumes


async def upload(context: LocalContext) -> Response:
    """With `owner`, all files get that UID:GID. With `allow_empty`, the archive needs no file."""
    owner = context.request.query.get("owner", "")
    if not re.fullmatch(r"([0-9]{1,9}(:[0-9]{1,9})?)?", owner):
        raise BadRequest(f"{owner!r} is not UID or UID:GID, in numbers")
    assert context.upload is not None
    allow_empty = context.request.flag("allow_empty")
    unpacked = await archives.unpack(_volumes(context), context.term, context.upload, owner, allow_empty)
    return json_response(unpacked, status=201)


async def download(context: LocalContext) -> Stream:
    query = context.request.query
    with refusing("invalid generation or max_pause: ", BadRequest):
        generation, pause = int(query.get("generation", "")), read_duration(query.get("max_pause", "30s")) / SECOND
    parts = archives.pack(_volumes(context), context.term, query.get("id", ""), generation, pause)
    return await begin_stream(parts, "application/x-tar")


async def merge(context: LocalContext) -> Response:
    request = context.request
    if not re.fullmatch(r"[0-9]{1,18}", generation := request.query.get("generation", "")):
        raise BadRequest("invalid generation")
    assert context.upload is not None
    volume_id, flags = request.query.get("id", ""), {name: request.flag(name) for name in ("replace", "dry_run")}
    return json_response(await archives.merge(_volumes(context), volume_id, int(generation), context.upload, **flags))


async def read_backup(context: LocalContext) -> Stream:
    """Read the order as an upload, because a service's configs and secrets may exceed the limit for a body."""
    assert context.upload is not None
    try:
        order = msgspec.msgpack.decode(b"".join([piece async for piece in context.upload]), type=ReadOrder)
    except msgspec.MsgspecError as error:
        raise BadRequest(f"invalid order: {error}") from None
    return stream_work(partial(context.node.require_membership().workload.reads.read, order))
