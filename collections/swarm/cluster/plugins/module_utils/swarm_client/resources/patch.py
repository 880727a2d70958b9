"""Maps module options to paths in a spec. One table yields the new spec, `changed`, check mode and the diff. No I/O.

A given option overwrites its path, and an omitted option leaves it unchanged. Values are normalized for comparison:
unset values take the server's default, unordered lists are sorted, and sizes and durations become numbers.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any


def same(value):
    """Return the value unchanged."""
    return value


def unordered(value):
    """Sort a list of plain values whose order does not matter."""
    return sorted(value or [], key=repr)


@dataclass(frozen=True)
class Option:
    """One option: its name ("update_config.delay" is a suboption), its path in the spec, and its conversions."""

    name: str
    path: str
    to_api: Callable[[Any], Any] = same
    default: Any = None  # the value that the server assumes if the path is unset
    canonical: Callable[[Any], Any] = same  # normalizes a value for comparison
    show: Callable[[Any], Any] = same  # for the diff


@dataclass
class Plan:
    """The spec to send, and the old and new value of each changed option."""

    wanted: dict
    before: dict = field(default_factory=dict)
    after: dict = field(default_factory=dict)

    @property
    def changed(self):
        return bool(self.before or self.after)


def read(spec, path):
    """Return the value at a dotted path, or None if it is missing."""
    for key in path.split("."):
        if not isinstance(spec, dict) or key not in spec:
            return None
        spec = spec[key]
    return spec


def write(spec, path, value, blanks=None):
    """Set the value at a dotted path. `blanks` holds the initial content of missing parent objects, by path."""
    *parents, last = path.split(".")
    way = []
    for key in parents:
        way.append(key)
        if not isinstance(spec.get(key), dict):
            spec[key] = copy.deepcopy((blanks or {}).get(".".join(way), {}))
        spec = spec[key]
    spec[last] = value


def erase(spec, path):
    """Remove the value at a dotted path."""
    *parents, last = path.split(".")
    for key in parents:
        if not isinstance(spec.get(key), dict):
            return
        spec = spec[key]
    spec.pop(last, None)


def differences(options, before, after):
    """(before, after) of the options in which two specs differ, for a diff."""
    lost, gained = {}, {}
    for option in options:
        old, new = (
            option.default if read(spec, option.path) is None else read(spec, option.path) for spec in (before, after)
        )
        if option.canonical(old) != option.canonical(new):
            lost[option.name], gained[option.name] = option.show(old), option.show(new)
    return lost, gained


def describe_leftovers(subject: str, names: list[str]) -> str:
    """Return the warning about options that `exact` would change. It has no values, because they may be secret."""
    return (
        f"{subject} keeps settings that are not declared: {', '.join(sorted(names))}. Set exact: true to reset them "
        f"(swarm_exact for the playbooks), or exact: false to keep them without this warning."
    )


def plan(options, params, current, blanks=None, whole=False):
    """Apply the given options to a copy of the current spec.

    With `whole`, the options describe the entire spec: omitted options are reset to their defaults.
    """
    result = Plan(copy.deepcopy(current))
    for option in options:
        value = read(params, option.name)
        if value is None and not whole:
            continue
        wanted = option.default if value is None else option.to_api(value)
        found = read(current, option.path)
        if found is None:
            found = option.default
        if option.canonical(found) == option.canonical(wanted):
            continue
        if value is None and option.default in (None, {}):
            erase(result.wanted, option.path)
        else:
            # Write defaults explicitly, because a missing field can mean something else. For example, an
            # UpdateConfig without its parallelism means "all at once".
            write(result.wanted, option.path, wanted, blanks)
        result.before[option.name] = option.show(found)
        result.after[option.name] = option.show(wanted)
    return result
