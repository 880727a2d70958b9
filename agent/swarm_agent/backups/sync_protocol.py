"""How the host of a job reads and writes another host's copy of a repository, through a tunnel.

    SyncOpen              → SyncAnswer, the RepositoryContent as JSON
    SyncGet               → SyncAnswer, the file
    SyncCheck             → SyncAnswer with the damaged files
    SyncPrepare           → SyncAnswer
    SyncPut               → SyncAnswer; then the file → SyncAnswer
    SyncDelete, SyncEnd  → SyncAnswer

The types admit only the names of restic's files. An answer with an error ends the connection.
"""

from __future__ import annotations

import asyncio
import io
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

import msgspec

from swarm_agent.transfers.threads import run_blocking
from swarm_agent.transfers.tunnel import Tunnel

from . import room
from .errors import BackupError
from .local_repository import FileName, FileSize, LocalRepository, RepositoryContent, in_order

T = TypeVar("T")

GREETING = b"swarm-backup-tls1"
PATIENCE = 120.0  # seconds for the other host's disk
MAX_CONTENT = 32 << 20  # bytes of a list of files: about 380,000 of them, or 6 TB
BATCH = 2000  # names that fit into one message
CHECK_BYTES = 256 << 20  # what a slow disk reads well within PATIENCE


class SyncOpen(msgspec.Struct, frozen=True):
    name: str
    job: str


class SyncGet(msgspec.Struct, frozen=True, tag="get"):
    file: FileName


class SyncCheck(msgspec.Struct, frozen=True, tag="check"):
    files: list[FileName]


class SyncPrepare(msgspec.Struct, frozen=True, tag="prepare"):
    identity: str
    size: FileSize


class SyncPut(msgspec.Struct, frozen=True, tag="put"):
    file: FileName
    size: FileSize
    identity: str


class SyncDelete(msgspec.Struct, frozen=True, tag="delete"):
    files: list[FileName]


class SyncEnd(msgspec.Struct, frozen=True, tag="end"):
    pass


class SyncAnswer(msgspec.Struct, frozen=True):
    size: FileSize = 0
    error: str = ""
    damaged: list[FileName] = []


_REQUEST: Any = SyncGet | SyncCheck | SyncPrepare | SyncPut | SyncDelete | SyncEnd


async def on_disk(work: Callable[..., T], *arguments: object) -> T:
    """Run a method of a repository. A cancelled call waits for it, so that the next job has the folder to itself."""
    thread = run_blocking(partial(work, *arguments))
    try:
        return await asyncio.shield(thread)
    except asyncio.CancelledError:
        await asyncio.gather(thread, return_exceptions=True)
        raise


async def damaged_on(repo: LocalRepository, files: Mapping[str, int]) -> set[str]:
    """Read these files of this host's copy. A cancellation waits only for a part of them."""
    found: set[str] = set()
    for names in _portions(files):
        found.update(await on_disk(repo.damaged, names))
    return found


def _portions(files: Mapping[str, int]) -> Iterator[list[str]]:
    names, total = list[str](), 0
    for name, size in files.items():
        names.append(name)
        total += size
        if total >= CHECK_BYTES or len(names) == BATCH:
            yield names
            names, total = [], 0
    if names:
        yield names


@dataclass(frozen=True, slots=True)
class RemoteRepository:
    """The client. `content` is from the time of `open`. Its methods raise OSError and BackupError."""

    tunnel: Tunnel
    content: RepositoryContent

    @classmethod
    async def open(cls, tunnel: Tunnel, request: SyncOpen) -> RemoteRepository:
        size, text = await _ask(tunnel, request), bytearray()
        if size > MAX_CONTENT:
            raise BackupError("the repository has too many files for the cluster; use S3 or SFTP")
        await tunnel.receive_bytes(size, text.extend)
        try:
            return cls(tunnel, msgspec.json.decode(text, type=RepositoryContent))
        except (ValueError, RecursionError) as error:
            raise BackupError(f"its list of files is malformed: {error}") from None

    async def get(self, name: str, repo: LocalRepository) -> None:
        size = await _ask(self.tunnel, SyncGet(name))
        room.require(repo.path, size)
        await _receive(self.tunnel, repo, SyncPut(name, size, self.content.identity))

    async def damaged(self) -> set[str]:
        """Let the other host read all its files."""
        found: set[str] = set()
        for names in _portions(self.content.files):
            await self.tunnel.send(SyncCheck(names))
            found.update(set(names).intersection((await _answer(self.tunnel)).damaged))
        return found

    async def fill(self, repo: LocalRepository, own: RepositoryContent) -> None:
        """Send the files that the other host lacks."""
        if names := self.content.lacks(own):
            await _ask(self.tunnel, SyncPrepare(own.identity, sum(own.files[name] for name in names)))
        for name in names:
            await self.put(name, repo, own)

    async def put(self, name: str, repo: LocalRepository, own: RepositoryContent) -> None:
        """The other host verifies the file before it replaces its own."""
        with (repo.path / name).open("rb") as file:
            await _ask(self.tunnel, SyncPut(name, own.files[name], own.identity))
            await self.tunnel.send_bytes(own.files[name], file.read)
        await _answer(self.tunnel)

    async def delete(self, names: Iterable[str]) -> None:
        ordered = in_order(names)[::-1]
        for start in range(0, len(ordered), BATCH):
            await _ask(self.tunnel, SyncDelete(ordered[start : start + BATCH]))

    async def end(self) -> None:
        await _ask(self.tunnel, SyncEnd())


async def _ask(tunnel: Tunnel, request: msgspec.Struct) -> int:
    await tunnel.send(request)
    return (await _answer(tunnel)).size


async def _answer(tunnel: Tunnel) -> SyncAnswer:
    answer = await tunnel.receive(SyncAnswer, PATIENCE)
    if answer.error:
        raise BackupError(answer.error)
    return answer


async def _receive(tunnel: Tunnel, repo: LocalRepository, what: SyncPut) -> None:
    try:
        with repo.incoming.open("wb") as file:
            await tunnel.receive_bytes(what.size, file.write)
        await on_disk(repo.accept, what.file, what.identity)
    finally:
        repo.incoming.unlink(missing_ok=True)


async def serve(tunnel: Tunnel, repo: LocalRepository) -> None:
    """Answer an admitted SyncOpen and all requests before SyncEnd. Raises OSError, BackupError."""
    text = msgspec.json.encode(await on_disk(repo.content))
    await tunnel.send(SyncAnswer(len(text)))
    await tunnel.send_bytes(len(text), io.BytesIO(text).read)
    while not isinstance(request := await tunnel.receive(_REQUEST, PATIENCE), SyncEnd):
        match request:
            case SyncGet():
                with (repo.path / request.file).open("rb") as file:
                    await tunnel.send(SyncAnswer(size := os.fstat(file.fileno()).st_size))
                    await tunnel.send_bytes(size, file.read)
                continue
            case SyncCheck():
                await tunnel.send(SyncAnswer(damaged=await on_disk(repo.damaged, request.files)))
                continue
            case SyncPrepare():
                await on_disk(repo.prepare, request.identity, request.size)
            case SyncPut():
                room.require(repo.path, request.size)
                await tunnel.send(SyncAnswer())
                await _receive(tunnel, repo, request)
            case SyncDelete():
                await on_disk(repo.delete, request.files)
        await tunnel.send(SyncAnswer())
