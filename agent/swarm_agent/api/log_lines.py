"""Joins the pieces of a task's log into whole lines, so that the logs of several tasks can share one stream. Pure.

The engine cuts a line into pieces of 16 KiB. Each piece has the prefix `TIME DETAILS `, and only the last one has the
newline. A TTY's log has no frames, and a read may end anywhere.
"""

from __future__ import annotations

MAX_LINE = 4 * 1024 * 1024
"""Bytes of one line that are held back. A longer line is passed on in parts."""


class Lines:
    """The unfinished lines of one task, by stream."""

    def __init__(self) -> None:
        self._open: dict[int, bytearray] = {}

    @property
    def waiting(self) -> bool:
        """Whether a line is unfinished."""
        return any(self._open.values())

    def add_frame(self, stream: int, payload: bytes) -> bytes:
        """Take a frame's payload. Returns the line with the prefix of its first piece, or b"" if more must follow."""
        line = self._open.setdefault(stream, bytearray())
        line += payload.split(b" ", 2)[-1] if line else payload
        return self._take(stream, len(line) if line.endswith(b"\n") else 0)

    def add_raw(self, data: bytes) -> bytes:
        """Take output of a TTY. Returns the lines that it completes."""
        line = self._open.setdefault(0, bytearray())
        line += data
        return self._take(0, line.rfind(b"\n", len(line) - len(data)) + 1)

    def _take(self, stream: int, count: int) -> bytes:
        line = self._open[stream]
        if not count and len(line) >= MAX_LINE:
            count = len(line)
        taken = bytes(line[:count])
        del line[:count]
        return taken

    def rest(self) -> list[tuple[int, bytes]]:
        """The unfinished lines with their streams, at the end of the log."""
        return [(stream, bytes(line)) for stream, line in self._open.items() if line]
