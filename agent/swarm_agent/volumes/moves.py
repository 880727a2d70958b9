"""Both sides of a move. The target connects to the source once while the tasks run, and once for the final pass:

    target → source   PassRequest
    source → target   PassVerdict: whether it will send
    both              rsync's streams; the source may announce further runs (rounds.py), each with a PassVerdict
    source → target   PassVerdict: whether all was sent; after the final pass, also that nobody has used the volume

The first pass ends with a *token* for what the source knows of the copy. Both sides keep it only in memory. So after
a restart of either, which may have lost unsynced data, the final pass compares everything.

Each side talks only to the node that its own order names. The target notes durably that it has verified the data, and
never writes to it again. So the leader may commit on any report of that, however old.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import logging
import os
import secrets
import shutil
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from swarm_agent.model.errors import reason_of
from swarm_agent.model.volume.volume_messages import MovePhase, MoveProgress, NeededImage, Transfer
from swarm_agent.pki.files import write_private
from swarm_agent.system.engine import EngineError, EngineRefusal
from swarm_agent.transfers.tunnel import Tunnel
from swarm_client.rules.words import format_size

from . import programs, rsync
from .errors import VolumeBusy, VolumeError
from .ownership import VERIFIED, Ownership
from .programs import Outcome
from .rounds import Rounds
from .store import is_empty

log = logging.getLogger(__name__)

GREETING = b"swarm-volume-tls1"
PATIENCE = 60.0  # seconds without a working connection after which the move fails
FIRST_PAUSE, LONGEST_PAUSE = 0.05, 2.0  # seconds between attempts
SPARE_BYTES, SPARE_SHARE = 64 * 1024 * 1024, 0.05  # what must stay free on the target: this, and a share of the size
LONGEST_STOP = 1e6  # seconds; bounds what a peer expects
MAX_ERROR = 500  # characters of a peer's error

FetchImage = Callable[[NeededImage], Awaitable[None]]


class PassRequest(msgspec.Struct, frozen=True):
    name: str
    move_id: str
    final: bool
    rounds: bool = False  # the target takes several runs; release 0.5 takes one
    is_empty: bool = False  # the target has nothing yet
    token: str = ""


class PassVerdict(msgspec.Struct, frozen=True):
    error: str = ""
    retry: bool = False
    more: bool = False  # another run follows
    unlink: bool = True  # see Run.unlink; release 0.5 needs it in the final pass, and does not say so
    token: str = ""
    expected: float = 0.0  # seconds of the final pass

    def check(self) -> None:
        if self.error:
            raise (VolumeBusy if self.retry else VolumeError)(self.error[:MAX_ERROR])


@dataclass(eq=False)
class Memory:
    """What one side keeps from the first pass of a move for the final one."""

    token: str = ""
    rounds: Rounds | None = None  # on the source

    def forget(self) -> None:
        if self.rounds is not None:
            self.rounds.close()
        self.token, self.rounds = "", None


# --- the source ------------------------------------------------------------------------------------------------------


async def sendable(ownership: Ownership, order: Transfer, *, final: bool) -> Path:
    """The folder to send. Raises VolumeError, EngineError."""
    programs.require("rsync")
    held = await ownership.look(order.name)
    if (reason := held.mismatch(order.id, order.generation)) or held.marker is None:
        raise VolumeError(reason)
    if reason := held.doubt():
        raise VolumeError(reason)
    data = ownership.store.data(order.name)
    _require_plain(data)
    if final:
        if held.marker.sealed_by != order.move_id:
            raise VolumeBusy(f"volume {order.name} is not sealed yet")
        if running := await ownership.engine.running(order.name):
            raise VolumeError(f"container {running[0].name} was started on the sealed volume {order.name}")
    return data


async def serve_pass(tunnel: Tunnel, ownership: Ownership, order: Transfer, asked: PassRequest, memory: Memory) -> None:
    """Answer an allowed request. Raises OSError."""

    async def carry(run: rsync.Run) -> Outcome:
        await tunnel.send(PassVerdict(more=True, unlink=run.unlink, expected=rounds.expected))
        return await rsync.send(tunnel, data, run)

    try:
        data = await sendable(ownership, order, final=asked.final)
        if not (asked.final and asked.token and asked.token == memory.token):
            memory.forget()
        rounds = memory.rounds = memory.rounds or Rounds(data)
        if asked.final:
            await rounds.finish(carry)
        elif asked.rounds:
            await rounds.approach(carry, is_empty=asked.is_empty)
            memory.token = secrets.token_hex(8)
        elif error := rsync.failure(await carry(rsync.TREE), final=False):
            raise VolumeError(error)
        await sendable(ownership, order, final=asked.final)
    except (VolumeError, EngineError) as error:
        await tunnel.send(PassVerdict(str(error), retry=isinstance(error, VolumeBusy | EngineError)))
    else:
        await tunnel.send(PassVerdict(token=memory.token, expected=rounds.expected))


def _require_plain(data: Path) -> None:
    if data.is_symlink() or data.parent.is_symlink() or data.is_mount() or data.parent.is_mount():
        raise VolumeError(f"{data} is a link or a mount point, so its data cannot be moved")


# --- the target ------------------------------------------------------------------------------------------------------


@dataclass(eq=False)
class IncomingMove:
    """The passes that one order asks of the target. `reserved()`: bytes that other moves will still write here."""

    order: Transfer
    ownership: Ownership
    port: int
    context: Callable[[], ssl.SSLContext]
    reserved: Callable[[], int]
    fetch: FetchImage
    memory: Memory

    def __post_init__(self) -> None:
        self.final = self.order.phase is MovePhase.FINISH
        self._done = MovePhase.COPY if self.final else None
        self._error = ""
        self._staged = self.order.size if self.final else 0
        self._tunnel: Tunnel | None = None
        self._deadline = self._expected = 0.0

    @property
    def copied(self) -> int:
        """An estimate: rsync sends the holes of sparse files too, and skips what an earlier attempt has copied."""
        return min(self._staged + (self._tunnel.received if self._tunnel else 0), self.order.size)

    def progress(self) -> MoveProgress:
        order = self.order
        stop = round(self._expected * 1000)
        return MoveProgress(order.name, order.move_id, self._done, copied=self.copied, error=self._error, stop_ms=stop)

    async def run(self) -> None:
        try:
            if not self.final:
                await self._fetch_images()
            staging = await asyncio.to_thread(self.ownership.store.create_staging, self.order)
            async with locked(staging) as lock:
                if not self._is_verified(staging):
                    await self._fill(staging, lock)
        except (VolumeError, OSError) as error:
            self._error = str(error)
            log.warning("volume %s: move %s failed: %s", self.order.name, self.order.move_id, error)
        else:
            self._done, self._staged = MovePhase.FINISH if self.final else MovePhase.COPY, self.order.size

    async def _fetch_images(self) -> None:
        for needed in self.order.images:
            try:
                await self.fetch(needed)
            except EngineRefusal as error:
                raise VolumeError(f"the tasks could not start here: {error}") from error

    def _is_verified(self, staging: Path) -> bool:
        note = staging / VERIFIED
        if note.exists() and note.read_text() != self.order.move_id:
            raise VolumeError(f"the staging folder {staging} belongs to another move")
        return note.exists()

    async def _fill(self, staging: Path, lock: int) -> None:
        (staging / "data").mkdir(mode=0o700, exist_ok=True)
        programs.require("rsync")
        self._deadline, pause = time.monotonic() + PATIENCE, FIRST_PAUSE
        while error := await self._attempt(staging, lock):
            if time.monotonic() > self._deadline:
                raise VolumeError(f"cannot get the data from {self.order.peer_hostname}: {error}")
            log.info("volume %s: retrying the copy from %s: %s", self.order.name, self.order.peer_hostname, error)
            await asyncio.sleep(pause)
            pause = min(pause * 2, LONGEST_PAUSE)
        await programs.sync_disk(staging)  # also after the first pass, so that little is left for the downtime
        if self.final:
            await asyncio.to_thread(write_private, staging / VERIFIED, self.order.move_id.encode())

    async def _attempt(self, staging: Path, lock: int) -> str:
        """One pass. Returns "", or why it is worth another attempt."""
        order = self.order
        try:
            await self._check_name()
            if not self.final:
                self.memory.forget()
                await self._check_space(staging)
            async with Tunnel.dial(GREETING, (order.peer_address, self.port), self.context()) as tunnel:
                if tunnel.peer != order.peer_id:
                    raise ConnectionError(f"another node ({tunnel.peer}) answers at {order.peer_address}")
                await self._pass(tunnel, staging, lock)
        except (OSError, VolumeBusy, EngineError) as error:
            return reason_of(error)
        return ""

    async def _pass(self, tunnel: Tunnel, staging: Path, lock: int) -> None:
        order, data = self.order, staging / "data"
        await tunnel.send(PassRequest(order.name, order.move_id, self.final, True, is_empty(data), self.memory.token))
        verdict = await self._verdict(tunnel)
        self._tunnel, error = tunnel, ""
        try:
            while True:
                if verdict.unlink:
                    await rsync.unlink_shared(data, lock)
                error = await rsync.receive(tunnel, staging, lock) or error
                if not (verdict := await self._verdict(tunnel)).more:  # it has the errors of both sides
                    break
        except VolumeBusy:
            raise
        except VolumeError:
            await _explain_full_disk(staging)
            raise
        finally:
            if tunnel.received and not self.final:  # in the final pass the task is down, so the time keeps running
                self._deadline = time.monotonic() + PATIENCE
        if error and self.final:
            raise VolumeError(error)
        self.memory.token = verdict.token

    async def _verdict(self, tunnel: Tunnel) -> PassVerdict:
        """There is no time limit, because the source scans and syncs first. The leader limits the final pass."""
        verdict = await tunnel.receive(PassVerdict, None)
        verdict.check()
        self._expected = min(max(0.0, verdict.expected), LONGEST_STOP)
        return verdict

    async def _check_name(self) -> None:
        """Fail now if the installation would fail after the commit."""
        name = self.order.name
        held = await self.ownership.look(name)
        if held.is_external:
            raise VolumeError(f"the target has a volume {name} with a driver or options; choose another host")
        _require_plain(self.ownership.store.data(name))
        if held.has_data and (running := await self.ownership.engine.running(name)):
            raise VolumeError(f"container {running[0].name} on the target uses another volume {name}; stop it first")

    async def _check_space(self, staging: Path) -> None:
        self._tunnel, self._staged = None, (await programs.measure(staging / "data")).size
        size, free = self.order.size, shutil.disk_usage(staging).free
        needed = max(size - self._staged, 0) + self.reserved() + SPARE_BYTES + int(size * SPARE_SHARE)
        if free < needed:
            need = f"the move needs {format_size(needed)} in {self.ownership.store.home}"
            raise VolumeError(f"not enough free space: {need}, but only {format_size(free)} are free")


async def _explain_full_disk(staging: Path) -> None:
    """Raise VolumeError if the disk is full, which rsync does not always say. The space is given back at once."""
    if shutil.disk_usage(staging).free < SPARE_BYTES:
        await programs.delete(staging / "data")
        raise VolumeError("not enough free space: the target's disk became full during the copy")


@contextlib.asynccontextmanager
async def locked(folder: Path) -> AsyncIterator[int]:
    """Hold a folder's lock. This waits for the programs of an earlier agent, which end soon after it."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        while True:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                await asyncio.sleep(FIRST_PAUSE)
        yield descriptor
    finally:
        os.close(descriptor)
