"""Runs each search in a process of its own, so that no pattern and no amount of logs can stall the agent."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import AsyncGenerator
from pathlib import Path
from subprocess import PIPE
from weakref import WeakValueDictionary

import msgspec

from swarm_agent.model.stack.logs import LogNotice, LogQuery, NoticeKind

from .records import BLOCK

AT_ONCE, AT_ONCE_OF_A_STACK = 8, 4
TURN_SECONDS = 20.0  # less than a manager waits for a silent host


def encode_notice(notice: LogNotice) -> bytes:
    return msgspec.json.encode(notice) + b"\n"


class SearchProcesses:
    def __init__(self) -> None:
        self._turns = asyncio.Semaphore(AT_ONCE)
        self._turns_of_stacks: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    async def run(self, folder: Path, query: LogQuery) -> AsyncGenerator[bytes, None]:
        """Yield the answer for a stack's folder in whole lines. Closing the generator ends the process."""
        turns = self._turns_of_stacks.setdefault(query.stack, asyncio.Semaphore(AT_ONCE_OF_A_STACK))
        async with contextlib.AsyncExitStack() as running:
            try:
                async with asyncio.timeout(TURN_SECONDS):
                    await running.enter_async_context(turns)
                    await running.enter_async_context(self._turns)
                command = sys.executable, "-P", "-m", "swarm_agent.logs.search", folder
                process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
            except OSError as error:
                reason = (
                    error.strerror or "too many other searches are running; close any search that is waiting in a pager"
                )
                yield encode_notice(LogNotice(NoticeKind.FAILED, f"cannot start the search: {reason}"))
                return
            running.push_async_callback(_end_process, process)
            assert process.stdin is not None and process.stdout is not None
            process.stdin.write(msgspec.json.encode(query))  # the pattern may be a password, so it is no argument
            process.stdin.close()
            waiting = bytearray()
            while chunk := await process.stdout.read(BLOCK):
                waiting += chunk
                whole = waiting.rfind(b"\n", -len(chunk)) + 1
                yield bytes(waiting[:whole])
                del waiting[:whole]
            if status := await process.wait():
                yield encode_notice(LogNotice(NoticeKind.FAILED, f"the search ended with status {status}"))


async def _end_process(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    await process.communicate()  # `wait` would hang on output that nobody reads
