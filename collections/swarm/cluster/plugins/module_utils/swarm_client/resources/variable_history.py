"""Reads, restores and purges the earlier values of a stack's variables. The functions raise ClientError.

A restore is an ordinary change, so the agent records it too, and it can be undone.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from ..api.answers import Json, parse_answer
from ..api.client import Client, join_path
from ..api.errors import ClientError
from .stack_variables import PATH, Changes, Stored, Variables, plan_changes

_PURGED_AT_ONCE = 50  # variables; their records fit into one entry of the cluster's log


@dataclass(frozen=True)
class Record:
    """One change of one variable. `data`, `files`, `set_by` and `set_at` describe the value before it."""

    change: int = 0
    count: int = 0  # the variables of the whole change
    name: str = ""
    action: str = ""
    user: str = ""
    created_at: str = ""
    data: str = field(default="", repr=False)
    files: list[str] = field(default_factory=list)
    set_by: str = ""
    set_at: str = ""
    purged: bool = False

    @property
    def has_value(self) -> bool:
        """Return whether the cluster keeps an earlier value."""
        return self.action != "added" and not self.purged

    def summarize(self) -> Json:
        """Return the record for programs, without its value."""
        keys = ("change", "name", "action", "user", "created_at", "set_by", "set_at", "has_value")
        return {key: getattr(self, key) for key in keys}


def read_history(client: Client, stack: str, with_values: bool = False) -> list[Record]:
    """Return a stack's records, oldest first."""
    path = join_path(PATH, stack) + ("/history/values" if with_values else "/history")
    return [parse_answer(Record, entry) for entry in client.get(path)]


def select_records(records: Sequence[Record], names: Collection[str], place: str = "the history") -> list[Record]:
    """Return the records of these variables, or all without names. Each name must have a record."""
    if unknown := sorted(set(names) - {it.name for it in records}):
        shown = [name.partition("=")[0] + "=…" * ("=" in name) for name in unknown]
        raise ClientError(f"{place} has no variable {', '.join(shown)}")
    return [it for it in records if not names or it.name in names]


def choose_records(records: Sequence[Record], names: Collection[str], change: int | None) -> list[Record]:
    """Return the records to undo: those of one change, by default the last, or the last value of each name."""
    if not records:
        raise ClientError("no change of this stack's variables is recorded")
    if names and change is None:
        latest = {it.name: it for it in select_records(records, names) if it.action != "added"}
        if new := sorted(set(names) - latest.keys()):
            raise ClientError(f"{', '.join(new)} has no earlier value")
        chosen = list(latest.values())
    else:
        number = records[-1].change if change is None else change
        whole = [it for it in records if it.change == number]
        if not whole:
            raise ClientError(f"the history has no change {number}; its last change is {records[-1].change}")
        chosen = select_records(whole, names, f"change {number}")
        if not names and len(whole) < whole[0].count:
            remedy = f"name the variables to restore; it still has {' '.join(it.name for it in whole)}"
            raise ClientError(f"some values from before change {number} have expired", remedy=remedy)
    if purged := [it.name for it in chosen if it.purged]:
        raise ClientError(f"the earlier value of {', '.join(purged)} was purged", remedy="name only other variables")
    return chosen


def plan_restore(present: Variables, records: Sequence[Record], chosen: Sequence[Record]) -> Changes:
    """Return the changes that undo the `chosen` records. Each value gets its former list of env files back."""
    wanted = {it.name: Stored(it.data, it.files) for it in chosen if it.has_value}
    changes = plan_changes(present, wanted, [it.name for it in chosen if it.action == "added"])
    written = {name: value for name, value in sorted(wanted.items()) if value != present.get(name)}
    latest = {it.name: it for it in records}
    warnings = list(changes.warnings)
    for record in chosen:
        last = latest[record.name]
        if last != record and record.name in (*written, *changes.removed):
            warnings.append(f"this also undoes the later change {last.change} of {last.name} by {last.user}")
    return replace(changes, written=written, emptied=(), contested=(), warnings=warnings)


def find_purgeable(records: Sequence[Record]) -> list[str]:
    """Return the names of the variables that have earlier values."""
    return sorted({it.name for it in records if it.has_value})


def purge_values(client: Client, stack: str, names: Sequence[str]) -> None:
    """Delete the earlier values of these variables."""
    for start in range(0, len(names), _PURGED_AT_ONCE):
        client.post(f"{join_path(PATH, stack)}/history/purge", {"Names": names[start : start + _PURGED_AT_ONCE]})
