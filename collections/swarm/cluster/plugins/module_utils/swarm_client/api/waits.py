"""Shows a progress line when a wait takes long."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

from .polling import Tell

PATIENCE = 2.0
"""Seconds after which a wait shows its progress line."""


@contextlib.contextmanager
def explain_wait(tell: Tell, text: str) -> Iterator[None]:
    """Show `text` if the block takes long. The block must print nothing, because another thread prints the text."""
    timer = threading.Timer(PATIENCE, tell, [text])
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()
