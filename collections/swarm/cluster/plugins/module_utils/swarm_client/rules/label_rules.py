"""Judges a label's name against a table of this project's labels (label_table.py). Pure.

a name of the table, in its place       fine
a name of the table, in another place   refused, because nothing would read it there
a near miss                             refused, with the right name
a guard's name in another group         refused, with the right name
an unknown name with a reserved prefix  refused
any other name below `swarm.`           a warning, because tools such as swarm-cronjob use that prefix too
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable
from typing import NamedTuple

from . import levels

PREFIX = "swarm."

ANY_NAME = "NAME"
"""In the table, this part of a name stands for a word of the user."""

IGNORED = "the cluster ignores a label: "
"""Begins each of the agent's warnings about a label's name."""


class Place(enum.Enum):
    """What carries a label. The value names it in a message."""

    SERVICE = "a service"
    TASK = "containers"  # those of a service
    CONTAINER = "a plain container"
    MOUNT = "a volume"  # as a service's mount declares it
    NETWORK = "a network"
    SECRET = "a secret or config"
    IMAGE = "an image"
    NODE = "a node"
    CLUSTER = "the cluster"
    HOST = "the agent's own things on a host"


class Label(NamedTuple):
    """One row of the table. A name has a row for each of its places."""

    name: str
    place: Place
    level: int = levels.OLDEST  # the cluster's feature level from which it may be set
    is_internal: bool = False  # the programs set it


class Verdict(NamedTuple):
    """Why a label would have no effect. `text` is a whole message."""

    text: str
    is_refusal: bool = True


class _Spelling(NamedTuple):
    name: str
    letters: str  # without capitals and punctuation
    used: frozenset[str]

    @classmethod
    def from_name(cls, name: str) -> _Spelling:
        letters = _extract_letters(name)
        return cls(name, letters, frozenset(letters))


_RESERVED = {
    Place.SERVICE: ("backup", "http", "job", "publish", "task", "update"),
    Place.TASK: ("backup", "http", "job", "publish", "update"),  # users copy a task's name and slot to `swarm.task.`
    Place.NODE: ("http",),
    Place.CLUSTER: ("http", "limits", "notify"),
}
"""The groups in which all names are ours. A name's group is its second part."""

_MOVE_TO = {
    Place.SERVICE: "make it a label of the service (--label, or deploy.labels in a stack file)",
    Place.NODE: "make it a label of a node (docker node update --label-add, or swarm_node)",
    Place.CLUSTER: "it is a setting of the cluster (set by `swarm`, or by swarm_cluster)",
}
_GUARD_WORDS = {
    **dict.fromkeys(("basicauth", "auth", "htpasswd"), "swarm.http.basic_auth"),
    "forwardauth": "swarm.http.forward_auth",
    **dict.fromkeys(("allow", "allowlist", "whitelist", "ipallowlist", "ipwhitelist"), "swarm.http.allow"),
}
"""The guard that a part of a name stands for, without its capitals and punctuation."""
_MOST_SHOWN = 100  # characters of a user's label in a message


class LabelTable:
    """Finds labels, and judges the names that users write."""

    def __init__(self, rows: Iterable[Label]) -> None:
        self.rows = tuple(rows)
        self._by_name: dict[str, list[Label]] = {}
        for row in self.rows:
            self._by_name.setdefault(row.name, []).append(row)
        self._patterns = {name: _compile_pattern(name) for name in self._by_name if ANY_NAME in name}
        for_users = [row for row in self.rows if not row.is_internal]
        self._names = {place: [row.name for row in for_users if row.place is place] for place in Place}
        self._long_names = [row.name for row in for_users if row.name.count(".") > 1]
        self._spellings = {row.name: _Spelling.from_name(row.name) for row in for_users}

    def find(self, name: str, place: Place) -> Label | None:
        """Return the row of a label that belongs in this place."""
        return next((row for row in self._find_rows(name) if row.place is place), None)

    def judge(self, name: str, place: Place) -> Verdict | None:
        """Return why the label would have no effect in this place; None if it works, or is another program's."""
        shown = name[:_MOST_SHOWN] if name.isprintable() and " " not in name else repr(name[:_MOST_SHOWN])
        if rows := self._find_rows(name):
            if any(row.place is place for row in rows):
                return None
            return Verdict(f"label {shown} has no effect on {place.value}; {_choose_remedy(rows)}")
        if meant := self._find_near_miss(name, place):
            return Verdict(f"label {shown} is not known; {self._suggest_label(meant, place)}")
        if guard := _find_meant_guard(name, place):
            return Verdict(f"label {shown} is not known; {self._suggest_label(guard, place)}")
        if not name.lower().startswith(PREFIX):
            return None
        if group := _find_reserved_group(name, place):
            return Verdict(f"label {shown} is not known; {self._suggest_choices(name, group, place)}")
        alike = self._find_same_ending(name, place)
        advice = self._suggest_label(alike, place) if alike else "that is fine if another tool reads it"
        return Verdict(f"label {shown} is not known and has no effect; {advice}", is_refusal=False)

    def _find_rows(self, name: str) -> list[Label]:
        if not name.startswith(PREFIX):
            return []
        matching = (known for known, pattern in self._patterns.items() if pattern.fullmatch(name))
        return self._by_name.get(name) or self._by_name.get(next(matching, ""), [])

    def _list_names(self, place: Place) -> list[str]:
        return self._names[_resolve_place(place)]

    def _find_near_miss(self, name: str, place: Place) -> str:
        """Return the label that differs from the name only in case, punctuation and up to two typos; or ""."""
        letters = _extract_letters(name)
        if not any(_is_within_distance(1, letters[:length], "swarm") for length in (4, 5, 6)):
            return ""
        # A spec may have thousands of labels. One typo changes at most two of the letters that a name uses.
        used = frozenset(letters)
        plausible = [it for it in self._list_candidates(name, place) if len(used ^ it.used) <= 4]
        plausible = [it for it in plausible if _can_be_typo(letters, it.name)]
        for slips in (0, 1, 2):
            for known in plausible:
                is_eligible = slips < 2 or _is_in_same_group(name, known.name)
                if is_eligible and _is_within_distance(slips, letters, known.letters):
                    return known.name
        return ""

    def _list_candidates(self, name: str, place: Place) -> list[_Spelling]:
        """Return the labels of which the name may be a misspelling.

        A label of two parts counts only in its own place: it is too short to distinguish a typo from another tool's
        label."""
        parts = name.split(".")
        own = [known for known in self._list_names(place) if len(parts) > 1 or known.count(".") > 1]
        names = dict.fromkeys([*own, *self._long_names] if name.lower().startswith(PREFIX) else own)
        return [
            _Spelling.from_name(_fill_name(known, parts)) if _has_words_of(known, parts) else self._spellings[known]
            for known in names
        ]

    def _find_same_ending(self, name: str, place: Place) -> str:
        ending = "." + name.lower().rpartition(".")[2]
        return next((known for known in self._list_names(place) if known.endswith(ending)), "")

    def _suggest_choices(self, name: str, group: str, place: Place) -> str:
        import difflib  # slow to load, and only errors need it

        start = f"{PREFIX}{group}."
        options = [known.removeprefix(start) for known in self._list_names(place) if known.startswith(start)]
        written = name.lower().split(".", 2)[2][:_MOST_SHOWN]
        if close := difflib.get_close_matches(written, options, 1, 0.7):
            return self._suggest_label(start + close[0], place)
        return f"use one of {', '.join(start + option for option in options if ANY_NAME not in option)}"

    def _suggest_label(self, meant: str, place: Place) -> str:
        rows = self._find_rows(meant)
        is_here = not rows or any(row.place in (place, _resolve_place(place)) for row in rows)
        where = "" if is_here else f", which belongs on {rows[0].place.value}"
        shown = "".join(filter(str.isprintable, meant[:_MOST_SHOWN]))
        return f"did you mean {shown}{where}?"


