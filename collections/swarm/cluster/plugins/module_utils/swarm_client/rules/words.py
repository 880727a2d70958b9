"""Counts, sizes and times in messages."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

_TIME_UNITS = (("day", "d", 86400), ("hour", "h", 3600), ("minute", "min", 60), ("second", "s", 1))


def format_count(number: float, one: str, many: str = "") -> str:
    """Return the number with its noun: "1 slot", "2 slots".

    Give `many` if it is not `one` with an s: "task is", "tasks are"."""
    return f"{round(number, 6) if number % 1 else int(number)} {one if number == 1 else many or one + 's'}"


def to_one_line(text: str, most: int) -> str:
    """Return another program's text for a terminal or a log: printable, on one line, at most `most` characters."""
    return "".join(filter(str.isprintable, " ".join(text.split())))[:most]


def format_size(size: int, *, binary: bool = False) -> str:
    """Format a size for display. As in the docker CLI, disks have decimal units and memory has `binary` ones."""
    if size < 0:
        return "size unknown"
    units = ["B", "KiB", "MiB", "GiB", "TiB"] if binary else ["B", "kB", "MB", "GB", "TB"]
    amount, step = float(size), 1024 if binary else 1000
    while amount >= step - 0.5 and units[1:]:
        amount, units = amount / step, units[1:]
    return f"{amount:.{4 if binary else 3}g} {units[0]}"


def format_memory(size: float) -> str:
    """Format a measured amount of memory with three or four digits."""
    number, unit = format_size(round(size), binary=True).split()
    return f"{float(number):.{3 if float(number) < 999.5 else 4}g} {unit}"


def format_percent(value: float) -> str:
    return f"{value:.1f}%"


def format_age(seconds: float, *, short: bool = False) -> str:
    """Format a length of time in its largest useful unit: "90 minutes", "7 hours"; if `short`, "90 min", "7 h"."""
    unit, symbol, length = next((it for it in _TIME_UNITS if seconds >= 2 * it[2]), _TIME_UNITS[-1])
    count = int(max(0, seconds // length))
    return f"{count} {symbol}" if short else format_count(count, unit)


def join_names(names: Sequence[str], most: int = 3) -> str:
    """Join names in a sentence: "a and b", "a, b, c and 2 more"."""
    parts = [*names[:most], f"{len(names) - most} more"] if len(names) > most else names
    return " and ".join(filter(None, (", ".join(parts[:-1]), *parts[-1:])))


def split_list(text: str) -> list[str]:
    """Return the entries of a list with commas, without white space and empty ones."""
    return [part.strip() for part in text.split(",") if part.strip()]


def prefix_name(name: str, text: str) -> str:
    """Return `NAME: TEXT`, or only the text if it begins with the name."""
    return text if not name or text.startswith(f"{name} ") else f"{name}: {text}"


def format_stamp(stamp: str) -> str:
    """Format a time of the API for display."""
    return f"{stamp[:10]} {stamp[11:19]} UTC"


def parse_stamp(stamp: str) -> float:
    """Return a time of the API in whole seconds since the epoch."""
    return datetime.fromisoformat(stamp).timestamp() // 1
