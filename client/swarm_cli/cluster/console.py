"""The terminal of the verbs about the cluster."""

from __future__ import annotations

from typing import TextIO

from rich.console import Console


def console_for(stream: TextIO) -> Console:
    """A console that prints text as it is. It breaks no line, so a command in advice can be copied."""
    return Console(file=stream, soft_wrap=True, highlight=False, markup=False, emoji=False)
