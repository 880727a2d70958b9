"""The terminal of the verbs about the cluster."""

from __future__ import annotations

import sys
from typing import TextIO

from rich.console import Console

from swarm_client.api.errors import ClientError


def console_for(stream: TextIO) -> Console:
    """A console that prints text as it is. It breaks no line, so a command in advice can be copied."""
    return Console(file=stream, soft_wrap=True, highlight=False, markup=False, emoji=False)


def ask_consent(question: str, *, given: bool) -> None:
    """Raise ClientError unless the user agrees."""
    if given:
        return
    if not sys.stdin.isatty():
        raise ClientError(
            "nothing was changed", remedy="there is no terminal to ask for confirmation; confirm with --yes"
        )
    try:
        answer = input(f"{question} [y/N] ")
    except EOFError:
        answer = ""
    if answer.strip().lower() not in ("y", "yes"):
        raise ClientError("nothing was changed")
