"""The driver's snapshot work: create snapshots, send them to members that need one, and receive them.

All of it runs in background tasks. Creating a snapshot blocks the loop only while the state machine returns its
immutable content. Threads do the encoding, encryption and disk I/O. A received snapshot is loaded before it is
installed, so installing it only swaps the state.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from collections import deque
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from swarm_agent import background

from .core import RaftCore
from .errors import InvariantBroken
from .messages import SnapshotChunk, SnapshotMeta, SnapshotReply
from .snapshots import SnapshotReader, SnapshotWriter
from .storage import StateMachine, Storage
from .transfer import WINDOW, Incoming, Outgoing

if TYPE_CHECKING:
    from .driver import RaftNode

log = logging.getLogger(__name__)

MAX_PARTS = 4 * WINDOW
"""Parts that may be queued for writing. A leader has WINDOW in flight, and a former leader's may still arrive."""

IDLE = 30.0
"""Seconds without a part until a half-received snapshot is deleted."""


class SnapshotWork:
    """All snapshot work of one node. `index`: the index of the newest snapshot on disk. `log_size`: bytes applied since
    then. `size`: bytes of the last snapshot written."""

    def __init__(self, node: RaftNode, core: RaftCore, storage: Storage, machine: StateMachine, index: int) -> None:
        self.index = index
        self.log_size = 0
        self.size = 0
        self._node = node
        self._core = core
        self._storage = storage
        self._machine = machine
        self._making: asyncio.Task[None] | None = None
        self._outgoing: dict[int, tuple[Outgoing, asyncio.Event]] = {}
        self._incoming = Incoming()
        self._parts: deque[SnapshotChunk] = deque()
        self._part_queued = asyncio.Event()
        self._receiver: asyncio.Task[None] | None = None
        self._received: tuple[SnapshotMeta, Any] | None = None

    def make_if_due(self) -> None:
        """Start a snapshot if the log has grown enough."""
        settings, entries = self._node.settings, self._core.log.applied - self.index
        if (self._making is None or self._making.done()) and (
            entries >= settings.snapshot_interval
            or (entries > 0 and self.log_size >= max(settings.snapshot_bytes, self.size))
        ):
            self.log_size = 0
            self._making = self._node.spawn(self._make(), "raft-snapshot")

    async def rotate(self, keys: Sequence[bytes]) -> None:
        """Rewrite all data with the first of these keys, and remove data encrypted with other keys."""
        while running := [task for task in (self._making, self._receiver) if task is not None and not task.done()]:
            await asyncio.wait(running)
        if self._node.stopping:  # its threads take no more work, and the rotation would never end
            return
        self._making = self._node.spawn(self._rotate(keys), "raft-key-rotation")
        await asyncio.wait([self._making])

    async def _rotate(self, keys: Sequence[bytes]) -> None:
        await self._node.disk.run(lambda: self._storage.snapshots.set_keys(keys))
        index = await self._write()
        log_ = self._core.log
        # Include entries handed out for writing: they may be in the old key's segments, which are removed now.
        rest = log_.slice(index + 1, log_.handed, 1 << 62) if log_.handed > index else []
        await self._node.disk.run(lambda: self._storage.rotate(keys, rest))
        log.info("raft data is encrypted with a new key from the snapshot at index %d on", index)

    async def _make(self) -> None:
        settings = self._node.settings
        index = await self._write()
        unneeded = index - settings.keep_entries
        self._core.log.compact(unneeded)
        await self._node.disk.run(lambda: self._storage.compacted(unneeded, settings.keep_snapshots))

    async def _write(self) -> int:
        log_ = self._core.log
        index = log_.applied
        meta = SnapshotMeta(index, log_.term(index) or 0, log_.membership_at(index))
        stream = self._machine.snapshot()
        writer = await self._node.files.run(lambda: self._storage.snapshots.writer(meta, "own"))
        await self._node.files.run(lambda: _write_all(writer, stream))
        self.index = max(self.index, index)
        self.size = writer.size
        log.info("raft snapshot at index %d written in %d parts", index, writer.chunks)
        return index

    def send_to(self, member: int) -> None:
        """Send the newest snapshot to a member. Notify the core when the transfer ends."""
        if member not in self._outgoing:
            self._node.spawn(self._send_to(member), f"raft-snapshot-to-{member:x}")

    def on_reply(self, reply: SnapshotReply) -> None:
        if reply.sender in self._outgoing:
            outgoing, wake = self._outgoing[reply.sender]
            outgoing.on_reply(reply)
            wake.set()

    def tick(self) -> None:
        for outgoing, wake in self._outgoing.values():
            outgoing.tick()
            wake.set()

    async def _send_to(self, member: int) -> None:
        reader: SnapshotReader | None = await self._node.disk.run(self._storage.snapshots.newest)
        if reader is None:
            return
        if member in self._outgoing:
            self._node.files.run(reader.close)
            return
        wake = asyncio.Event()
        outgoing = Outgoing(reader.meta)
        self._outgoing[member] = outgoing, wake
        log.info("sending the snapshot at index %d to raft member %x", reader.meta.index, member)
        try:
            await self._send_parts(member, reader, outgoing, wake)
        finally:
            self._node.files.run(reader.close)
            del self._outgoing[member]
            self._node.input(self._core.snapshot_ended, member, reader.meta.index if outgoing.delivered else 0)

    async def _send_parts(self, member: int, reader: SnapshotReader, outgoing: Outgoing, wake: asyncio.Event) -> None:
        core, term = self._core, self._core.term
        while not outgoing.ended and core.leadership is not None and core.term == term:
            number = outgoing.next_part()
            if number is None:
                wake.clear()
                await wake.wait()
                continue
            data, is_last = await self._node.files.run(functools.partial(_part, reader, number))
            if data is None or is_last:
                outgoing.parts = number + (data is not None)
            if data is not None:
                self._node.send(SnapshotChunk(core.id, member, term, reader.meta, number, data, is_last))

    def on_chunks(self, chunks: Sequence[SnapshotChunk]) -> None:
        """Queue parts from the leader. Drop those that do not fit: the leader resends unacknowledged parts."""
        self._parts.extend(chunks[: MAX_PARTS - len(self._parts)])
        self._part_queued.set()
        if self._receiver is None and self._parts:
            self._receiver = self._node.spawn(self._receive(), "raft-snapshot-receiver")

    def install(self, meta: SnapshotMeta) -> None:
        """Switch to the state of the received snapshot, which the core has accepted."""
        if self._received is None or self._received[0] != meta:
            raise InvariantBroken(f"raft: the core installs a snapshot at index {meta.index} that was not received")
        self._machine.install(self._received[1])
        self.log_size = 0
        self.index = meta.index
        log.info("raft member %x installed a snapshot at index %d", self._core.id, meta.index)

    async def _receive(self) -> None:
        writer: SnapshotWriter | None = None
        try:
            while True:
                while self._parts:
                    writer = await self._receive_part(self._parts.popleft(), writer)
                if writer is None:
                    return
                self._part_queued.clear()
                await background.is_set_within(self._part_queued, IDLE)
                if not self._parts:
                    return
        finally:
            self._incoming.reset()
            self._receiver = None
            if writer is not None:
                self._node.files.run(writer.abort)

    async def _receive_part(self, chunk: SnapshotChunk, writer: SnapshotWriter | None) -> SnapshotWriter | None:
        accepted = self._incoming.accept(chunk)
        done = False
        if accepted and chunk.number == 0:
            if writer is not None:
                await self._node.files.run(writer.abort)
            writer = await self._node.files.run(lambda: self._storage.snapshots.writer(chunk.meta, "received"))
        if accepted and writer is not None:
            await self._node.files.run(functools.partial(writer.add, chunk.data))
            if chunk.last:
                complete, writer, done = writer, None, True
                await self._finish(complete)
        wanted = self._incoming.wanted(chunk)
        if done:
            self._incoming.reset()
        self._node.send(SnapshotReply(self._core.id, chunk.sender, chunk.term, chunk.meta.index, wanted, done))
        return writer

    async def _finish(self, writer: SnapshotWriter) -> None:
        name = await self._node.files.run(writer.finish)
        reader: SnapshotReader | None = await self._node.disk.run(lambda: self._storage.snapshots.open(name))
        if reader is None:
            return  # a newer one has taken its place already
        try:
            state = await self._node.files.run(lambda: self._machine.load(reader.chunks()))
        finally:
            self._node.files.run(reader.close)
        self._received = (writer.meta, state)
        try:
            self._node.input(self._core.install, writer.meta)
        finally:
            self._received = None


def _part(reader: SnapshotReader, number: int) -> tuple[bytes | None, bool]:
    """Return a part (None after the last one), and whether it is the last."""
    data = reader.chunk(number)
    return data, data is None or reader.chunk(number + 1) is None


def _write_all(writer: SnapshotWriter, stream: Iterator[bytes]) -> None:
    for chunk in stream:
        writer.add(chunk)
    writer.finish()
