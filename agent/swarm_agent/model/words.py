"""Counts in messages."""

from __future__ import annotations


def counted(number: float, one: str, many: str = "") -> str:
    """The number with its noun: "1 slot", "2 slots". Give `many` if it is not `one` with an s: "task is", "tasks
    are"."""
    return f"{round(number, 6) if number % 1 else int(number)} {one if number == 1 else many or one + 's'}"
