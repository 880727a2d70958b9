"""A job's work on a repository in the cluster. restic only ever sees the folder on the job's own host.

Before restic runs, `gather` adds to that folder all that the other copies have. Afterwards, `spread` makes one other
copy equal to it. A file is deleted elsewhere only if this job has had it here. So a folder that is empty, old or
incomplete is mended, and never passes its loss on.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager

from swarm_agent.model.backup_messages import Mirroring, Part
from swarm_agent.model.backups import JobAction
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.transfers import Source

from .errors import BackupError
from .shelf import DamagedFile, Shelf
from .shelf_protocol import RemoteShelf, ShelfOpen, on_disk
from .shelves import Shelves


class Mirror:
    """Its methods raise BackupError and OSError."""

    def __init__(self, shelves: Shelves, shelf: Shelf, part: Part, step: Callable[[str], None]) -> None:
        self.shelf = shelf
        self._shelves, self._part, self._step = shelves, part, step
        self._hosts = part.mirroring or Mirroring()
        self._merged: dict[Source, set[str]] = {}  # the files of each copy that `gather` has taken in full
        self._errors: dict[Source, str] = {}

    @property
    def errors(self) -> str:
        return "; ".join(f"{host.hostname}: {text}" for host, text in self._errors.items())

    async def gather(self) -> None:
        """Afterwards the folder has the repository, or none if no host has it."""
        hosts, own = self._hosts, await on_disk(self.shelf.identity)
        identity = hosts.identity or own
        for host in hosts.holders:
            identity = await self._merge(host, identity)
        content = await on_disk(self.shelf.content)
        if self._errors and not (f"snapshots/{hosts.needed}" in content.files if hosts.needed else own):
            raise self._unfetched()
        if content.identity and (content.identity == identity or self._part.job.may_create):
            return
        identity = "" if self._part.job.may_create else identity
        for host in hosts.keepers:  # the leader may not have heard of their copies yet
            identity = await self._merge(host, identity)
        if self._errors and not self._merged and self._part.job.action is JobAction.LIST:
            raise self._unfetched()  # an empty list would say that there are no backups
        if not identity or await on_disk(self.shelf.identity) != identity:
            await on_disk(self.shelf.prepare, "", 0)
        elif not self._merged:
            raise self._unfetched()

    def _unfetched(self) -> BackupError:
        return BackupError(f"cannot fetch the backups of {self._part.name} from {self.errors}")

    async def _merge(self, host: Source, identity: str) -> str:
        """Take the host's files if it has this repository, or any without `identity`. Returns the identity."""
        with self._noting(host):
            async with self._visit(host) as remote:
                identity = identity or remote.content.identity
                if identity and remote.content.identity == identity:
                    await self._fetch(host, remote)
                    self._merged[host] = set(remote.content.files)
        return identity

    async def _fetch(self, host: Source, remote: RemoteShelf) -> None:
        own, theirs = await on_disk(self.shelf.content), remote.content
        if names := own.lacks(theirs):
            self._step(f"fetching the backups of {self._part.name} from {host.hostname}")
            await on_disk(self.shelf.prepare, theirs.identity, sum(theirs.files[name] for name in names))
        for name in names:
            try:
                await remote.get(name, self.shelf)
            except DamagedFile:
                if own.identity != theirs.identity or name not in own.files:  # otherwise `spread` mends it
                    raise

    async def spread(self, *, pruned: bool) -> str:
        """Make the second copy, and then delete all further ones. Returns its node; "" if no host took it.

        `pruned`: restic has removed old backups without an error. Otherwise a file that has gone was lost."""
        own = await on_disk(self.shelf.content)
        if not own.identity:
            raise BackupError(f"{self.shelf.path} holds no repository any more")
        if not pruned:
            self._merged = {host: names & own.files.keys() for host, names in self._merged.items()}
        for host in self._hosts.keepers:
            self._step(f"copying the backups of {self._part.name} to {host.hostname}")
            with self._noting(host):
                async with self._visit(host) as remote:
                    await remote.fill(self.shelf, own)
                    await remote.delete(self._merged.get(host, set()) - own.files.keys())
                await self._drop_all_but(host, set(own.files))
                return host.node_id
        return ""

    async def _drop_all_but(self, keeper: Source, kept: set[str]) -> None:
        for host in self._merged.keys() - {keeper}:
            with self._noting(host):
                async with self._visit(host) as remote:
                    if remote.content.files.keys() <= self._merged[host] | kept:
                        await remote.delete(remote.content.files)

    def _visit(self, host: Source) -> AbstractAsyncContextManager[RemoteShelf]:
        return self._shelves.visit(host, ShelfOpen(self._part.name, self._part.job.id))

    @contextlib.contextmanager
    def _noting(self, host: Source) -> Iterator[None]:
        try:
            yield
        except (ClusterError, OSError) as error:
            self._errors[host] = reason_of(error)
