"""Where backups are. A folder on a host's own disk stays there when the volume moves, and is lost with that host."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.backups import MAX_LISTED, BackupState, Snapshot, newest_first


def is_elsewhere(snapshot: Snapshot, hostname: str) -> bool:
    """Whether only another host has the backup."""
    return bool(snapshot.hostname) and snapshot.hostname != hostname


def may_be_missing(state: BackupState, hostname: str) -> bool:
    """Whether the repository has held no backups as this host sees it."""
    return state.last is None or all(is_elsewhere(it, hostname) for it in (state.last, *state.snapshots))


def is_unplaced(state: BackupState) -> bool:
    """Whether the last backup is in a folder of which nobody has said on which disk it is."""
    return state.last is not None and state.last.hostname is None and state.plan.repository.startswith("/")


def merged(known: list[Snapshot], listed: list[Snapshot], hostname: str, place: str | None) -> list[Snapshot]:
    """A host's list, with the backups that only other hosts have. `place` is what its entries get as `hostname`.

    A backup that two hosts have listed depends on neither."""
    shared = {it.id for it in known if it.hostname not in (None, hostname)}
    found = {it.id: it for it in known if is_elsewhere(it, hostname)}
    found |= {it.id: replace(it, hostname="" if it.id in shared else place) for it in listed}
    return newest_first(found.values())[:MAX_LISTED]


def warning(state: BackupState, owner: str) -> str:
    """Why the last backup may be out of reach after the loss of the volume's owner; "" if nothing says so."""
    if is_unplaced(state):
        return "the last backup is in a folder, and is lost with its host unless that folder is shared storage"
    if state.last is None or not state.last.hostname:
        return ""
    if state.last.hostname == owner:
        return f"the last backup is in a folder on the disk of {owner}, and would be lost with that host"
    return f"the last backup stayed in a folder on the disk of {state.last.hostname}; only that host can restore it"
