"""`swarmctl top`: what needs attention and why, the hosts with their tasks, and the services. Run it on a manager.

swarmctl top                live view; press q or Ctrl-C to quit
swarmctl top | less         the current state as plain text
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import signal
import sys
import termios
import time
import tty
from collections.abc import Iterator
from pathlib import Path

import msgspec
from rich.console import Console
from rich.live import Live
from rich.text import Text

from swarm_agent.background import end, is_set_within

from .client import Agent
from .screen import State, apply, plain, screen

HELP = "show the cluster live: what is wrong, hosts with their tasks, services"
STATE = "/swarm-agent/v1/ui/state"
STREAM = "/swarm-agent/v1/ui/stream"
READ_TIMEOUT = 40.0  # idle seconds after which the agent counts as gone; it sends data at least every 15 s
RETRY = 1.0  # seconds
STALE = "The agent does not respond. This is the last known state."
REDRAW = 10.0  # seconds between redraws that refresh the displayed ages


def run(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    """Show the state, on a terminal until q or Ctrl-C. Raises CommandError."""
    state = agent.json(STATE)
    if not console.is_terminal or console.is_dumb_terminal:
        for line in plain(state, time.time_ns()):
            console.print(line, soft_wrap=True)
        return
    with contextlib.suppress(KeyboardInterrupt), keys() as fd:
        asyncio.run(Top(agent.path, console, state).show(fd))


@contextlib.contextmanager
def keys() -> Iterator[int | None]:
    """Put stdin in cbreak mode and yield its descriptor. Yields None if stdin is not a terminal."""
    if not sys.stdin.isatty():
        yield None
        return
    fd = sys.stdin.fileno()
    before = termios.tcgetattr(fd)
    tty.setcbreak(fd)
    try:
        yield fd
    finally:
        termios.tcsetattr(fd, termios.TCSADRAIN, before)


class Top:
    def __init__(self, path: Path, console: Console, state: State) -> None:
        self._path = path
        self._console = console
        self._state = state
        self._error = ""
        self._changed = asyncio.Event()
        self._quit = False

    async def show(self, fd: int | None) -> None:
        """Redraw on every change until q is pressed."""
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGWINCH, self._changed.set)
        if fd is not None:
            loop.add_reader(fd, self._key, fd)
        following = asyncio.create_task(self._follow())
        try:
            with Live(console=self._console, screen=True, auto_refresh=False) as display:
                while not self._quit:
                    width, height = self._console.size
                    lines = screen(self._state, time.time_ns(), width, height, self._error)
                    display.update(Text("\n").join(lines), refresh=True)
                    await is_set_within(self._changed, REDRAW)
                    self._changed.clear()
        finally:
            await end(following)

    def _key(self, fd: int) -> None:
        self._quit = os.read(fd, 100)[:1] in (b"q", b"Q", b"")
        self._changed.set()

    async def _follow(self) -> None:
        """Keep the state up to date."""
        from swarm_agent import engine  # imports aiohttp, which most commands do not need

        async with engine.EngineHttp(str(self._path)) as agent:
            while True:
                try:
                    async with agent.stream("GET", STREAM, stall=READ_TIMEOUT) as content:
                        event = b""
                        async for line in engine.lines(content):
                            name, _, value = line.partition(b": ")
                            if name == b"event":
                                event = value
                            elif name == b"data":
                                self._on_event(event, msgspec.json.decode(value))
                    self._error = STALE
                except engine.EngineRefusal as error:
                    self._error = str(error)
                except engine.EngineGone:
                    self._error = STALE
                self._changed.set()
                await asyncio.sleep(RETRY)

    def _on_event(self, event: bytes, data: State) -> None:
        if event == b"state":
            self._state = data
        else:
            apply(self._state, data)
        self._error = ""
        self._changed.set()
