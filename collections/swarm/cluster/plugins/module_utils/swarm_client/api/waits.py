"""Gives the user a line about a wait that takes long."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator

Tell = Callable[[str], None]
"""Shows one line."""
PATIENCE = 2.0
"""Seconds after which a wait gets its line."""


def tell_nobody(_text: str) -> None:
    """Drop the line, as a module must."""


@contextlib.contextmanager
def explain_wait(tell: Tell, text: str) -> Iterator[None]:
    """Tell `text` if the block takes long. The block must print nothing, because another thread tells."""
    timer = threading.Timer(PATIENCE, tell, [text])
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()
