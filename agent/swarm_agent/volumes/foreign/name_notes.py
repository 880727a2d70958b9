"""Notes with each managed volume the names under which Compose would run the services that write to it. Blocking.

What Compose would find is *outdated* if the volume is a copy of an original, or has left this host. The names then
stay reserved without any task. A note lies beside the volume's marker, so it ends when the cluster gives up the volume.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from swarm_agent.model.volume.volume_messages import MarkerState
from swarm_agent.pki.files import write_vital
from swarm_agent.volumes.store import VolumeStore, read_file

from .containers import HostContainer
from .reservations import Names, name_owner


@dataclass(frozen=True, slots=True)
class NameNote:
    volume: str
    names: Names
    is_outdated: bool


def _locate_note(store: VolumeStore, volume: str) -> Path:
    return store.folder("markers", volume) / "compose-names.json"


def read_notes(store: VolumeStore, copies: Container[str]) -> list[NameNote]:
    """Return a note for each volume with a marker. `copies` are the volumes that replace an original."""
    notes = []
    for volume in store.entries("markers"):
        if marker := store.marker(volume):
            names = read_file(_locate_note(store, volume), Names) or {}
            notes.append(NameNote(volume, names, volume in copies or marker.state is not MarkerState.OPEN))
    return notes


def extend_note(note: NameNote, names: Names, containers: Sequence[HostContainer]) -> NameNote:
    """Return the note with the names of the services that write to its volume. Pure.

    A service counts once Compose's own containers are gone. Until then, a move can fail and start them again."""
    writers = [it for it in containers if it.task_id and note.volume in it.written]
    of_compose = {it.service_name for it in containers if it.is_foreign}
    owners = {name_owner(task) for task in writers if task.service_name not in of_compose}
    added = {name: owner for name, owner in names.items() if owner in owners}
    return NameNote(note.volume, note.names | added, note.is_outdated)


def write_note(store: VolumeStore, note: NameNote) -> None:
    write_vital(_locate_note(store, note.volume), msgspec.json.encode(note.names))


def delete_notes(store: VolumeStore) -> None:
    for volume in store.entries("markers"):
        _locate_note(store, volume).unlink(missing_ok=True)
