"""A manager's part in a read from a backup: it asks a host, and passes the data to the client or to another host."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass

import aiohttp
import msgspec

from swarm_agent.backups.scratch.reads import Send
from swarm_agent.manager.proofs.reads import ReadPlan
from swarm_agent.model.backup.reads import ReadOrder
from swarm_agent.model.errors import Conflict, Unavailable
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.system.background import race
from swarm_agent.system.engine import EngineGone, refusal
from swarm_client.rules.backup_frames import FrameKind
from swarm_client.rules.words import format_size

from .engine_queries import agent_of

V1 = "/swarm-agent/v1"
MAX_FRAME = 16 << 20  # bytes
MAX_TEXT = 2000  # bytes of a host's step or error
PROGRESS_EVERY = 10.0  # seconds


@dataclass
class ReadRelay:
    """Carries out one plan. `serving` is the order of the host that has sent data. The methods raise ClusterError."""

    node: ClusterNode
    plan: ReadPlan
    serving: ReadOrder | None = None

    async def pass_frames(self, send: Send) -> None:
        """Pass on a host's steps and data. If it declines before it has sent data, ask the next host."""
        failures: list[str] = []
        for host, order in self.plan:
            name = host.description.hostname
            if failures:
                await send(FrameKind.STEP, f"Warning: {failures[-1]}; trying {name}".encode())
            try:
                kind, text = await self._ask_host(host, order, send)
            except (EngineGone, Unavailable, asyncio.IncompleteReadError):
                kind, text = FrameKind.DECLINED, "the connection to its agent was lost"
            if kind is FrameKind.RESULT:
                return
            failures.append(f"{name}: {text}")
            if kind is FrameKind.FAILURE or self.serving is not None:
                break
        raise Conflict("; ".join(failures))

    async def _ask_host(self, host: Node, order: ReadOrder, send: Send) -> tuple[FrameKind, str]:
        """Return the host's last frame."""
        body = msgspec.msgpack.encode(order)
        async with (
            agent_of(self.node, host.id) as agent,
            agent.open("POST", f"{V1}/backup-reads", body=body, timeout=None) as reply,
        ):
            if reply.status >= 400:
                raise refusal(reply.status, await reply.content.read(MAX_TEXT))
            while True:
                kind, data = await _read_frame(reply.content)
                if kind is FrameKind.DATA:
                    self.serving = order
                    await send(kind, data)
                elif kind is not FrameKind.STEP:
                    return kind, _clean_text(data)
                elif data:
                    await send(kind, f"{host.description.hostname}: {_clean_text(data)}".encode())

    async def upload_archive(self, target: Volume, call: str, query: Mapping[str, str], send: Send) -> bytes:
        """PUT the data to the owner of a volume, and return its answer. If the read fails, the body lacks its end."""
        pieces: asyncio.Queue[bytes | None] = asyncio.Queue(1)

        async def read() -> None:
            await self.pass_frames(lambda kind, data: pieces.put(data) if kind is FrameKind.DATA else send(kind, data))
            await pieces.put(None)
            await asyncio.Future()  # the upload ends the race

        async def upload() -> bytes:
            async with (
                agent_of(self.node, target.node_id) as agent,
                agent.open("PUT", f"{V1}/{call}", query, _count_pieces(pieces, send), timeout=None) as reply,
            ):
                answer = await reply.read()
            if reply.status >= 400:
                raise Conflict(f"{target.hostname}: {refusal(reply.status, answer)}")
            return answer

        failure, answer = await race(read(), upload())
        if isinstance(answer, bytes):
            return answer
        if isinstance(answer, EngineGone):
            raise Unavailable(f"the connection to the agent on {target.hostname} was lost")
        raise failure if isinstance(failure, Exception) else answer


async def _count_pieces(pieces: asyncio.Queue[bytes | None], send: Send) -> AsyncIterator[bytes]:
    size, told_at = 0, time.monotonic()
    while (piece := await pieces.get()) is not None:
        size += len(piece)
        if time.monotonic() - told_at >= PROGRESS_EVERY:
            told_at = time.monotonic()
            await send(FrameKind.STEP, f"copied {format_size(size)}".encode())
        yield piece


async def _read_frame(content: aiohttp.StreamReader) -> tuple[FrameKind, bytes]:
    header = await content.readexactly(8)
    length = int.from_bytes(header[4:])
    if header[0] not in list(FrameKind) or length > MAX_FRAME:
        return FrameKind.FAILURE, b"its answer is not valid"
    return FrameKind(header[0]), await content.readexactly(length)


def _clean_text(data: bytes) -> str:
    text = data[:MAX_TEXT].decode(errors="replace")
    return "".join(letter if letter.isprintable() or letter == "\n" else " " for letter in text)
