"""Temporary layer files on this host's disk. Threads can read a layer while another thread still writes it."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from .archive import PIECE, file_name
from .contents import Layer

READ_TIMEOUT = 60.0
"""Seconds that a reader waits for the next bytes of an incoming layer."""


class LayerFile:
    """The file of one layer. `received` is the number of bytes written so far."""

    def __init__(self, folder: Path, layer: Layer, received: int = 0) -> None:
        self.layer = layer
        self.received = received
        self._path = folder / file_name(layer.digest)
        self._failed = False
        self._grown = threading.Condition()

    def append(self, data: memoryview) -> None:
        """Add the next bytes. Raises OSError."""
        with self._path.open("ab" if self.received else "wb") as file:
            file.write(data)
        with self._grown:
            self.received += len(data)
            self._grown.notify_all()

    def fail(self) -> None:
        """Tell all readers that no more bytes will come."""
        with self._grown:
            self._failed = True
            self._grown.notify_all()

    def read(self, offset: int = 0) -> Iterator[bytes]:
        """The bytes from `offset` on, as they arrive. Raises OSError when they do not."""
        for file, start, count in self._arriving(offset):
            yield os.pread(file.fileno(), count, start)

    def copy_to(self, connection: socket.socket) -> None:
        """Send all bytes as they arrive. The kernel copies them from the file. Raises OSError when they do not
        arrive."""
        for file, start, count in self._arriving(0):
            connection.sendfile(file, start, count)

    def _arriving(self, offset: int) -> Iterator[tuple[IO[bytes], int, int]]:
        """Yield (file, offset, count) for each chunk as it becomes available."""
        if offset == self.layer.size:
            return
        self._wait_beyond(offset)
        with self._path.open("rb", buffering=0) as file:
            while offset < self.layer.size:
                self._wait_beyond(offset)
                count = min(PIECE, self.received - offset)
                yield file, offset, count
                offset += count

    def _wait_beyond(self, offset: int) -> None:
        with self._grown:
            self._grown.wait_for(lambda: self._failed or self.received > offset, READ_TIMEOUT)
            if self.received <= offset:
                raise OSError(f"layer {self.layer.digest} did not arrive in full")
