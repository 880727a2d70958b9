"""The terminal of the verbs about the cluster."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TextIO

from rich.console import Console


def console_for(stream: TextIO) -> Console:
    """A console that prints text as it is. It breaks no line, so a command in advice can be copied."""
    return Console(file=stream, soft_wrap=True, highlight=False, markup=False, emoji=False)


def read_input(file: str, most: int = -1) -> bytes:
    """Return the first bytes of a file, or of standard input for "-". Raises OSError."""
    if file == "-":
        return sys.stdin.buffer.read(most)
    with Path(file).open("rb") as opened:
        return opened.read(most)
