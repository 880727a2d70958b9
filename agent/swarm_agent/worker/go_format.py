"""Go's package fmt, for the values that templates have: strings, numbers, bools, nil, maps and structs. Pure.

As in Go, a bad verb or argument is no error. It shows in the text, such as `%!d(string=a)`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any

MAX_WIDTH = 1_000_000  # as in Go, so that a template cannot allocate gigabytes

_VERB = re.compile(
    r"%(?P<flags>[-+# 0]*)(?P<at_width>\[[^\]]*\])?(?P<width>\*|\d*)"
    r"(?:\.(?=.)(?P<at_precision>\[[^\]]*\])?(?P<precision>\*|\d*))?(?P<at_value>\[[^\]]*\])?(?P<verb>.?)",
    re.DOTALL | re.ASCII,
)
_ESCAPED = {"\a": "a", "\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t", "\v": "v", "\\": "\\"}
_PREFIXES = {"b": "0b", "x": "0x", "X": "0X"}


class GoStruct(dict[str, Any]):
    """A struct. Unlike a map, it prints its fields in order and without their names."""


@dataclass(frozen=True, slots=True)
class _Verb:
    letter: str = "v"
    flags: str = ""
    width: int = 0
    precision: int | None = None

    @property
    def zeros(self) -> bool:
        return "0" in self.flags and "-" not in self.flags

    def pad(self, text: str, fill: str = "") -> str:
        if "-" in self.flags:
            return text.ljust(self.width)
        return text.rjust(self.width, fill or ("0" if self.zeros else " "))

    def sign(self, value: float) -> str:
        if value < 0:
            return "-"
        return "+" if "+" in self.flags and self.letter != "v" else " " if " " in self.flags else ""


def type_of(value: Any) -> str:
    """Go's name of the value's type."""
    if isinstance(value, GoStruct):
        return "struct { " + "; ".join(f"{name} {type_of(item)}" for name, item in value.items()) + " }"
    if isinstance(value, Mapping):
        return "map[string]string"
    return {str: "string", int: "int", float: "float64", bool: "bool", type(None): "<nil>"}.get(type(value), "[]any")


def show(value: Any) -> str:
    """The value as `%v` prints it."""
    return _format(value, _Verb())


def sprint(*values: Any) -> str:
    """fmt.Sprint: a space separates two operands if neither is a string."""
    text = ""
    for before, value in zip(("", *values), values, strict=False):
        text += show(value) if isinstance(before, str) or isinstance(value, str) else " " + show(value)
    return text


def sprintf(form: str, *values: Any) -> str:
    """fmt.Sprintf. Raises ValueError for `%b` and `%x` of a float, and `%p`."""
    arguments = _Arguments(values)
    text = _VERB.sub(arguments.expand, form)
    if arguments.reordered or arguments.at >= len(values):
        return text
    extra = ("<nil>" if value is None else f"{type_of(value)}={show(value)}" for value in values[arguments.at :])
    return f"{text}%!(EXTRA {', '.join(extra)})"


@dataclass(slots=True)
class _Arguments:
    """Hands out the arguments of one Sprintf. `[n]` in a verb selects the next one."""

    values: Sequence[Any]
    at: int = 0
    reordered: bool = False

    def expand(self, found: re.Match[str]) -> str:
        good = self._seek(found["at_width"])
        width = self._number(found["width"])
        good &= self._seek(found["at_precision"])
        precision = None if found["precision"] is None else self._number(found["precision"])
        good &= self._seek(found["at_value"])
        good &= not (found["at_width"] and found["width"] != "*" and (found["width"] or found["precision"] is not None))
        complaints = "%!(BADWIDTH)" if width is None else ""
        if found["precision"] is not None and (precision is None or precision < 0):
            complaints, precision = complaints + "%!(BADPREC)", None
        flags = found["flags"] + ("-" if width and width < 0 else "")
        return complaints + self._print(_Verb(found["verb"], flags, abs(width or 0), precision), good)

    def _print(self, verb: _Verb, good: bool) -> str:
        if verb.letter in ("", "%"):
            return verb.letter or "%!(NOVERB)"
        if not good or self.at >= len(self.values):
            return f"%!{verb.letter}({'MISSING' if good else 'BADINDEX'})"
        self.at += 1
        return _format(self.values[self.at - 1], verb)

    def _seek(self, index: str | None) -> bool:
        if index is None:
            return True
        self.reordered = True
        if not index[1:-1].isdecimal() or not 1 <= int(index[1:-1]) <= len(self.values):
            return False
        self.at = int(index[1:-1]) - 1
        return True

    def _number(self, text: str) -> int | None:
        """A width or precision; None if it is invalid."""
        value: Any = int(text or 0) if text != "*" else None
        if text == "*" and self.at < len(self.values):
            value, self.at = self.values[self.at], self.at + 1
        return value if type(value) is int and abs(value) <= MAX_WIDTH else None


def _format(value: Any, verb: _Verb) -> str:
    letter = verb.letter
    if value is None:
        return verb.pad("<nil>") if letter in "vT" else f"%!{letter}(<nil>)"
    if letter == "T":
        return verb.pad(type_of(value)[: verb.precision])
    if isinstance(value, bool):
        text = verb.pad(str(value).lower()) if letter in "tv" else None
    elif isinstance(value, int):
        text = _character(value, verb) if letter in "cqU" else _integer(value, verb)
    elif isinstance(value, float):
        text = _float(value, verb)
    elif isinstance(value, str):
        text = _string(value, verb)
    else:
        text = _composite(value, verb)
    if text is not None:
        return text
    plain = "g" if isinstance(value, float) else "d" if type(value) is int else "s" if isinstance(value, str) else "v"
    return f"%!{letter}({type_of(value)}={_format(value, replace(verb, letter=plain))})"


def _composite(value: Any, verb: _Verb) -> str:
    if verb.letter == "p":
        raise ValueError("%p is not supported")
    if not isinstance(value, Mapping):
        return "[" + " ".join(_format(item, verb) for item in value) + "]"
    as_source = verb.letter == "v" and "#" in verb.flags
    if isinstance(value, GoStruct):
        named = as_source or (verb.letter == "v" and "+" in verb.flags)
        items = [f"{name}:" * named + _format(item, verb) for name, item in value.items()]
        plain = "{" + " ".join(items) + "}"
    else:
        items = [f"{_format(key, verb)}:{_format(value[key], verb)}" for key in sorted(value)]
        plain = "map[" + " ".join(items) + "]"
    return type_of(value) + "{" + ", ".join(items) + "}" if as_source else plain


def _integer(value: int, verb: _Verb) -> str | None:
    letter = verb.letter
    if letter not in "vdboOxX":
        return None
    if verb.precision == 0 and value == 0:
        return verb.pad("", " ")
    sign = verb.sign(value)
    least = verb.precision if verb.precision is not None else verb.width - len(sign) if verb.zeros else 0
    digits = format(abs(value), {"v": "d", "O": "o"}.get(letter, letter)).zfill(least)
    if "#" in verb.flags:
        digits = _PREFIXES.get(letter, "0" if letter in "oO" and digits[0] != "0" else "") + digits
    return verb.pad(sign + ("0o" if letter == "O" else "") + digits, " ")


def _character(value: int, verb: _Verb) -> str:
    valid = 0 <= value <= 0x10FFFF and not 0xD800 <= value <= 0xDFFF
    character = chr(value) if valid else "\ufffd"
    if verb.letter == "U":
        shown = f" '{character}'" if "#" in verb.flags and valid and character.isprintable() else ""
        return verb.pad("U+" + f"{value % 2**64:X}".zfill(max(verb.precision or 0, 4)) + shown, " ")
    return verb.pad(character if verb.letter == "c" else _quote(character, "'", only_ascii="+" in verb.flags))


def _float(value: float, verb: _Verb) -> str | None:
    letter, precision = verb.letter, verb.precision
    if letter in "bxX":
        raise ValueError(f"%{letter} of a floating-point number is not supported")
    if letter not in "veEfFgG":
        return None
    sharp = "#" if "#" in verb.flags and letter != "v" else ""
    if letter in "vgG" and precision is None:
        shortest = Decimal(repr(abs(value))).normalize()
        count = max(len(shortest.as_tuple().digits), 6 if sharp else 1)
        if -4 <= shortest.adjusted() < 6:
            letter, precision = "f", max(count - 1 - shortest.adjusted(), 0)
        else:
            letter, precision = "E" if letter == "G" else "e", count - 1
    digits = format(abs(value), f"{sharp}.{6 if precision is None else precision}{letter.replace('v', 'g')}")
    sign = verb.sign(value)
    return verb.pad(sign + digits.zfill(verb.width - len(sign) if verb.zeros else 0))


def _string(value: str, verb: _Verb) -> str | None:
    letter, flags = verb.letter, verb.flags
    if letter in "xX":
        pairs = [f"{byte:02{letter}}" for byte in value.encode()[: verb.precision]]
        prefix = _PREFIXES[letter] if "#" in flags and pairs else ""
        return verb.pad(prefix + (f" {prefix}" if " " in flags else "").join(pairs))
    value = value[: verb.precision]
    if letter == "q" and "#" in flags and not re.search("[`\x00-\x08\x0a-\x1f\x7f\ufeff]", value):
        return verb.pad(f"`{value}`")
    if letter == "q" or (letter == "v" and "#" in flags):
        return verb.pad(_quote(value, '"', only_ascii=letter == "q" and "+" in flags))
    return verb.pad(value) if letter in "sv" else None


def _quote(text: str, mark: str, *, only_ascii: bool) -> str:
    def one(character: str) -> str:
        code = ord(character)
        if character == mark or character in _ESCAPED:
            return "\\" + _ESCAPED.get(character, mark)
        if character.isprintable() and (code < 0x80 or not only_ascii):
            return character
        return f"\\x{code:02x}" if code < 0x80 else f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"

    return mark + "".join(map(one, text)) + mark
