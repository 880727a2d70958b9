"""This host's copies of the repositories in the cluster: reports them, and admits the hosts that the leader names."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from pathlib import Path
from weakref import WeakValueDictionary

from swarm_agent.model.backup.backup_messages import RepositoryGrant
from swarm_agent.model.backup.backups import RepositoryCopy
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.transfers import Source
from swarm_agent.pki import tls
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.transfers.tunnel import Tunnel

from . import sync_protocol
from .errors import BackupError
from .local_repository import HOME, LocalRepository, survey
from .sync_protocol import GREETING, RemoteRepository, SyncAnswer, SyncOpen, on_disk

GRANT_LAG = 10.0  # seconds by which the job's host may hear from the leader sooner than this one


class HostRepositories:
    """`changed()` is called when `found` changes."""

    def __init__(
        self,
        root: Callable[[], Awaitable[Path]],
        certificate: Callable[[], NodeCertificate],
        port: int,
        changed: Callable[[], None],
    ) -> None:
        self._root, self._certificate, self._port, self._changed = root, certificate, port, changed
        self.found: dict[str, RepositoryCopy] | None = None
        self._grants: frozenset[RepositoryGrant] = frozenset()
        self._granted = asyncio.Event()
        self._guests: dict[asyncio.Timeout, RepositoryGrant] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._looking = asyncio.Lock()

    def admit(self, grants: Iterable[RepositoryGrant]) -> None:
        """Admit these, and break the connections of all others."""
        self._grants = frozenset(grants)
        self._granted.set()
        self._granted.clear()
        for limit, grant in self._guests.items():
            if grant not in self._grants and not limit.expired():
                limit.reschedule(0)

    async def look(self) -> None:
        """Bring `found` up to date."""
        async with self._looking:
            before, self.found = self.found, await on_disk(survey, await self._root() / HOME)
        if self.found != before:
            self._changed()

    @contextlib.asynccontextmanager
    async def held(self, name: str) -> AsyncIterator[LocalRepository]:
        """The folder of a repository, for one user at a time."""
        async with self._locks.setdefault(name, asyncio.Lock()):
            yield LocalRepository(await self._root() / HOME / name)

    @contextlib.asynccontextmanager
    async def visit(self, host: Source, request: SyncOpen) -> AsyncIterator[RemoteRepository]:
        """Another host's copy. That host has reported all changes when the block ends. Raises OSError, BackupError."""
        if not host.address:
            raise BackupError("its address is not known yet")
        context = tls.client_context(self._certificate())
        async with Tunnel.dial(GREETING, (host.address, self._port), context) as tunnel:
            if tunnel.peer != host.node_id:
                raise BackupError(f"another node answers at {host.address}")
            remote = await RemoteRepository.open(tunnel, request)
            yield remote
            await remote.end()

    async def serve(self, writer: asyncio.StreamWriter, proven: Callable[[], object]) -> None:
        """Serve a connection whose greeting has been read. Raises OSError."""
        async with Tunnel.accept(writer, tls.server_context(self._certificate())) as tunnel:
            asked = await tunnel.receive(SyncOpen)
            try:
                async with self._admitted(RepositoryGrant(asked.name, asked.job, tunnel.peer)):
                    proven()
                    async with self.held(asked.name) as repo:
                        await sync_protocol.serve(tunnel, repo)
                await self.look()
            except (ClusterError, OSError) as error:
                await tunnel.send(SyncAnswer(error=reason_of(error)))
            else:
                await tunnel.send(SyncAnswer())

    @contextlib.asynccontextmanager
    async def _admitted(self, grant: RepositoryGrant) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(GRANT_LAG) as limit:
                while grant not in self._grants:
                    await self._granted.wait()
                limit.reschedule(None)
                self._guests[limit] = grant
                try:
                    yield
                finally:
                    del self._guests[limit]
        except TimeoutError:
            if not limit.expired():
                raise
            raise BackupError("the leader has not granted this node access to that repository") from None
