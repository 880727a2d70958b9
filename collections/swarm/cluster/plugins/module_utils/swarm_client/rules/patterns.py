"""The patterns of a search in logs. The command and the hosts read them in the same way."""

from __future__ import annotations

import re
import warnings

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