def _resolve_place(place: Place) -> Place:
    """Return the place that the user means. Users who label a service's containers mean the service."""
    return Place.SERVICE if place is Place.TASK else place


def _choose_remedy(rows: list[Label]) -> str:
    places = [row.place for row in rows if not row.is_internal]
    return next((text for place, text in _MOVE_TO.items() if place in places), "it is an internal label, so remove it")


def _compile_pattern(name: str) -> re.Pattern[str]:
    """Compile a name of the table into a pattern. A NAME at the end is a header's name, which may have dots."""
    pattern = re.escape(name).replace(ANY_NAME + r"\.", r"[^.]+\.").replace(ANY_NAME, ".+")
    return re.compile(pattern, re.DOTALL)


def _has_words_of(known: str, parts: list[str]) -> bool:
    return ANY_NAME in known and known.count(".") + 1 == len(parts)


def _fill_name(known: str, parts: list[str]) -> str:
    """Return a name of the table with the user's own word in place of each NAME."""
    return ".".join(own if part == ANY_NAME else part for part, own in zip(known.split("."), parts, strict=True))


def _find_reserved_group(name: str, place: Place) -> str:
    """Return the reserved group of a name below `swarm.`, with or without an s at its end; "" for any other."""
    parts = name.lower().split(".", 2)
    written = parts[1].removesuffix("s") if len(parts) == 3 else ""
    return next((group for group in _RESERVED.get(place, ()) if group.removesuffix("s") == written), "")


def _find_meant_guard(name: str, place: Place) -> str:
    """Return the guard that an unknown name looks like, or "". If it got only a warning, a site would stay open."""
    first, *others = map(_extract_letters, name.split("."))
    is_ours = first == "http" or (len(first) < 7 and _is_within_distance(1, first, "swarm"))
    has_other_refusal = name.lower().startswith(PREFIX) and _find_reserved_group(name, place)
    if not is_ours or has_other_refusal or _resolve_place(place) is not Place.SERVICE:
        return ""
    return next((_GUARD_WORDS[part] for part in others if part in _GUARD_WORDS), "")


def _is_in_same_group(name: str, known: str) -> bool:
    """Return whether the groups differ by at most one typo. Two typos make another word, as in swarm.tcp.port."""
    parts, known_parts = name.lower().split("."), known.split(".")
    return len(parts) > 2 and len(known_parts) > 2 and _is_within_distance(1, parts[1], known_parts[1])


def _can_be_typo(letters: str, known: str) -> bool:
    """Return whether the letters can be a misspelling of a known label.

    A typo in a very short word makes another word: swarm.task.id is not swarm.task.pid."""
    last = known.rpartition(".")[2].lower()
    return len(last) > 3 or letters.endswith(last)


def _extract_letters(name: str) -> str:
    return re.sub(r"[\W_]+", "", name.lower())


def _is_within_distance(slips: int, one: str, other: str) -> bool:
    """Return whether the texts differ by at most so many wrong, missing, added or swapped letters."""
    if one == other or slips == 0 or abs(len(one) - len(other)) > slips:
        return one == other
    differing = (at for at, pair in enumerate(zip(one, other, strict=False)) if pair[0] != pair[1])
    same = next(differing, min(len(one), len(other)))
    one, other = one[same:], other[same:]
    rests = [(one[1:], other[1:]), (one[1:], other), (one, other[1:])]
    if one[:2] == other[:2][::-1]:
        rests.append((one[2:], other[2:]))
    return any(_is_within_distance(slips - 1, *rest) for rest in rests)
