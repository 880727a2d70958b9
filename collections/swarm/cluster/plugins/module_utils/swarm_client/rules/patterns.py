"""The patterns of a search in logs. The command and the hosts read them in the same way."""

from __future__ import annotations

import re
import warnings
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Generic, TypeVar

T = TypeVar("T")

MOST_CONTEXT = 1000  # lines
SEPARATOR = "--"
COLOURS = re.compile(r"\x1b\[[0-9;]*m")
"""Lines are printed without them, and so they are matched without them."""


def compile_pattern(text: str) -> re.Pattern[str]:
    """Compile a regular expression. Raises ValueError, also for grep's classes, which would silently match nothing."""
    if posix := re.search(r"\[:(alnum|alpha|blank|digit|lower|print|punct|space|upper|xdigit):\]", text):
        raise ValueError(rf"the pattern cannot have the class {posix[0]}; write \d, \w, \s or a range such as [a-z]")
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return re.compile(text)
    except (re.error, OverflowError, RecursionError) as error:
        advice = "escape a special character with a backslash to match it literally"
        raise ValueError(f"the pattern is not a valid regular expression: {error}; {advice}") from None


class ContextWindow(Generic[T]):
    """Adds the lines around the matches of one log, as `grep -C` does. `separate` makes the line that goes before a
    line whose predecessor is left out."""

    def __init__(self, size: int, separate: Callable[[T], T]) -> None:
        self._size, self._separate = size, separate
        self._skipped: deque[T] = deque(maxlen=size + 1)
        self._owed = 0  # lines after the last match
        self._has_matched = False

    def select(self, lines: Sequence[T], matches: Iterable[int]) -> list[T]:
        """Return what to print after the log's next lines. `matches` are their positions, in order."""
        selected: list[T] = []
        start = 0
        for position in matches:
            selected += self._pass_over(lines[start:position])
            group = [*self._skipped, lines[position]][-self._size - 1 :]
            if self._has_matched and len(self._skipped) > self._size > 0:
                selected.append(self._separate(group[0]))
            selected += group
            self._skipped.clear()
            self._owed, self._has_matched, start = self._size, True, position + 1
        return [*selected, *self._pass_over(lines[start:])]

    def _pass_over(self, lines: Sequence[T]) -> Sequence[T]:
        owed = lines[: self._owed]
        self._skipped.extend(lines[self._owed :])
        self._owed -= len(owed)
        return owed
