"""A job's work on a repository in the cluster. restic only ever sees the folder on the job's own host.

Before restic runs, `gather` adds to that folder all that the other copies have. Afterwards, `spread` makes one other
copy equal to it. A file is deleted elsewhere only if this job has had it here. So a folder that is empty, old or
incomplete is mended, and never passes its loss on.

A damaged file of the right size shows only when it is read. It is never deleted, only replaced by a verified one.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractAsyncContextManager

from swarm_agent.model.backup.backup_messages import Mirroring, Part
from swarm_agent.model.backup.backups import JobAction
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.transfers import Source
from swarm_client.rules.words import format_count

from .errors import BackupError
from .host_repositories import HostRepositories
from .local_repository import DamagedFile, LocalRepository, RepositoryContent, in_order
from .sync_protocol import RemoteRepository, SyncOpen, damaged_on, on_disk

log = logging.getLogger(__name__)


class Mirror:
    """Its methods raise BackupError and OSError."""

    def __init__(
        self, repositories: HostRepositories, repo: LocalRepository, part: Part, step: Callable[[str], None]
    ) -> None:
        self.repo = repo
        self._repositories, self._part, self._step = repositories, part, step
        self._hosts = part.mirroring or Mirroring()
        self._merged: dict[Source, set[str]] = {}  # the files of each copy that `gather` has taken in full
        self._errors: dict[Source, str] = {}
        self._stopped_by_damage: set[Source] = set()

    @property
    def errors(self) -> str:
        return "; ".join(f"{host.hostname}: {text}" for host, text in self._errors.items())

    async def gather(self) -> None:
        """Afterwards the folder has the repository, or none if no host has it."""
        hosts, own = self._hosts, await on_disk(self.repo.identity)
        identity = hosts.identity or own
        for host in hosts.holders:
            identity = await self._merge(host, identity)
        content = await self._merge_past_damage(identity)
        # restic would fail at a damaged key or index, and leave a damaged snapshot out of its list.
        small = {name: size for name, size in content.files.items() if not name.startswith("data/")}
        await self._replace(await damaged_on(self.repo, small))
        if self._errors and not (f"snapshots/{hosts.needed}" in content.files if hosts.needed else own):
            raise self._unfetched()
        if content.identity and (content.identity == identity or self._part.job.may_create):
            return
        identity = "" if self._part.job.may_create else identity
        for host in hosts.keepers:  # the leader may not have heard of their copies yet
            identity = await self._merge(host, identity)
        if self._errors and not self._merged and self._part.job.action is JobAction.LIST:
            raise self._unfetched()  # an empty list would say that there are no backups
        if not identity or await on_disk(self.repo.identity) != identity:
            await on_disk(self.repo.prepare, "", 0)
        elif not self._merged:
            raise self._unfetched()

    async def _merge_past_damage(self, identity: str) -> RepositoryContent:
        """A fetch stops at a damaged file. It goes on when another host has given that file."""
        before, content = None, await on_disk(self.repo.content)
        while self._stopped_by_damage and content.files != before:
            for host in [it for it in self._hosts.holders if it in self._stopped_by_damage]:
                self._stopped_by_damage.remove(host)
                del self._errors[host]
                await self._merge(host, identity)
            before, content = content.files, await on_disk(self.repo.content)
        return content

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

    async def _fetch(self, host: Source, remote: RemoteRepository) -> None:
        own, theirs = await on_disk(self.repo.content), remote.content
        if names := own.lacks(theirs):
            self._step(f"fetching the backups of {self._part.name} from {host.hostname}")
            await on_disk(self.repo.prepare, theirs.identity, sum(theirs.files[name] for name in names))
        for name in names:
            try:
                await remote.get(name, self.repo)
            except DamagedFile:
                if own.identity != theirs.identity or name not in own.files:  # otherwise `spread` mends it
                    self._stopped_by_damage.add(host)
                    raise

    async def mend_own(self) -> bool:
        """Read this host's copy, and replace its damaged files from the others. Returns whether it replaced any."""
        damaged = await self._own_damage()
        return await self._replace(damaged) != damaged

    async def mend(self) -> list[str]:
        """After `gather`: read all copies, and replace each damaged file. Returns a sentence for each mended copy.

        Raises BackupError if damage remains. A host that does not answer is only among the `errors`."""
        damaged = await self._own_damage()
        left = await self._replace(damaged)
        news = [f"replaced {_counted(damaged - left)} on the host that read the backups"] if damaged - left else []
        own = await on_disk(self.repo.content)
        good = own.files.keys() - left
        for host in self._hosts.holders:
            self._step(f"reading the backups of {self._part.name} on {host.hostname}")
            theirs, replaced = set[str](), set[str]()
            with self._noting(host):
                async with self._visit(host) as remote:
                    theirs = await remote.damaged() if remote.content.identity == own.identity else set()
                    for name in in_order(theirs & good):
                        await remote.put(name, self.repo, own)
                        log.warning("replaced the damaged file %s of %s on %s", name, self._part.name, host.hostname)
                        replaced.add(name)
            left |= theirs - replaced
            news += [f"replaced {_counted(replaced)} on {host.hostname}"] if replaced else []
        if left:
            reason = self.errors or "no host has a good copy"
            raise BackupError(f"cannot replace {_counted(left)} of the repository, such as {min(left)}: {reason}")
        return news

    async def _own_damage(self) -> set[str]:
        self._step(f"reading the backups of {self._part.name}")
        return await damaged_on(self.repo, (await on_disk(self.repo.content)).files)

    async def _replace(self, damaged: set[str]) -> set[str]:
        """Fetch these files from the other copies. Returns those that are still damaged here."""
        left = set(damaged)
        for host in dict.fromkeys([*self._hosts.holders, *self._merged]):
            if not left:
                break
            merged = self._merged.pop(host, None)  # a copy that may have the only good file must stay
            with self._noting(host):
                async with self._visit(host) as remote:
                    for name in in_order(left & remote.content.files.keys()):
                        with contextlib.suppress(DamagedFile):
                            await remote.get(name, self.repo)
                            log.warning("replaced the damaged file %s from %s", self.repo.path / name, host.hostname)
                            left.remove(name)
                if merged is not None:
                    self._merged[host] = merged
        return left

    async def spread(self, *, pruned: bool) -> str:
        """Make the second copy, and then delete all further ones. Returns its node; "" if no host took it.

        `pruned`: restic has removed old backups without an error. Otherwise a file that has gone was lost."""
        own = await on_disk(self.repo.content)
        if not own.identity:
            raise BackupError(f"{self.repo.path} holds no repository any more")
        if not pruned:
            self._merged = {host: names & own.files.keys() for host, names in self._merged.items()}
        is_read = False
        for host in self._hosts.keepers:
            if self._merged.keys() - {host} and not is_read:  # the copy that will go may have the only good file
                await self.mend_own()
                is_read = True
            self._step(f"copying the backups of {self._part.name} to {host.hostname}")
            with self._noting(host):
                async with self._visit(host) as remote:
                    await remote.fill(self.repo, own)
                    await remote.delete(self._merged.get(host, set()) - own.files.keys())
                await self._drop_all_but(host, set(own.files))
                return host.node_id
        return ""

    async def _drop_all_but(self, peer: Source, kept: set[str]) -> None:
        for host in self._merged.keys() - {peer}:
            with self._noting(host):
                async with self._visit(host) as remote:
                    if remote.content.files.keys() <= self._merged[host] | kept:
                        await remote.delete(remote.content.files)

    def _visit(self, host: Source) -> AbstractAsyncContextManager[RemoteRepository]:
        return self._repositories.visit(host, SyncOpen(self._part.name, self._part.job.id))

    @contextlib.contextmanager
    def _noting(self, host: Source) -> Iterator[None]:
        try:
            yield
        except (ClusterError, OSError) as error:
            self._errors[host] = reason_of(error)


def _counted(names: Collection[str]) -> str:
    return format_count(len(names), "damaged file")
