"""Counts in messages."""

from __future__ import annotations


def counted(number: float, one: str, many: str = "") -> str:
    """The number with its noun: "1 slot", "2 slots". Give `many` if it is not `one` with an s: "task is", "tasks
    are"."""
    return f"{round(number, 6) if number % 1 else int(number)} {one if number == 1 else many or one + 's'}"


def one_line(text: str, most: int) -> str:
    """Another program's text, made fit for a terminal or a log: printable, on one line, at most `most` characters."""
    return "".join(filter(str.isprintable, " ".join(text.split())))[:most]
