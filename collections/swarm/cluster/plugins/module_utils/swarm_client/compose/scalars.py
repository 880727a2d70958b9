"""Converts scalars to the types of their fields. A variable always gives a string, so each type accepts one.

An empty string counts as no value for every type but text. Each function raises ValueError.
"""

from __future__ import annotations

import decimal
import re
from collections.abc import Callable

from ..rules import values
from .nodes import Node, suggest_word

_FLAGS = {
    **dict.fromkeys(("true", "yes", "y", "on", "1"), True),
    **dict.fromkeys(("false", "no", "n", "off", "0"), False),
    "": None,
}


def _is_integer(node: Node) -> bool:
    return isinstance(node.value, int) and not isinstance(node.value, bool)


def read_text(node: Node) -> str:
    """Return a scalar as it was written."""
    if isinstance(node.value, (dict, list)):
        raise ValueError('expected text; put text that contains ": " in quotes')
    return node.text or ("" if node.value is None else format_value(node))


def format_value(node: Node) -> str:
    """Return the value of a variable or a label. Docker prints what YAML parsed, so 1.10 becomes 1.1."""
    if isinstance(node.value, bool):
        return str(node.value).lower()
    if not isinstance(node.value, float):
        return str(node.value)
    exact = decimal.Decimal(repr(node.value)).normalize()
    if -4 <= exact.adjusted() < 21:
        return f"{exact:f}"
    return re.sub(r"e([-+])(\d)$", r"e\g<1>0\2", f"{exact:e}")


def parse_flag(node: Node) -> bool | None:
    """Parse true or false."""
    word = read_text(node).strip().lower()
    if word not in _FLAGS:
        raise ValueError(f"{read_text(node)!r} is neither true nor false")
    return _FLAGS[word]


def parse_integer(node: Node) -> int | None:
    """Parse a whole number."""
    if isinstance(node.value, (int, float)) and not isinstance(node.value, bool) and node.value == int(node.value):
        return int(node.value)
    if not re.fullmatch(r"([-+]?[0-9]{1,20})?", read_text(node).strip()):
        raise ValueError(f"{read_text(node)!r} is not a whole number")
    return int(read_text(node)) if read_text(node).strip() else None


def parse_count(node: Node) -> int | None:
    """Parse a whole number that is not negative."""
    found = parse_integer(node)
    if found is not None and found < 0:
        raise ValueError(f"{found} is negative")
    return found


def parse_number(node: Node) -> float | None:
    """Parse a number such as 0.5."""
    if not re.fullmatch(r"(([0-9]+\.?[0-9]*|\.[0-9]+)(e-?[0-9]{1,2})?)?", read_text(node).strip()):
        raise ValueError(f"{read_text(node)!r} is not a number such as 0.5")
    return float(read_text(node)) if read_text(node).strip() else None


def parse_size(node: Node) -> int | None:
    """Parse a size into bytes. -1 means no limit."""
    if _is_integer(node) or read_text(node) == "-1":
        return int(node.value)
    return values.size(read_text(node)) if read_text(node) else None


def parse_duration(node: Node) -> str | None:
    """Check a duration, and return it in its shortest form."""
    return values.format_duration(values.duration(read_text(node).replace("µ", "u"))) if read_text(node) else None


def parse_mode(node: Node) -> int | None:
    """Parse a file mode. YAML has read an unquoted 0440 as octal already; a string holds octal digits."""
    if _is_integer(node):
        return int(node.value)
    if not re.fullmatch(r"((0o)?[0-7]{1,5})?", read_text(node)):
        raise ValueError(f"{read_text(node)!r} is not a file mode such as 0440")
    return int(read_text(node), 8) if read_text(node) else None


def make_choice_parser(*words: str) -> Callable[[Node], str | None]:
    """Return a converter that accepts these words, in any case."""

    def parse_choice(node: Node) -> str | None:
        word = read_text(node).lower()
        if word and word not in words:
            raise ValueError(f"{read_text(node)!r} is not one of {', '.join(words)}{suggest_word(word, words)}")
        return word or None

    return parse_choice


def parse_pull_policy(node: Node) -> str | None:
    """Accept one of Compose's words, or an interval such as every_12h."""
    if read_text(node).startswith("every_"):
        return read_text(node)
    words = "always", "never", "missing", "if_not_present", "build", "daily", "weekly", "refresh"
    return make_choice_parser(*words)(node)
