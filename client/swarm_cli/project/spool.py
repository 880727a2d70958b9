"""Takes a command's output as fast as it comes, and holds in a file what a slow reader has not taken yet.

An engine silently drops the last bytes if nobody reads them within 2 s of the command's end (moby #49655).
"""

from __future__ import annotations

import os
import queue
import tempfile
import threading
from collections.abc import Iterator

Frame = tuple[int, bytes]
MOST_FRAMES = 1 << 17
"""An endless command must not fill the disk. The engine's frames have up to 32 KiB, so this is up to 4 GiB."""


def spooled(frames: Iterator[Frame]) -> Iterator[Frame]:
    """The same frames, and then the same error. A full disk raises OSError."""
    waiting: queue.Queue[tuple[int, int, int] | Exception | None] = queue.Queue()
    with tempfile.TemporaryFile() as file:

        def fill() -> None:
            position = count = 0
            try:
                for number, data in frames:
                    if count == MOST_FRAMES or not waiting.unfinished_tasks:
                        waiting.join()
                        position = count = file.seek(0)
                    file.write(data)
                    file.flush()
                    waiting.put((number, len(data), position))
                    position, count = position + len(data), count + 1
                waiting.put(None)
            except Exception as error:
                waiting.put(error)

        threading.Thread(target=fill, daemon=True).start()
        while (entry := waiting.get()) is not None:
            if isinstance(entry, Exception):
                raise entry
            number, length, position = entry
            data = os.pread(file.fileno(), length, position)
            waiting.task_done()
            yield number, data
