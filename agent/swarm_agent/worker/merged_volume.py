"""Merges a project's files into one volume, and keeps the record of what it has brought. Blocking.

The record is a file in the volume. So it stays true through a move, an export and the restore of an older backup.
Without a readable record nothing counts as brought, and a merge then only adds files or finds conflicts.
"""

from __future__ import annotations

import errno
import itertools
import secrets
import stat
from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec.structs import replace

from swarm_agent.model.specs import Mount
from swarm_agent.model.volume.merged_folders import FOLDER, FolderState, Listing, Order, files_of, order_of, request_of
from swarm_agent.model.volume.project_folders import MAX_WRITTEN

from . import merging
from .trees import RECORD, Tree, shown

LARGEST_LISTING = 64 << 20  # bytes of JSON
_RECORD_MODE = 0o200
"""The folder's owner can run `chown -R` and `chmod -R`, but a web server cannot hand out the list of files."""


class MergeRecord(msgspec.Struct, frozen=True):
    """`requests` has what each service asked for last. A service that asks for the same again changes nothing, so the
    restart of one that a deployment has left out cannot bring old files back.

    `begun` has the entries that an unfinished merge was about to write, and "" for a removal."""

    revision: str
    files: str = ""
    base: Listing = {}
    requests: dict[str, str] = {}
    conflicts: list[str] = []
    begun: dict[str, str] = {}


class MergedVolume:
    """The methods raise OSError."""

    def __init__(self, root: Path) -> None:
        self._tree = Tree(root)
        found = self._read()
        self._has_record = found is not None
        self._record = found or MergeRecord(revision=f"folder-{root.stat().st_ino}")

    def _read(self) -> MergeRecord | None:
        try:
            return msgspec.json.decode(self._tree.read(RECORD, 2 * LARGEST_LISTING), type=MergeRecord)
        except (msgspec.DecodeError, UnicodeDecodeError):
            return None
        except OSError as error:
            if error.errno in (errno.ENOENT, errno.ELOOP, errno.EINVAL, errno.EISDIR):
                return None
            raise

    def _base(self) -> Listing:
        """What an unfinished merge has done is not the work of a task."""
        base = dict(self._record.base)
        for path, entry in self._record.begun.items():
            if merging.content_of(self._tree.entry(path)) == merging.content_of(entry):
                base[path] = entry
        return {path: entry for path, entry in base.items() if entry}

    def is_due(self, service: str, mount: Mount) -> bool:
        """A volume gets no record before it gets files, because a database may insist on an empty folder."""
        if not self._has_record:
            return bool(files_of(mount))
        return bool(self._record.begun) or self._record.requests.get(service) != request_of(mount)

    def is_taken_over(self, order: Order) -> bool:
        """Whether the volume is still the task's copy that the order was made for."""
        return bool(order.base) and not self._has_record and order.after == self._record.revision

    def state(self, *, with_written: bool = False) -> FolderState:
        record = self._record
        written = itertools.islice(merging.written(self._base(), self._tree), MAX_WRITTEN) if with_written else ()
        files = "" if record.begun else record.files
        return FolderState(files, record.revision, record.conflicts, written=list(written))

    def preview(self, wanted: Mapping[str, str], began_as: Mapping[str, str] | None = None) -> FolderState:
        """The state with what a merge of these files would do. A folder in conflict comes with the task's files."""
        base = self._base_for(wanted, began_as)
        found = merging.merge(base, wanted, self._tree, Order())
        for folder in [path for path in found.conflicts if merging.content_of(self._tree.entry(path)) == FOLDER]:
            found.conflicts += [it for it in merging.written(base, self._tree, folder) if it not in base]
        changed = [path for path in found.writes if merging.content_of(wanted[path]) != FOLDER]
        removed = [file for path in found.removals for file in self._list_files(path)]
        return replace(self.state(), conflicts=found.conflicts, changed=changed, removed=removed)

    def _list_files(self, path: str) -> list[str]:
        """Return the files and links in a folder at any depth, or the path itself if it is no folder."""
        if merging.content_of(self._tree.entry(path)) != FOLDER:
            return [path]
        return [inner for inner, status in self._tree.statuses(path) if not stat.S_ISDIR(status.st_mode)]

    def _base_for(self, wanted: Mapping[str, str], began_as: Mapping[str, str] | None) -> Listing:
        """Content has also had the files that git ignores. They now count as the task's, so that they stay."""
        if self._has_record or began_as is None:
            return self._base()
        return {path: entry for path, entry in began_as.items() if path in wanted}

    def bring(self, service: str, mount: Mount, source: Tree, wanted: Listing, began_as: Listing | None) -> list[str]:
        """Merge the `wanted` files of the source, as a service's mount asks. Returns the conflicts."""
        before, base, order = self._record, self._base_for(wanted, began_as), order_of(mount)
        found = merging.merge(base, wanted, self._tree, order if order.after == before.revision else Order())
        for path in found.writes:
            if merging.content_of(source.entry(path)) != merging.content_of(wanted[path]):
                raise OSError(errno.EIO, "the image does not have the file that it lists", shown(path))
        if found.removals or found.writes:
            changed = (path for path in base.keys() | found.base.keys() if base.get(path) != found.base.get(path))
            self._write(replace(before, base=base, begun={path: found.base.get(path, "") for path in changed}))
        for path in found.removals:
            self._tree.remove(path)
        for path in found.writes:
            self._tree.copy(path, source)
        for path in found.modes:
            self._tree.set_mode(path, merging.mode_of(wanted[path]))
        for path in found.prunes:
            self._tree.prune(path)
        self._tree.sync([*found.removals, *found.writes])
        requests = before.requests | {service: request_of(mount)}
        self._write(MergeRecord(secrets.token_hex(8), files_of(mount), found.base, requests, found.conflicts))
        return found.conflicts

    def _write(self, record: MergeRecord) -> None:
        self._tree.write(RECORD, msgspec.json.encode(record), _RECORD_MODE)
        self._tree.sync([RECORD])
        self._record, self._has_record = record, True
