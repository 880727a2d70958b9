"""A host's copy of a repository in the cluster: a plain restic folder. Blocking.

restic never changes a file, and names each one but `config` by its SHA-256. So a host verifies what it receives
without the password, and the union of two copies is a valid repository. Locks stay on their host.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import logging
import os
import re
import secrets
import shutil
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import msgspec

from swarm_agent.model.backup.backups import STATE, RepositoryCopy
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.pki.files import sync_folder
from swarm_agent.volumes.store import rename

from . import room
from .errors import BackupError

log = logging.getLogger(__name__)

HOME = "repositories"
CONFIG = "config"
KINDS = (CONFIG, "keys", "data", "index", "snapshots")
"""A file refers only to earlier kinds. A copy stays valid if files come in this order, and go in the opposite one."""

_FILE = r"\A(config|(keys|index|snapshots|data/[0-9a-f]{2})/[0-9a-f]{64})\Z"
FileName = Annotated[str, msgspec.Meta(pattern=_FILE)]
FileSize = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]

_BAD_DISK = (errno.EIO, errno.EBADMSG, errno.EUCLEAN)  # a bad sector, or a file system's own checksum


class DamagedFile(BackupError):
    """A file's content does not match its name."""


class RepositoryContent(msgspec.Struct, frozen=True):
    """`identity` is "" if the folder has no repository. `files`: the oldest first."""

    identity: str = ""
    files: dict[FileName, FileSize] = {}

    def lacks(self, other: RepositoryContent) -> list[str]:
        """The other copy's files that are missing here or have another size, in the order in which they may come."""
        own = self.files if self.identity == other.identity else {}
        return in_order(name for name, size in other.files.items() if own.get(name) != size)


def in_order(names: Iterable[str]) -> list[str]:
    return sorted(names, key=lambda name: KINDS.index(name.partition("/")[0]))


@dataclass(frozen=True, slots=True)
class LocalRepository:
    """Its methods raise OSError and BackupError."""

    path: Path

    @property
    def incoming(self) -> Path:
        """Where a file arrives."""
        return self.path / "incoming"

    def identity(self) -> str:
        return _sha256(self.path / CONFIG) if (self.path / CONFIG).exists() else ""

    def content(self) -> RepositoryContent:
        found = []
        for folder, _, names in os.walk(self.path, onerror=_raise_unless_gone):
            for path in (f"{folder}/{name}" for name in names):
                if re.match(_FILE, name := path.removeprefix(f"{self.path}/")):
                    with contextlib.suppress(FileNotFoundError):
                        status = Path(path).stat()
                        found.append((status.st_mtime_ns, name, status.st_size))
        return RepositoryContent(self.identity(), {name: size for _, name, size in sorted(found)})

    def digest_changes(self) -> str:
        """Return a digest that changes whenever a file is added, written or deleted."""
        digest = hashlib.sha256()
        for name in sorted(self.content().files):
            digest.update(f"{name} {(self.path / name).stat().st_ctime_ns}\n".encode())
        return digest.hexdigest()

    def list_snapshot_ids(self) -> set[str]:
        return {path.name for path in self.path.glob("snapshots/*")}

    def damaged(self, names: Iterable[str]) -> list[str]:
        """Those of these files that cannot be read, or whose content does not match their name."""
        return [name for name in names if name != CONFIG and _is_damaged(self.path / name)]

    def prepare(self, identity: str, size: int) -> None:
        """Get ready for `size` bytes of this repository. Another one of the same name is set aside."""
        self.path.parent.mkdir(mode=0o700, exist_ok=True)
        room.require(self.path.parent, size)
        if not (identity and self.identity() == identity) and self.content().files:
            aside = self.path.with_name(f"{self.path.name[:200]}@{secrets.token_hex(4)}")
            log.warning("%s holds another repository; it is set aside as %s", self.path, aside)
            rename(self.path, aside)
        for kind in (*KINDS[1:], "locks"):
            (self.path / kind).mkdir(mode=0o700, parents=True, exist_ok=True)
        for folder in (self.path, *self.path.parents[:2]):
            sync_folder(folder)

    def accept(self, name: str, identity: str) -> None:
        """Make `incoming` this file, durably. Raises DamagedFile."""
        target = self.path / name
        if _sha256(self.incoming) != (identity if name == CONFIG else target.name):
            raise DamagedFile(f"the file {name} is damaged on the host that sent it")
        with self.incoming.open("rb") as file:
            os.fsync(file.fileno())
        if not target.parent.exists():
            target.parent.mkdir(mode=0o700)
            sync_folder(target.parent.parent)
        self.incoming.replace(target)
        sync_folder(target.parent)

    def delete(self, names: Iterable[str]) -> None:
        """Delete files, and the folder with its last one."""
        for name in reversed(in_order(names)):
            with contextlib.suppress(FileNotFoundError):
                (self.path / name).unlink()
                if not name.startswith("data/"):
                    sync_folder((self.path / name).parent)
        if not self.identity() and not self.content().files:
            shutil.rmtree(self.path, ignore_errors=True)


def survey(home: Path) -> dict[str, RepositoryCopy]:
    """The repositories below `home`, by name. One that cannot be read is no copy."""
    found = {}
    for path in sorted(home.iterdir()) if home.is_dir() else ():
        with contextlib.suppress(OSError):
            has_valid_name = path.name == STATE or NAME.fullmatch(path.name)
            if has_valid_name and (content := LocalRepository(path).content()).identity:
                ids = [name.removeprefix("snapshots/") for name in content.files if name.startswith("snapshots/")]
                found[path.name] = RepositoryCopy(
                    identity=content.identity,
                    digest=hashlib.sha256(msgspec.json.encode(content.files, order="sorted")).hexdigest(),
                    size=sum(content.files.values()),
                    path=str(path),
                    snapshots=[id_[: RepositoryCopy.SHORT] for id_ in ids[-RepositoryCopy.MAX_SNAPSHOTS :]],
                )
    return found


def _sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _is_damaged(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # the page cache would hide what the disk has
            return hashlib.file_digest(file, "sha256").hexdigest() != path.name
    except FileNotFoundError:
        return False  # a missing file is copied like a new one
    except OSError as error:
        if error.errno not in _BAD_DISK:
            raise
        return True


def _raise_unless_gone(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error
