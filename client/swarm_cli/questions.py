"""The question before a verb deletes or replaces something. Only a person gets it, so scripts need no --yes.

docs/reference/undo.md lists each verb's question and its way back.
"""

from __future__ import annotations

import argparse
import os
import sys
from typing import TextIO

from swarm_client.api.errors import ClientError
from swarm_client.rules.findings import Consent, Finding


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


def _ask(*lines: str) -> bool:
    sys.stdout.flush()
    printable = "\n".join("".join(letter if letter.isprintable() else "?" for letter in line) for line in lines)
    print(f"{printable} [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def ask_on_terminal(question: str, yes: bool) -> None:
    """Ask a person, and raise ClientError unless the answer is yes."""
    if not yes and is_attended() and not _ask(question):
        raise ClientError("nothing was changed")


def require_terminal() -> None:
    if not sys.stdin.isatty():
        remedy = "there is no terminal to ask for confirmation; confirm with --yes"
        raise ClientError("nothing was changed", remedy=remedy)


def ask_consent(question: str, *, given: bool, stream: TextIO | None = None) -> None:
    """Raise ClientError unless the user agrees. Unlike `ask_on_terminal`, this stops a script that lacks --yes."""
    if given:
        return
    require_terminal()
    print(f"{question} [y/N] ", end="", file=stream, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise ClientError("nothing was changed")


def read_consent(options: argparse.Namespace) -> Consent:
    """Return the consent of a verb's options. A person is asked for the rest; --yes allows no finding."""

    def ask(findings: list[Finding]) -> bool:
        return _ask(*"\n".join(map(str, findings)).split("\n"), f"Allow {findings[0].words}?")

    given = vars(options)
    may_ask = is_attended() and not (given.get("dry_run") or given.get("yes"))
    return Consent.from_options(given, ask if may_ask else None)


def ask_to_overwrite(path: str | os.PathLike[str], yes: bool) -> None:
    """Ask before a verb replaces a file of this machine that has content."""
    if os.path.isfile(path) and os.path.getsize(path):
        ask_on_terminal(f"Overwrite the file {path}?", yes)
