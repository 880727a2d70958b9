"""Knows the first process of each container, so that a task ends only when its processes have.

A survivor is a container whose first process lives although the engine does not know it as running. That process leads
the container's PID namespace, so the kernel ends all others with it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
import time

from swarm_agent.system.container_processes import is_in_container, list_first_processes

LOOK_SECONDS = 0.05  # between looks at a process that was told to end


class Survivors:
    def __init__(self) -> None:
        self._pids: dict[str, int] = {}  # by container id
        self.stop_signals: dict[str, str] = {}  # by container id; the state file keeps them

    async def scan(self) -> None:
        """Find the containers that the kernel has. Call it whenever the engine may have restarted."""
        self._pids = await asyncio.to_thread(list_first_processes)
        self.stop_signals = {known: name for known, name in self.stop_signals.items() if known in self._pids}

    def note_running(self, container_id: str, pid: int, stop_signal: str) -> None:
        self._pids[container_id] = pid
        if stop_signal:
            self.stop_signals[container_id] = stop_signal

    def is_alive(self, container_id: str) -> bool:
        """Tell whether the container's first process lives, and forget it otherwise."""
        if container_id in self._pids and is_in_container(self._pids[container_id], container_id):
            return True
        self._pids.pop(container_id, None)
        self.stop_signals.pop(container_id, None)
        return False

    async def stop(self, container_id: str, grace: float, stop_signal: str = "") -> None:
        """Send the container's stop signal, kill after the grace period, and return when the process has ended."""
        self._send(container_id, parse_signal(self.stop_signals.get(container_id) or stop_signal))
        deadline = time.monotonic() + grace
        while self.is_alive(container_id):
            if time.monotonic() >= deadline:
                self._send(container_id, signal.SIGKILL)
            await asyncio.sleep(LOOK_SECONDS)

    def _send(self, container_id: str, number: int) -> None:
        if self.is_alive(container_id):
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._pids[container_id], number)


def parse_signal(text: str) -> int:
    """Return the number of a signal in the engine's forms: 2, INT, SIGINT or SIGRTMIN+3. The default is SIGTERM."""
    if text.isdecimal():
        return int(text)
    match = re.fullmatch(r"(?:SIG)?([A-Z0-9]+)([+-]\d+)?", text.upper())
    named = signal.Signals.__members__.get(f"SIG{match[1]}") if match else None
    return signal.SIGTERM if match is None or named is None else named + int(match[2] or 0)
