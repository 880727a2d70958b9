"""What a host keeps on disk about managed volumes. Blocking. Each change is durable when its method returns.

    DATA_ROOT/volumes/NAME/_data             the data, in a plain volume of the engine
    DATA_ROOT/volumes/NAME/swarm-tag.json    ties this very volume to its marker; a prune removes it with the data
    DATA_ROOT/swarm-volumes/
        markers/NAME/marker.json             id, generation and state; it outlives the volume
        markers/NAME/stamp.json              see stamps.py
        moves/ID/data, copy.json, verified   the staging folder of a move
        backups/ID/data                      the same for a restore
        repositories/NAME/                   a restic repository that the cluster keeps (backups/local_repository.py)
        working-copies/ID/data               a cache for the next backup (backups/working_copies.py)
        replaced-folders/NAME@TIME-ID/       what a restore has replaced outside the managed volumes
        scratch/ID/data                      an import or export under way
        set-aside/ID/data, copy.json         data that was taken out of the engine
        trash/                               what is being deleted

Data changes its place only by a rename, so it is whole in exactly one place after a crash.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import re
import secrets
from pathlib import Path
from typing import TypeVar

import msgspec

from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.model.volume.volume_messages import Marker, SetAside, Transfer
from swarm_agent.pki.files import sync_folder, write_vital
from swarm_agent.system.reserve import RESERVE

from .errors import VolumeError

log = logging.getLogger(__name__)

T = TypeVar("T")

HOME = "swarm-volumes"
FOLDER_ID = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}")


class Tag(msgspec.Struct, frozen=True):
    """`inode`: that of the folder which is about to become the data. It tells whether an installation took place."""

    id: str
    generation: int
    inode: int = 0


class VolumeStore:
    """The folders below one data root."""

    def __init__(self, data_root: Path) -> None:
        self._volumes = data_root / "volumes"
        self._is_apart = is_other_mount(self._volumes, data_root)
        self.home = self._volumes / f".{HOME}" if self._is_apart else data_root / HOME

    def create_home(self) -> Path:
        if not self.home.is_dir():
            _make_folder(self.home)
            sync_folder(self.home.parent)
        _make_folder(self.home / "trash")  # now, because a full disk needs it most
        if self._is_apart and not (self.home / "_data").is_symlink():
            # The engine takes each folder there for a volume, but never removes one whose data lies elsewhere.
            (self.home / "_data").symlink_to(os.devnull)
        return self.home

    def folder(self, kind: str, name: str) -> Path:
        """The path of one entry, such as ("moves", id)."""
        if not FOLDER_ID.fullmatch(name):
            raise VolumeError(f"{name!r} is not a valid name of a folder")
        return self.home / kind / name

    def create(self, kind: str, name: str) -> Path:
        folder = self.folder(kind, name)
        if not folder.is_dir():
            self.create_home()
            for level in (folder.parent, folder):
                _make_folder(level)
                sync_folder(level.parent)
        return folder

    def entries(self, kind: str) -> list[str]:
        try:
            return sorted(filter(FOLDER_ID.fullmatch, os.listdir(self.home / kind)))
        except FileNotFoundError:
            return []

    def throw_away(self, folder: Path) -> Path:
        """Move a folder into the trash, so that nobody sees it half deleted. Return its path there."""
        target = self.folder("trash", secrets.token_hex(8))
        if folder.exists():
            self.create_home()
            rename(folder, target)
        return target

    # --- the engine's volumes ----------------------------------------------------------------------------------------

    def data(self, name: str) -> Path:
        if not NAME.fullmatch(name):
            raise VolumeError(f"{name!r} is not a valid name of a volume")
        return self._volumes / name / "_data"

    def tag(self, name: str) -> Tag | None:
        return read_file(self.data(name).with_name("swarm-tag.json"), Tag)

    def write_tag(self, name: str, tag: Tag) -> None:
        write_vital(self.data(name).with_name("swarm-tag.json"), msgspec.json.encode(tag))
        sync_folder(self._volumes)  # the engine does not sync a new volume

    def is_tagged(self, name: str, marker: Marker) -> bool:
        """Whether the engine's volume is the one that the marker was written for."""
        tag = self.tag(name)
        return tag is not None and (tag.id, tag.generation) == (marker.id, marker.generation)

    # --- markers -----------------------------------------------------------------------------------------------------

    def marker(self, name: str) -> Marker | None:
        return read_file(self.folder("markers", name) / "marker.json", Marker)

    def write_marker(self, name: str, marker: Marker) -> None:
        write_vital(self.create("markers", name) / "marker.json", msgspec.json.encode(marker))

    def remove_marker(self, name: str) -> None:
        self.throw_away(self.folder("markers", name))

    # --- copies that were set aside ----------------------------------------------------------------------------------

    def set_aside(self, name: str, marker: Marker | None) -> Path:
        """Take a volume's data out of the engine. `marker`: the one that describes this data."""
        copy = SetAside(id=secrets.token_hex(6), name=name)
        if marker is not None:
            copy = msgspec.structs.replace(copy, volume_id=marker.id, generation=marker.generation)
        folder = self.create("set-aside", copy.id)
        try:
            write_vital(folder / "copy.json", msgspec.json.encode(copy))
            rename(self.data(name), folder / "data")
        except OSError:
            with contextlib.suppress(OSError):
                if not (folder / "data").exists():
                    (folder / "copy.json").unlink(missing_ok=True)
                    folder.rmdir()
            raise
        return folder / "data"

    def add_copy(self, name: str, folder: Path) -> str:
        """Set aside a folder that has the entry `data`, as a copy of this volume. Returns the copy's id."""
        write_vital(folder / "copy.json", msgspec.json.encode(SetAside(id=folder.name, name=name)))
        rename(folder, self.create("set-aside", folder.name))
        return folder.name

    def create_staging(self, order: Transfer) -> Path:
        folder = self.create("moves", order.copy_id)
        if not (folder / "copy.json").exists():
            copy = SetAside(order.copy_id, order.name, order.id, order.generation, move_id=order.move_id)
            write_vital(folder / "copy.json", msgspec.json.encode(copy))
        return folder

    def keep_staging(self, entry: str) -> None:
        """Set aside what a move has left. Its source may have lost the data, so only the leader may delete it."""
        folder = self.folder("moves", entry)
        if (folder / "copy.json").exists() and (folder / "data").is_dir() and not is_empty(folder / "data"):
            _make_folder(self.home / "set-aside")
            rename(folder, self.folder("set-aside", secrets.token_hex(6)))
        else:
            self.throw_away(folder)

    def copies(self) -> list[SetAside]:
        found = []
        for entry in self.entries("set-aside"):
            folder = self.folder("set-aside", entry)
            if (folder / "data").is_dir():
                copy = read_file(folder / "copy.json", SetAside) or SetAside(id=entry, name="")
                found.append(msgspec.structs.replace(copy, id=entry, path=str(folder / "data")))
        return found


def _make_folder(path: Path) -> None:
    RESERVE.retry(path, lambda: path.mkdir(mode=0o700, exist_ok=True))


def rename(source: Path, target: Path) -> None:
    """Rename durably. The target may be an empty folder; the kernel refuses to replace any other."""
    RESERVE.retry(target, lambda: source.rename(target))
    sync_folder(target.parent)
    sync_folder(source.parent)


def is_empty(folder: Path) -> bool:
    with os.scandir(folder) as entries:
        return next(entries, None) is None


def is_other_mount(one: Path, other: Path) -> bool:
    """Whether a rename between two folders fails. Linux checks the mounts before it looks for the file."""
    absent = f".absent-{secrets.token_hex(8)}"
    try:
        os.rename(one / absent, other / absent)
    except OSError as error:
        return error.errno == errno.EXDEV
    return False


def read_file(path: Path, kind: type[T]) -> T | None:
    """A file that is damaged counts as missing, which lets no task start."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except msgspec.DecodeError as error:
        log.warning("cannot read %s: %s", path, error)
        return None
