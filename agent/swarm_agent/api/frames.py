"""Answers a request with frames while its work runs. The work is cancelled when the client disconnects."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable

import msgspec

from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.scratch.headroom import Postponed
from swarm_agent.backups.scratch.reads import Send
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.system.background import end
from swarm_client.rules.backup_frames import FrameKind

from .message import Stream

log = logging.getLogger(__name__)

HEARTBEAT = 5.0  # seconds; only a write shows that the client's machine has gone
CONTENT_TYPE = "application/vnd.docker.multiplexed-stream"

FramedWork = Callable[[Send], Awaitable[object]]


def stream_work(work: FramedWork) -> Stream:
    """Return the frames that the work sends, and then one with its result or its error."""
    return Stream(_generate_frames(work), CONTENT_TYPE)


async def _generate_frames(work: FramedWork) -> AsyncGenerator[bytes, None]:
    waiting: asyncio.Queue[tuple[FrameKind, bytes]] = asyncio.Queue(1)
    task = asyncio.create_task(_report_outcome(work, lambda kind, data: waiting.put((kind, data))), name="frames")
    try:
        while not (task.done() and waiting.empty()):
            try:
                async with asyncio.timeout(HEARTBEAT):
                    kind, data = await waiting.get()
            except TimeoutError:
                kind, data = FrameKind.STEP, b""
            yield bytes([kind, 0, 0, 0]) + len(data).to_bytes(4) + data
    finally:
        await end(task)


async def _report_outcome(work: FramedWork, send: Send) -> None:
    try:
        result = await work(send)
    except Exception as error:
        if not isinstance(error, ClusterError | OSError):
            log.exception("a read from a backup failed")
        kind = FrameKind.DECLINED if isinstance(error, BackupError | Postponed | OSError) else FrameKind.FAILURE
        await send(kind, reason_of(error).encode(errors="replace"))
    else:
        await send(FrameKind.RESULT, msgspec.json.encode(result or {}))
