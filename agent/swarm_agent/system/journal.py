"""A log handler that writes lines in batches.

The journal needs about 0.1 ms of CPU time for each separate write, and a leader logs an audit line for each change. So
lines are buffered briefly. Warnings and errors are written at once.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TextIO

FLUSH_DELAY = 0.02
"""Seconds that a line may stay in the buffer. A killed agent loses the buffered lines."""


class JournalHandler(logging.Handler):
    """Writes to a stream that the journal reads. `logging` flushes it when the process ends."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._lines.append(self.format(record) + "\n")
            loop = _running_loop()
            if loop is None or record.levelno >= logging.WARNING:
                self.flush()
            elif len(self._lines) == 1:
                loop.call_later(FLUSH_DELAY, self.flush)
        except Exception:
            self.handleError(record)

    def flush(self) -> None:
        self.acquire()
        try:
            lines, self._lines = self._lines, []
            if lines:
                self._stream.write("".join(lines))
                self._stream.flush()
        finally:
            self.release()


def _running_loop() -> asyncio.AbstractEventLoop | None:
    """The running event loop, or None in other threads."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
