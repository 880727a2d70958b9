"""How the host of a job reads and writes another host's copy of a repository, through a tunnel.

    ShelfOpen              → ShelfAnswer, the ShelfContent as JSON
    ShelfGet               → ShelfAnswer, the file
    ShelfCheck             → ShelfAnswer with the damaged files; from level 5 on
    ShelfPrepare           → ShelfAnswer
    ShelfPut               → ShelfAnswer; then the file → ShelfAnswer
    ShelfDelete, ShelfEnd  → ShelfAnswer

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

from swarm_agent.transfers.threads import in_thread
from swarm_agent.transfers.tunnel import Tunnel

from . import room
from .errors import BackupError
from .shelf import FileName, FileSize, Shelf, ShelfContent, in_order

T = TypeVar("T")

GREETING = b"swarm-backup-tls1"
PATIENCE = 120.0  # seconds for the other host's disk
MAX_CONTENT = 32 << 20  # bytes of a list of files: about 380,000 of them, or 6 TB
BATCH = 2000  # names that fit into one message
CHECK_BYTES = 256 << 20  # what a slow disk reads well within PATIENCE


class ShelfOpen(msgspec.Struct, frozen=True):
    name: str
    job: str


class ShelfGet(msgspec.Struct, frozen=True, tag="get"):
    file: FileName


class ShelfCheck(msgspec.Struct, frozen=True, tag="check"):
    files: list[FileName]


class ShelfPrepare(msgspec.Struct, frozen=True, tag="prepare"):
    identity: str
    size: FileSize


class ShelfPut(msgspec.Struct, frozen=True, tag="put"):
    file: FileName
    size: FileSize
    identity: str


class ShelfDelete(msgspec.Struct, frozen=True, tag="delete"):
    files: list[FileName]


class ShelfEnd(msgspec.Struct, frozen=True, tag="end"):
    pass


class ShelfAnswer(msgspec.Struct, frozen=True):
    size: FileSize = 0
    error: str = ""
    damaged: list[FileName] = []


_REQUEST: Any = ShelfGet | ShelfCheck | ShelfPrepare | ShelfPut | ShelfDelete | ShelfEnd


async def on_disk(work: Callable[..., T], *arguments: object) -> T:
    """Run a method of a shelf. A cancelled call waits for it, so that the next job has the folder to itself."""
    thread = asyncio.wrap_future(in_thread(partial(work, *arguments)))
    try:
        return await asyncio.shield(thread)
    except asyncio.CancelledError:
        await asyncio.gather(thread, return_exceptions=True)
        raise


async def damaged_on(shelf: Shelf, files: Mapping[str, int]) -> set[str]:
    """Read these files of this host's copy. A cancellation waits only for a part of them."""
    found: set[str] = set()
    for names in _portions(files):
        found.update(await on_disk(shelf.damaged, names))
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
class RemoteShelf:
    """The client. `content` is from the time of `open`. Its methods raise OSError and BackupError."""

    tunnel: Tunnel
    content: ShelfContent

    @classmethod
    async def open(cls, tunnel: Tunnel, request: ShelfOpen) -> RemoteShelf:
        size, text = await _ask(tunnel, request), bytearray()
        if size > MAX_CONTENT:
            raise BackupError("the repository has too many files for the cluster; use S3 or SFTP")
        await tunnel.receive_bytes(size, text.extend)
        try:
            return cls(tunnel, msgspec.json.decode(text, type=ShelfContent))
        except (ValueError, RecursionError) as error:
            raise BackupError(f"its list of files is malformed: {error}") from None

    async def get(self, name: str, shelf: Shelf) -> None:
        size = await _ask(self.tunnel, ShelfGet(name))
        room.require(shelf.path, size)
        await _receive(self.tunnel, shelf, ShelfPut(name, size, self.content.identity))

    async def damaged(self) -> set[str]:
        """Let the other host read all its files."""
        found: set[str] = set()
        for names in _portions(self.content.files):
            await self.tunnel.send(ShelfCheck(names))
            found.update(set(names).intersection((await _answer(self.tunnel)).damaged))
        return found

    async def fill(self, shelf: Shelf, own: ShelfContent) -> None:
        """Send the files that the other host lacks."""
        if names := self.content.lacks(own):
            await _ask(self.tunnel, ShelfPrepare(own.identity, sum(own.files[name] for name in names)))
        for name in names:
            await self.put(name, shelf, own)

    async def put(self, name: str, shelf: Shelf, own: ShelfContent) -> None:
        """The other host verifies the file before it replaces its own."""
        with (shelf.path / name).open("rb") as file:
            await _ask(self.tunnel, ShelfPut(name, own.files[name], own.identity))
            await self.tunnel.send_bytes(own.files[name], file.read)
        await _answer(self.tunnel)

    async def delete(self, names: Iterable[str]) -> None:
        ordered = in_order(names)[::-1]
        for start in range(0, len(ordered), BATCH):
            await _ask(self.tunnel, ShelfDelete(ordered[start : start + BATCH]))

    async def end(self) -> None:
        await _ask(self.tunnel, ShelfEnd())


async def _ask(tunnel: Tunnel, request: msgspec.Struct) -> int:
    await tunnel.send(request)
    return (await _answer(tunnel)).size


async def _answer(tunnel: Tunnel) -> ShelfAnswer:
    answer = await tunnel.receive(ShelfAnswer, PATIENCE)
    if answer.error:
        raise BackupError(answer.error)
    return answer


async def _receive(tunnel: Tunnel, shelf: Shelf, what: ShelfPut) -> None:
    try:
        with shelf.incoming.open("wb") as file:
            await tunnel.receive_bytes(what.size, file.write)
        await on_disk(shelf.accept, what.file, what.identity)
    finally:
        shelf.incoming.unlink(missing_ok=True)


async def serve(tunnel: Tunnel, shelf: Shelf) -> None:
    """Answer an admitted ShelfOpen and all requests before ShelfEnd. Raises OSError, BackupError."""
    text = msgspec.json.encode(await on_disk(shelf.content))
    await tunnel.send(ShelfAnswer(len(text)))
    await tunnel.send_bytes(len(text), io.BytesIO(text).read)
    while not isinstance(request := await tunnel.receive(_REQUEST, PATIENCE), ShelfEnd):
        match request:
            case ShelfGet():
                with (shelf.path / request.file).open("rb") as file:
                    await tunnel.send(ShelfAnswer(size := os.fstat(file.fileno()).st_size))
                    await tunnel.send_bytes(size, file.read)
                continue
            case ShelfCheck():
                await tunnel.send(ShelfAnswer(damaged=await on_disk(shelf.damaged, request.files)))
                continue
            case ShelfPrepare():
                await on_disk(shelf.prepare, request.identity, request.size)
            case ShelfPut():
                room.require(shelf.path, request.size)
                await tunnel.send(ShelfAnswer())
                await _receive(tunnel, shelf, request)
            case ShelfDelete():
                await on_disk(shelf.delete, request.files)
        await tunnel.send(ShelfAnswer())
