"""Decides which of a service's secrets and configs only their owner may read. No I/O.

Any process of a deployed service may read one of its open files today, so closing that file needs consent.
"""

from __future__ import annotations

import posixpath
import stat
from collections.abc import Iterator
from urllib.parse import quote, unquote

from ...api.answers import Json
from ...api.parts import container_of, labels_of
from ...api.schema import ServiceSpec
from ...rules.file_owners import OWNERS, PRIVATE
from ...rules.findings import Finding, Kind, Severity
from ...rules.folders import clean_path
from ...rules.words import join_names
from ..changes import Plan
from ..checks.ancestry import COMPLETE
from ..state import FileOwner, State

_FOLDERS = {"secrets": "/run/secrets", "configs": "/"}
NARROWED = Kind(
    "private",
    Severity.CONSENT,
    "the service",
    "A file that every user in a deployed service can read would become private, as it is on this machine.",
)


def apply_file_owners(short: str, given: Json, state: State, plan: Plan) -> Json:
    """Return the service's options with the owner and mode of each private file, and add findings to the plan."""
    choice = _read_choice(given["labels"])
    present = state.find_last_spec(short) or {}
    moved = state.moved_files.get(short, _parse_owners(labels_of(present).get(OWNERS, "")))
    deployed = dict(_list_files(present))
    found, kept, closed = dict(given), {}, []
    for option, folder in _FOLDERS.items():
        found[option] = []
        for entry in given[option]:
            target, private = clean_path(posixpath.join(folder, entry["target"])), entry.get("private")
            if entry.get("keeps_owner") and target in deployed and not _is_open(deployed[target]):
                private = {**deployed[target], "is_deliberate": True}
            entry = {key: value for key, value in entry.items() if key not in ("private", "keeps_owner")}
            if choice is False:
                pass
            elif target in moved and _has_defaults(entry):
                uid, gid, mode = kept[target] = moved[target]
                entry |= {"uid": str(uid), "gid": str(gid), "mode": f"{mode:04o}"}
            elif private and (private["is_deliberate"] or choice):
                entry |= {key: private[key] for key in ("uid", "gid", "mode")}
                closed.append(target)
            found[option].append(entry)
    if kept:
        found["labels"] = {**given["labels"], OWNERS: _format_owners(kept)}
    were_open = join_names([it for it in closed if it in deployed and _is_open(deployed[it])])
    remedy = f"To let every user in the service read all its files, label it `{PRIVATE}: false`."
    if choice is None and were_open and _may_have_other_readers(given, state):
        fact = f"every user in {short} can read {were_open}, unlike on this machine. Only one account would keep access"
        plan.findings.append(Finding(NARROWED, short, fact, remedy))
    return found


def _may_have_other_readers(given: Json, state: State) -> bool:
    """Return whether the stack has worked, and the service may have processes of several accounts."""
    has_worked = not state.history or any(entry.result in COMPLETE for entry in state.history)
    return has_worked and str(given.get("user", "")).partition(":")[0] in ("", "0", "root")


def _read_choice(labels: dict[str, str]) -> bool | None:
    return labels[PRIVATE].strip().lower() in ("true", "1", "yes") if PRIVATE in labels else None


def _has_defaults(entry: Json) -> bool:
    """Return whether the file states no owner or mode of its own."""
    return (entry["uid"], entry["gid"]) == ("0", "0") and entry["mode"] in ("0444", "0555")


def _list_files(spec: ServiceSpec) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the target of each secret and config, with its owner and mode."""
    container = container_of(spec)
    for option, folder in _FOLDERS.items():
        for reference in (container.get("Secrets") if option == "secrets" else container.get("Configs")) or ():
            if file := reference.get("File"):
                owner = {"uid": file["UID"], "gid": file["GID"], "mode": f"{file['Mode']:04o}"}
                yield clean_path(posixpath.join(folder, file["Name"])), owner


def _is_open(owner: dict[str, str]) -> bool:
    return bool(int(owner["mode"], 8) & stat.S_IROTH)


def _format_owners(owners: dict[str, FileOwner]) -> str:
    return ",".join(f"{uid}:{gid}:{mode:04o}:{quote(target)}" for target, (uid, gid, mode) in sorted(owners.items()))


def _parse_owners(label: str) -> dict[str, FileOwner]:
    entries = (entry.split(":") for entry in label.split(",") if entry.count(":") == 3)
    return {unquote(target): (int(uid), int(gid), int(mode, 8)) for uid, gid, mode, target in entries}
