"""The functions of Go's templates, and SwarmKit's `join`. They raise ValueError or TypeError for bad arguments.

Pitfall: Go's strings are bytes, so `len`, `index` and `slice` count the bytes of UTF-8.
"""

from __future__ import annotations

import operator
import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from .go_format import show, sprint, sprintf, type_of

Function = Callable[..., Any]

_HTML = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;", "\0": "\ufffd"})


def _bytes(value: Any) -> Any:
    return value.encode() if isinstance(value, str) else value


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        if isinstance(value, Mapping) and isinstance(key, str):
            value = value.get(key, "")  # the zero value of a missing key
        elif isinstance(value, Sequence) and type(key) is int and 0 <= key < len(_bytes(value)):
            value = _bytes(value)[key]
        else:
            raise ValueError(f"cannot index {show(value)} with {show(key)}")
    return value


def _slice(value: Any, *bounds: int) -> Any:
    whole = _bytes(value)
    if not isinstance(whole, Sequence) or len(bounds) > (2 if isinstance(value, str) else 3):
        raise ValueError(f"cannot slice {type_of(value)} with {len(bounds)} indexes")
    if any(not 0 <= bound <= len(whole) for bound in bounds) or list(bounds) != sorted(bounds):
        raise ValueError("index out of range")
    start, end, *_ = *bounds, None, None
    part = whole[start:end]
    return part.decode(errors="replace") if isinstance(part, bytes) else part


def _compare(test: Callable[[Any, Any], bool], first: Any, second: Any) -> bool:
    if first is not None and second is not None and type(first) is not type(second):
        raise TypeError(f"incompatible types for comparison: {type_of(first)} and {type_of(second)}")
    if isinstance(first, bool) and test not in (operator.eq, operator.ne):
        raise TypeError("invalid type for comparison")
    return test(first, second)


def _javascript(*values: Any) -> str:
    def one(character: str) -> str:
        if character in "\\'\"":
            return "\\" + character
        is_safe = (character.isprintable() or character == "\x7f") and character not in "<>&="
        return character if is_safe else f"\\u{ord(character):04X}"

    return "".join(map(one, sprint(*values)))


BUILTINS: dict[str, Function] = {
    "join": lambda separator, *items: separator.join(items),  # the separator comes first
    "not": operator.not_,
    "len": lambda value: len(_bytes(value)),
    "index": _index,
    "slice": _slice,
    "print": sprint,
    "println": lambda *values: " ".join(map(show, values)) + "\n",
    "printf": sprintf,
    "html": lambda *values: sprint(*values).translate(_HTML),
    "js": _javascript,
    "urlquery": lambda *values: urllib.parse.quote_plus(sprint(*values)),
    "eq": lambda first, second, *more: any(_compare(operator.eq, first, other) for other in (second, *more)),
    **{name: partial(_compare, getattr(operator, name)) for name in ("ne", "lt", "le", "gt", "ge")},
}
"""`and` and `or` are not here: they do not evaluate all their arguments."""
