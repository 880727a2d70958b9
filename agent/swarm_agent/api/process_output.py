"""Takes the output of an exec or an attached container from the engine, so that a slow client loses none of it.

Two seconds after a process has ended, the engine silently drops what it has not yet buffered (moby #49655). So the
agent on the engine's own host watches the process. While it runs, a slow client slows it down. When it has ended, the
agent takes the rest at once, and holds it in memory. That rest is small: what the pipes and the engine had buffered.

The raw stream has no end that differs from a cut. A client that asks with `end_mark=1` gets one more frame, which is
END_MARK if the output is complete, and an error otherwise.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import select
import socket
import time
from collections import deque
from collections.abc import AsyncGenerator
from typing import Any

from swarm_agent.system.background import end, is_set_within
from swarm_agent.system.engine import EngineGone, EngineHttp, EngineRefusal

from .logs import SYSTEM, frame
from .proxy import receive_all

END_MARK = frame(0, b"")
TAKEN_LATE = frame(SYSTEM, b"the task's host was too busy to take the end of the output from its engine")

ENGINE_PATIENCE = 2.0  # seconds after the end of a process
ENGINE_BUFFER = 900_000  # bytes; the engine drops nothing unless it holds 1,000,000 of one stream
WINDOW = 256 * 1024  # bytes held for the client while the process runs
RESERVE = 8 << 20  # bytes more until the process is found, and again after its end; the buffers hold up to 5 MiB
TICK = 0.2  # seconds between two looks at the process

_ATTACHING = re.compile(r"(/exec/[\w-]+)/start|(/containers/[\w.-]+)/attach", re.ASCII)


def find_attached(method: str, path: str) -> str:
    """Return the path of the exec or the container whose output a request asks for; "" for other requests."""
    found = _ATTACHING.fullmatch(path) if method == "POST" else None
    return found[1] or found[2] if found else ""


def _is_readable(source: socket.socket) -> bool:
    poller = select.poll()
    poller.register(source, select.POLLIN)
    return bool(poller.poll(0))


def _is_alive(stat_file: int) -> bool:
    """Return whether the process of an open /proc/PID/stat runs. The open file stays with it if its pid is reused."""
    try:
        state = os.pread(stat_file, 512, 0).rpartition(b")")[2].split()[0]
    except ProcessLookupError:
        return False
    return state not in (b"Z", b"X")


class ProcessOutput:
    """The engine's answer on `sock`. `subject` is the path of the exec or the container."""

    def __init__(self, engine: EngineHttp, subject: str, sock: socket.socket) -> None:
        self._engine, self._subject, self._sock = engine, subject, sock
        self._pieces: deque[bytes] = deque()
        self._received = self._delivered = 0  # bytes
        self._has_news, self._has_room, self._is_large = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._is_looked_up = False
        self._stat_file: int | None = None  # not every build of Python has os.pidfd_open
        self._deadline = time.monotonic() + ENGINE_PATIENCE  # the engine drops nothing before this time
        self._late = 0  # bytes received after the deadline

    async def read(self, *, with_end_mark: bool) -> AsyncGenerator[bytes, None]:
        """Yield the answer in pieces."""
        taking = asyncio.create_task(self._take(), name="output-take")
        taking.add_done_callback(lambda _task: self._has_news.set())
        helpers = [asyncio.create_task(work, name="output-watch") for work in (self._look_up(), self._watch())]
        try:
            while self._pieces or not taking.done():
                if not self._pieces:
                    self._has_news.clear()
                    await self._has_news.wait()
                    continue
                piece = self._pieces.popleft()
                self._delivered += len(piece)
                self._has_room.set()
                yield piece
            is_complete = taking.result()
            if with_end_mark:
                yield END_MARK if is_complete else TAKEN_LATE
        finally:
            await end(taking, *helpers)
            if self._stat_file is not None:
                os.close(self._stat_file)

    async def _take(self) -> bool:
        """Receive the answer. Return False if the engine's buffer may have been full when its patience ended."""
        async for piece in receive_all(self._sock):
            self._pieces.append(piece)
            self._received += len(piece)
            self._has_news.set()
            if time.monotonic() > self._deadline:
                self._late += len(piece)
            if self._received > WINDOW:
                self._is_large.set()
            while self._received - self._delivered >= self._choose_limit():
                self._has_room.clear()
                await is_set_within(self._has_room, TICK)
            await asyncio.sleep(0)  # a socket that always has data would never let other tasks run
        return self._late < ENGINE_BUFFER

    def _choose_limit(self) -> int:
        """Return how many bytes may wait for the client."""
        if not self._is_looked_up:  # the engine answers no question about a process during those two seconds
            return WINDOW + RESERVE
        return WINDOW if self._is_running() else WINDOW + 2 * RESERVE

    def _is_running(self) -> bool:
        return self._stat_file is not None and _is_alive(self._stat_file)

    async def _look_up(self) -> None:
        """Find the process, once its output is large enough to matter."""
        await self._is_large.wait()
        with contextlib.suppress(EngineRefusal, FileNotFoundError, ProcessLookupError):  # it has ended
            while (pid := await self._ask_for_pid()) == 0:  # noqa: ASYNC110 - no event tells
                await asyncio.sleep(TICK)
            self._stat_file = os.open(f"/proc/{pid}/stat", os.O_RDONLY) if pid else None
        self._is_looked_up = True

    async def _ask_for_pid(self) -> int | None:
        """Return None if the process has ended, and 0 if the engine cannot tell yet. Raises EngineRefusal."""
        try:
            found = await self._engine.get(dict[str, Any], f"{self._subject}/json")
        except EngineGone:
            return 0
        state = found.get("State", found)  # an exec has these fields at the top
        return int(state["Pid"]) if state["Running"] else None

    async def _watch(self) -> None:
        """Move the deadline while the process runs, or while the engine has nothing to send."""
        while True:
            before = self._received
            await asyncio.sleep(TICK)
            is_idle = self._received == before and not _is_readable(self._sock)
            if self._is_running() or (is_idle and self._late < ENGINE_BUFFER):
                self._deadline, self._late = time.monotonic() + ENGINE_PATIENCE, 0
