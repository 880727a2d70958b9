"""The question before a verb deletes or replaces something. Only a person gets it, so scripts need no --yes.

docs/reference/undo.md lists each verb's question and its way back.
"""

from __future__ import annotations

import argparse
import os
import sys

from swarm_client.api.errors import ClientError


def add_yes(parser: argparse.ArgumentParser) -> None:
    """Give a verb the parameter `yes`."""
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation on a terminal")


def is_attended() -> bool:
    """Tell whether a person can see and answer a question. Some CI services give their jobs a terminal."""
    is_pipeline = os.environ.get("CI", "").lower() not in ("", "0", "false")
    if is_pipeline or not all(stream and stream.isatty() for stream in (sys.stdin, sys.stderr)):
        return False
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()  # a job in the background would be stopped
    except OSError:  # it is not the controlling terminal, so reading it stops nothing
        return True


def ask_on_terminal(question: str, yes: bool) -> None:
    """Ask a person, and raise ClientError unless the answer is yes."""
    if yes or not is_attended():
        return
    sys.stdout.flush()
    printable = "".join(letter if letter.isprintable() else "?" for letter in question)
    print(f"{printable} [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise ClientError("nothing was changed")


def ask_to_overwrite(path: str | os.PathLike[str], yes: bool) -> None:
    """Ask before a verb replaces a file of this machine that has content."""
    if os.path.isfile(path) and os.path.getsize(path):
        ask_on_terminal(f"Overwrite the file {path}?", yes)
