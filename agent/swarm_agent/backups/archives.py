"""Turns a tar archive into a copy of a volume, and a volume into an archive.

GNU tar does the work, with sparse files and extended attributes. In a new folder it writes nowhere else: it refuses
`..`, drops a leading slash, and makes symbolic links last.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import tempfile
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator
from pathlib import Path

from swarm_agent.model.backup.reads import PlacedFiles
from swarm_agent.model.volume.volume_api import Unpacked
from swarm_agent.volumes import programs
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.local_volumes import LocalVolumes
from swarm_agent.volumes.store import is_empty
from swarm_client.rules.words import to_one_line

from . import copies, pause, room
from .errors import BackupError
from .placing import FilePlacer
from .sync_protocol import on_disk

PIECE = 256 * 1024
_END = bytes(1024)  # tar itself accepts an archive that was cut between two files
_EXACT = ("--numeric-owner", "--xattrs", "--xattrs-include=*", "--xattrs-exclude=security.selinux", "--file=-")


@contextlib.contextmanager
def _pipe() -> Iterator[tuple[socket.socket, socket.socket]]:
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    with ours, theirs:
        yield ours, theirs


async def unpack(
    volumes: LocalVolumes, name: str, pieces: AsyncIterator[bytes], owner: str, allow_empty: bool = False
) -> Unpacked:
    """The copy exists only when it is whole and on disk. The volume stays as it is. Raises ClusterError, OSError."""
    await pause.require_only_tasks(volumes.engine, name)
    async with volumes.scratch() as folder:
        room.require(folder, 0)
        (data := folder / "data").mkdir()
        data.chmod(0o755)
        async with room.guarded(folder):
            await _extract(pieces, data)
        if is_empty(data) and not allow_empty:
            raise BackupError("there are no files to import")
        if owner:
            await programs.succeed("chown", "--recursive", "--no-dereference", owner, data)
        size, uid = (await programs.measure(data)).size, data.stat().st_uid
        await programs.sync_disk(folder)
        await pause.require_only_tasks(volumes.engine, name)
        present = await EngineVolumes(volumes.engine).find(name)
        former = _owner(Path(present.mountpoint)) if present else 0
        return Unpacked(copy=await volumes.add_copy(name, folder), size=size, uid=uid, former_uid=former)


async def merge(
    volumes: LocalVolumes,
    volume_id: str,
    generation: int,
    pieces: AsyncIterator[bytes],
    *,
    replace: bool,
    dry_run: bool,
) -> PlacedFiles:
    """Put an archive's files into a live volume, once the whole archive is on disk. Raises ClusterError, OSError."""
    async with volumes.scratch() as folder:
        (data := folder / "data").mkdir()
        async with room.guarded(folder):
            await _extract(pieces, data)
        await programs.sync_disk(folder)
        live = await volumes.data_of(volume_id, generation)
        if "security.selinux" in os.listxattr(live):  # a moved file would keep the scratch folder's label
            await programs.succeed("chcon", "--recursive", "--no-dereference", f"--reference={live}", data)
        try:
            placed = await on_disk(FilePlacer(data, replace=replace, dry_run=dry_run).place_into, live)
        except (OSError, RecursionError) as error:
            raise BackupError(f"only some files may have reached the volume: {error}") from None
        await programs.sync_disk(folder)
        await volumes.data_of(volume_id, generation)  # a move or a restore meanwhile would have left them behind
        return placed


def _owner(folder: Path) -> int:
    return folder.stat().st_uid if folder.is_dir() else 0


async def _extract(pieces: AsyncIterator[bytes], target: Path, *options: str) -> None:
    # A folder that the archive only implies gets its mode from the umask.
    command = ("-c", 'umask 022; exec tar "$@"', "tar", "--extract", "--ignore-zeros", "--warning=none", *_EXACT)
    tail, loop = b"", asyncio.get_running_loop()
    with _pipe() as (ours, theirs):
        async with programs.started("sh", *command, *options, "--directory", target, stdin=theirs) as running:
            theirs.close()
            with contextlib.suppress(ConnectionError):  # tar or the client has given up
                last = b""
                async for piece in pieces:
                    await loop.sock_sendall(ours, piece)
                    last = (last + piece[-len(_END) :])[-len(_END) :]
                tail = last
            ours.close()
            outcome = await asyncio.shield(running)
    if outcome.status:
        raise BackupError(f"cannot unpack the archive: {to_one_line(outcome.errors, 400)}")
    if tail != _END:
        raise BackupError("the archive is truncated, or is not a tar archive")


async def pack(
    volumes: LocalVolumes, name: str, volume_id: str, generation: int, max_pause: float
) -> AsyncGenerator[bytes, None]:
    """Yield b"" when the archive is about to begin, and then the archive. Raises ClusterError, OSError.

    With a writer it packs a copy, which is made as for a backup. Otherwise it needs no room on the disk."""
    source, writers = await volumes.data_of(volume_id, generation), await pause.writers_of(volumes.engine, [name])
    is_live = any(writer.running for writer in writers.values())
    async with volumes.scratch() as folder:
        if is_live:
            with contextlib.closing(copies.FolderCopy(source, folder / "data", [name])) as copy:
                await copies.Capture(volumes.engine, [copy], folder, max_pause).run()
            await volumes.data_of(volume_id, generation)
        # The end is held back, so that a reader of a failed export finds the archive cut off.
        yield (held := b"")
        async with contextlib.aclosing(pack_entry(folder / "data" if is_live else source, ".", name)) as pieces:
            async for piece in pieces:
                held += piece
                yield held[:-PIECE]
                held = held[-PIECE:]
        if not is_live:
            await volumes.data_of(volume_id, generation)
            if (await pause.writers_of(volumes.engine, [name])).items() - writers.items():
                raise BackupError(f"a container has started on volume {name} during its export")
    yield held


async def pack_entry(folder: Path, entry: str, name: str, *options: str) -> AsyncGenerator[bytes, None]:
    """Yield an archive of one entry of a folder. `name` is the volume's. Raises ClusterError, OSError."""
    command = ("--create", "--sparse", *_EXACT, "--no-unquote", *options, "--directory", str(folder), entry)
    with _pipe() as (ours, theirs):
        async with programs.started("tar", *command, stdout=theirs) as running:
            theirs.close()
            while piece := await asyncio.get_running_loop().sock_recv(ours, PIECE):
                yield piece
            outcome = await asyncio.shield(running)
    if outcome.status:
        raise BackupError(f"cannot pack volume {name}: {to_one_line(outcome.errors, 400)}")


async def add_entries(paths: Iterable[bytes], source: Path, target: Path) -> None:
    """Copy exactly these entries of a volume's folder into another, and replace none. Raises ClusterError, OSError."""
    with tempfile.NamedTemporaryFile() as names:
        names.writelines(b"./" + path + b"\0" for path in paths)
        names.flush()
        packed = pack_entry(source, f"--files-from={names.name}", source.parent.name, "--no-recursion", "--null")
        async with contextlib.aclosing(packed) as pieces:
            await _extract(pieces, target, "--skip-old-files")
    await programs.sync_disk(target)
