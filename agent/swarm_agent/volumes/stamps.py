"""Tells whether a volume's folder is the one that the cluster knew, and as new as it knew it. Blocking.

The owner raises a count every few minutes and with each backup. It writes the count to an extended attribute of the
data's folder, which containers cannot see, and to a note beside the marker. The leader remembers the highest count.
So a folder that lies below a missing mount, or on a disk that went back to a snapshot, has another or a lower stamp.
"""

from __future__ import annotations

import os
from hashlib import sha256
from pathlib import Path

import msgspec

from swarm_agent.model.volume.volume_messages import Marker
from swarm_agent.pki.files import sync_folder, write_private

from .store import VolumeStore, is_other_mount, read_file

ATTRIBUTE = "trusted.swarm.stamp"
NOTE = "stamp.json"


class Stamp(msgspec.Struct, frozen=True):
    id: str
    generation: int
    count: int
    is_mount: bool = False  # the folder is a mount point
    is_on_folder: bool = True  # False on a file system without extended attributes
    is_outdated: bool = False  # the folder is a copy, and a task went on writing to the original


class Stamps(msgspec.Struct, frozen=True):
    """What the note and the folder say about the marker's generation, and whether the folder is a mount point."""

    noted: Stamp | None = None
    on_folder: Stamp | None = None
    is_mount: bool = False

    @property
    def count(self) -> int:
        return max((it.count for it in (self.noted, self.on_folder) if it is not None), default=0)

    @property
    def is_noted(self) -> bool:
        return self.noted is not None and self.noted.is_mount == self.is_mount

    def doubt(self, name: str, expected: int) -> str:
        """Why the folder may not hold the volume's latest data; "" if it does. `expected`: the leader's count."""
        noted, count = self.noted, self.count
        if any(it is not None and it.is_outdated for it in (noted, self.on_folder)):
            return (
                f"volume {name} lacks what its task wrote in the engine's former data root; stop the service, and copy "
                f"volumes/{name}/ from there again with `rsync -aHAX --delete`"
            )
        if noted is not None and noted.is_mount and not self.is_mount:
            return f"the folder of volume {name} was a separate disk, which is not mounted now"
        if noted is not None and noted.is_on_folder:
            if self.on_folder is None:
                return (
                    f"the folder of volume {name} was replaced by a different folder, for example by a change of mounts"
                )
            count, expected = self.on_folder.count, max(expected, noted.count)
        if count < expected:
            return (
                f"the data of volume {name} is older than the cluster last recorded, for "
                "example after a disk snapshot was restored"
            )
        return ""


class UnmarkedCopies:
    """Remembers outdated folders outside the data root, until `mark_outdated` has succeeded. None remembers nothing."""

    def __init__(self, state_folder: Path | None) -> None:
        self._state_folder = state_folder

    def _name_files(self, data: Path) -> list[Path]:
        name = f"swarm-notes-outdated-{sha256(os.fsencode(data)).hexdigest()[:16]}"
        return [self._state_folder / name] if self._state_folder is not None else []

    def has(self, data: Path) -> bool:
        return any(file.exists() for file in self._name_files(data))

    def add(self, data: Path) -> None:
        for file in self._name_files(data):
            if not file.exists():
                write_private(file, os.fsencode(data))

    def remove(self, data: Path) -> None:
        for file in self._name_files(data):
            file.unlink(missing_ok=True)


def read(store: VolumeStore, name: str, marker: Marker) -> Stamps:
    data = store.data(name)
    try:
        on_folder = msgspec.json.decode(os.getxattr(data, ATTRIBUTE), type=Stamp)
    except (OSError, msgspec.DecodeError):
        on_folder = None
    noted, on_folder = (
        it if it is not None and (it.id, it.generation) == (marker.id, marker.generation) else None
        for it in (read_file(store.folder("markers", name) / NOTE, Stamp), on_folder)
    )
    return Stamps(noted, on_folder, is_other_mount(data, data.parent))


def mark_outdated(store: VolumeStore, name: str, marker: Marker) -> None:
    """Put the data in doubt until the folder is copied again. The count stays, so that the original remains valid."""
    before = read(store, name, marker)
    stamp = Stamp(marker.id, marker.generation, before.count, before.is_mount, is_outdated=True)
    try:
        os.setxattr(store.data(name), ATTRIBUTE, msgspec.json.encode(stamp))
        sync_folder(store.data(name))
    except OSError:  # without extended attributes, only `swarm volume adopt` ends the doubt
        write_private(store.folder("markers", name) / NOTE, msgspec.json.encode(stamp))


def advance(store: VolumeStore, name: str, marker: Marker) -> None:
    """Raise the count. The folder gets it first, so that a crash never makes the folder look older."""
    data, before = store.data(name), read(store, name, marker)
    stamp = Stamp(marker.id, marker.generation, before.count + 1, before.is_mount)
    try:
        os.setxattr(data, ATTRIBUTE, msgspec.json.encode(stamp))
        sync_folder(data)
    except OSError:
        if before.on_folder is not None:
            raise
        stamp = msgspec.structs.replace(stamp, is_on_folder=False)
    write_private(store.folder("markers", name) / NOTE, msgspec.json.encode(stamp))
