"""Decides which of a service's secrets and configs only their owner may read. No I/O.

A file that a deployed service already has stays readable for all, because any of its processes may read it today.
"""

from __future__ import annotations

import posixpath
import stat
from collections.abc import Iterator
from urllib.parse import quote, unquote

from ...api.answers import Json
from ...api.parts import container_of, labels_of
from ...api.schema import ServiceSpec
from ...rules import levels
from ...rules.file_owners import OWNERS, PRIVATE
from ...rules.folders import clean_path
from ...rules.words import join_names
from ..changes import Plan
from ..checks.ancestry import COMPLETE
from ..state import FileOwner, State

_FOLDERS = {"secrets": "/run/secrets", "configs": "/"}


def apply_file_owners(short: str, given: Json, state: State, plan: Plan) -> Json:
    """Return the service's options with the owner and mode of each private file, and add notes to the plan."""
    choice = _read_choice(given["labels"])
    present = state.find_last_spec(short) or {}
    moved = state.moved_files.get(short, _parse_owners(labels_of(present).get(OWNERS, "")))
    has_worked = not state.history or any(entry.result in COMPLETE for entry in state.history)
    settled = set(_list_open_files(present)) if has_worked and choice is None else set()
    found, kept, left_open = dict(given), {}, []
    for option, folder in _FOLDERS.items():
        found[option] = []
        for entry in given[option]:
            target, private = clean_path(posixpath.join(folder, entry["target"])), entry.get("private")
            entry = {key: value for key, value in entry.items() if key != "private"}
            is_moved = target in moved and _has_defaults(entry)
            if choice is False or not (is_moved or (private and (private["is_deliberate"] or choice))):
                pass
            elif state.level < levels.PRIVATE_FILES or (target in settled and not is_moved):
                left_open.append(target)
            elif is_moved:
                uid, gid, mode = kept[target] = moved[target]
                entry |= {"uid": str(uid), "gid": str(gid), "mode": f"{mode:04o}"}
            else:
                entry |= {key: private[key] for key in ("uid", "gid", "mode")}
            found[option].append(entry)
    if kept:
        found["labels"] = {**given["labels"], OWNERS: _format_owners(kept)}
    if left_open:
        remedy = "upgrade all hosts, and label" if state.level < levels.PRIVATE_FILES else "label"
        plan.notes.append(
            f"Every user in {short} can read {join_names(left_open)}, unlike on this machine. To change that, "
            f"{remedy} the service {PRIVATE}=true; false hides this note."
        )
    return found


def _read_choice(labels: dict[str, str]) -> bool | None:
    return labels[PRIVATE].strip().lower() in ("true", "1", "yes") if PRIVATE in labels else None


def _has_defaults(entry: Json) -> bool:
    """Return whether the file states no owner or mode of its own."""
    return (entry["uid"], entry["gid"]) == ("0", "0") and entry["mode"] in ("0444", "0555")


def _list_open_files(spec: ServiceSpec) -> Iterator[str]:
    container = container_of(spec)
    for option, folder in _FOLDERS.items():
        for reference in (container.get("Secrets") if option == "secrets" else container.get("Configs")) or ():
            if (file := reference.get("File")) and file["Mode"] & stat.S_IROTH:
                yield clean_path(posixpath.join(folder, file["Name"]))


def _format_owners(owners: dict[str, FileOwner]) -> str:
    return ",".join(f"{uid}:{gid}:{mode:04o}:{quote(target)}" for target, (uid, gid, mode) in sorted(owners.items()))


def _parse_owners(label: str) -> dict[str, FileOwner]:
    entries = (entry.split(":") for entry in label.split(",") if entry.count(":") == 3)
    return {unquote(target): (int(uid), int(gid), int(mode, 8)) for uid, gid, mode, target in entries}
