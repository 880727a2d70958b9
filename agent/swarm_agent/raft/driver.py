"""`RaftNode`: a member on an event loop. It carries out the core's Readys and lets callers await their results.

    transport ──receive──▶ ┌──────┐ ──messages──▶ transport
    timer ────tick───────▶ │ core │ ──entries───▶ worker thread: write, sync ──▶ advance, after_persist ──▶ transport
    propose, read… ──────▶ └──────┘ ──committed─▶ state machine ──▶ waiting callers

- The loop never waits for the disk. While one sync runs, further writes queue up, and the next sync covers them all.
- Entries are applied synchronously and in order.
- `propose` raises LeadershipLost when this member loses leadership. The next leader may still commit the entry.
- `on_leadership(True)` fires after all earlier entries are applied, so a control loop that starts then sees all state.
- A FatalError stops the node at once. It sends and acknowledges nothing more, callers fail, and `fatal` is called.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar

from swarm_agent.model.errors import NoLeader
from swarm_agent.system import background

from .commit_notices import CommitNotices
from .core import RaftCore
from .errors import FatalError, InvariantBroken, LeadershipLost, NotLeader, Stopped
from .files import OsFiles
from .leader import Leadership
from .log import RaftLog, entry_size
from .members import MemberChanges
from .messages import NOBODY, Append, EntryKind, LogEntry, Message, RaftMembership, decode_message, encode_message
from .ready import Ready
from .settings import RaftSettings, Status
from .snapshotting import SnapshotWork
from .storage import StateMachine, Storage
from .writing import DiskThread, Writer

log = logging.getLogger(__name__)

T = TypeVar("T")


class Transport(Protocol):
    """Carries messages between members. It may lose messages, but must keep them ordered and confidential."""

    def send(self, member: int, data: bytes) -> None:
        """Send a message to a member, or drop it. Must not block. Addresses are in `RaftNode.membership`."""


@dataclass(eq=False, repr=False)
class RaftNode:
    """One member. Create it with `RaftNode.start`."""

    WORKER = DiskThread
    """The class of its threads. Simulations replace it."""

    core: RaftCore
    storage: Storage
    machine: StateMachine
    _transport: Transport
    settings: RaftSettings
    _fatal: Callable[[FatalError], None] | None

    def __post_init__(self) -> None:
        self.id = self.core.id
        self.error: FatalError | None = None
        self._loop = asyncio.get_running_loop()
        self.disk = self.WORKER("raft-disk")  # writes the log, in order
        self.files = self.WORKER("raft-snapshots")  # for snapshots, which can take long: the log does not wait for them
        self._writer = Writer(self.disk, self.storage, lambda readys: self.input(self._written, readys), self._die)
        self._notices = CommitNotices(self._transmit)
        self._tasks: set[asyncio.Task[Any]] = set()
        self.stopping = False  # also set after a failure
        self._pumping = False
        self._known_leader = NOBODY
        self._known_leader_since = self._loop.time()
        self.changed = asyncio.Event()  # wakes its waiters at each tick, leader change, apply and snapshot reply
        self._proposals: dict[int, tuple[int, asyncio.Future[int]]] = {}  # by index: the entry's term and its caller
        self._reads: dict[int, asyncio.Future[int]] = {}  # by id; the result is the index at which the read is safe
        # A restarted member must not reuse read ids: old replies may still be in flight.
        self._read_id = self.core.rng.getrandbits(60)
        self.is_leader = False  # true only after all entries of earlier terms are applied
        self._on_leadership: background.Listeners[bool] = background.Listeners("raft leadership")
        self._on_membership: background.Listeners[RaftMembership] = background.Listeners("raft membership")
        self.members = MemberChanges(self)
        self._snapshots = SnapshotWork(self)

    @classmethod
    async def start(
        cls,
        files: OsFiles,
        member_id: int,
        keys: Sequence[bytes],
        machine: StateMachine,
        transport: Transport,
        *,
        rng: random.Random,
        bootstrap: str | None = None,
        settings: RaftSettings | None = None,
        fatal: Callable[[FatalError], None] | None = None,
    ) -> RaftNode:
        """Start from the state on disk. Raises FatalError if that state is unusable.

        `keys`: 32 bytes each. The first encrypts, all decrypt.
        `bootstrap`: this member's address. It becomes the only member: of a new cluster, or of the one on disk after
        its quorum is permanently lost. If None, a member with an empty directory waits to be added.
        `fatal`: called when the process must end.
        """
        settings = settings or RaftSettings()
        storage = Storage(files, keys, member_id, settings.segment_size)
        booting = asyncio.ensure_future(asyncio.to_thread(storage.boot, machine, bootstrap))
        try:
            loaded, state = await asyncio.shield(booting)
        except BaseException:
            await asyncio.wait([booting])  # the thread keeps running if only this task was cancelled
            storage.close()
            raise
        if state is not None:
            machine.install(state)
        log_ = RaftLog(loaded.snapshot, loaded.entries, loaded.hard_state.commit)
        core = RaftCore(member_id, log_, loaded.hard_state, rng, settings.election_ticks, settings.heartbeat_ticks)
        node = cls(core, storage, machine, transport, settings, fatal)
        node.spawn(node._snapshots.receive(), "raft-snapshot-receiver")
        node._schedule_tick()
        if log_.membership.voters == (member_id,):
            core.campaign()  # the only member leads after two syncs, without waiting for a timeout
        node._pump()
        return node

    def configure(self, settings: RaftSettings) -> None:
        """Apply new tick and snapshot settings."""
        self.settings = settings
        self.core.configure(settings.election_ticks, settings.heartbeat_ticks)

    async def stop(self) -> None:
        """Stop without notifying other members (see `members.transfer_leadership`). Callers get LeadershipLost."""
        self._halt()
        await background.end(*(task for task in self._tasks if task is not asyncio.current_task()))
        # A call that runs in a thread cannot be cancelled. Close and unlock files only after it.
        await self.disk.stop()
        await self.files.stop()
        self.storage.close()

    @property
    def leader_id(self) -> int:
        """The leader as far as this member knows, or 0."""
        return NOBODY if self.stopping else self.core.leader

    @property
    def is_handing_over(self) -> bool:
        """Whether this member leads, but refuses proposals because it transfers its leadership."""
        return self.core.leadership is not None and self.core.leadership.transferee != NOBODY

    @property
    def leaderless(self) -> float:
        """For how many seconds this member has known no leader."""
        return 0.0 if self._known_leader != NOBODY else self._loop.time() - self._known_leader_since

    @property
    def predecessor(self) -> int:
        """The member that handed the current term's leadership to this one; 0 after an ordinary election."""
        term, member = self.core.handover
        return member if term == self.core.term else NOBODY

    @property
    def membership(self) -> RaftMembership:
        """The newest membership, committed or not. It lists the members to communicate with."""
        return self.core.log.membership

    def status(self) -> Status:
        core = self.core
        indexes = core.log.first, core.log.last, core.log.committed, core.log.applied
        return Status(self.id, core.term, core.leader, self.is_leader, *indexes, self.members.status())

    def on_leadership(self, callback: Callable[[bool], None]) -> Callable[[], None]:
        """Call back on each leadership change, and now if this member leads. Return an unsubscribe function."""
        unsubscribe = self._on_leadership.add(callback)
        if self.is_leader:
            callback(True)
        return unsubscribe

    def on_membership(self, callback: Callable[[RaftMembership], None]) -> Callable[[], None]:
        """Call back with the membership now and after every committed change. Return an unsubscribe function."""
        unsubscribe = self._on_membership.add(callback)
        callback(self.core.log.membership)
        return unsubscribe

    def next_index(self) -> int:
        """See `store.Proposer`."""
        if self.stopping or not self.is_leader:
            raise NotLeader(self.leader_id)
        return self.core.log.last + 1

    async def propose(self, data: bytes) -> int:
        """Replicate an entry. Returns its index when it is committed and applied here.

        Raises NotLeader and ProposalDropped (nothing happened), LeadershipLost (it may still be committed).
        """
        return await self.proposed(Leadership.propose, data)

    async def barrier(self, timeout: float = 5.0) -> None:
        """Wait until this member has applied every entry committed before the call. Raises NoLeader."""
        try:
            async with asyncio.timeout(timeout):
                await self._wait_applied(await self._read_index())
        except (TimeoutError, NotLeader):
            raise NoLeader from None

    async def _read_index(self) -> int:
        """Ask the leader for the index at which a read is safe, until it answers."""
        while True:
            await self.until(lambda: self.core.leader != NOBODY)
            id_ = self._read_id = self._read_id + 1
            self._reads[id_] = self._loop.create_future()
            try:
                self.input(self.core.read, id_)
                async with asyncio.timeout(self.settings.election_timeout):
                    return await self._reads[id_]
            except TimeoutError:
                continue  # the request or reply was lost, or the leader changed: retry
            finally:
                del self._reads[id_]

    async def _wait_applied(self, index: int) -> None:
        await self.until(lambda: self.core.log.applied >= index)

    async def until(self, condition: Callable[[], bool]) -> None:
        """Wait until a condition holds; see `changed` for when it is checked. Raises NotLeader if the node stops."""
        while not self.stopping:
            if condition():
                return
            await self.changed.wait()
        raise NotLeader(NOBODY)

    async def proposed(self, append: Callable[[Leadership, T], int], content: T) -> int:
        """Append an entry and wait until it is applied here; see `propose`."""
        if self.stopping:
            raise NotLeader(NOBODY)
        index = append(self.core.leading(), content)
        future: asyncio.Future[int] = self._loop.create_future()
        self._proposals[index] = (self.core.term, future)
        self._pump()
        return await future

    async def rotate_keys(self, keys: Sequence[bytes]) -> None:
        """Re-encrypt with the first of these keys. When this returns, nothing on disk needs any other key.

        Store the new key beside the old one, pass both here (the new one first), then delete the old one. After an
        interruption, both keys are needed to start. Raises Stopped if the node stops before the rotation ends.
        """
        if not self.stopping:  # otherwise its threads accept no more work, and the rotation would never end
            await asyncio.wait([self.spawn(self._snapshots.rotate(keys), "raft-key-rotation")])
        if self.error is not None:
            raise self.error
        if self.stopping:
            raise Stopped

    def deliver(self, data: bytes, sender: int) -> None:
        """Handle a message from the transport. Drop it if it is unreadable or its sender is not `sender`."""
        if self.stopping or self._writer.full:  # drop the message, as a network might
            return
        try:
            message = decode_message(data)
        except ValueError as error:  # msgspec's errors are ValueErrors
            log.warning("dropped a raft message of %d bytes: %s", len(data), error)
            return
        if message.sender != sender:
            log.warning("dropped a raft message that member %x sent in the name of %x", sender, message.sender)
            return
        self.input(self.core.step, message)

    def _schedule_tick(self) -> None:
        # A leader has nothing to do between its heartbeats, and an idle leader should not wake for each tick.
        ticks = self.settings.heartbeat_ticks if self.is_leader else 1
        # Count from now, not from the due time: after a pause, pending messages are read before the next tick.
        self._loop.call_later(ticks * self.settings.tick, self._tick, ticks)

    def _tick(self, ticks: int) -> None:
        if self.stopping:
            return
        self._schedule_tick()
        self._wake()
        if self._writer.hanging > self.settings.stall and self.core.leadership is not None:
            log.error("a write to the raft log has been blocked for %.0f s; giving up leadership", self._writer.hanging)
            self.core.become_follower(self.core.term, NOBODY)
        for _ in range(ticks):
            self._snapshots.tick()
            if not self._writer.full:
                self.input(self.core.tick)

    def input(self, call: Callable[..., object], *arguments: Any) -> None:
        """Call the core and process its Readys. A FatalError stops the node and is not raised here."""
        if self.stopping:
            return
        try:
            call(*arguments)
        except FatalError as error:
            self._die(error)
        else:
            self._pump()

    # --- outputs -----------------------------------------------------------------------------------------------------

    def send(self, message: Message) -> None:
        """Send a message, unless the node has stopped or failed. Its tasks may still call this after that."""
        if self._is_commit_notice(message):
            self._notices.hold(message)
        else:
            self._notices.send(message)

    def announce_commit(self) -> None:
        """Tell the followers now what is committed (commit_notices.py)."""
        self._notices.release_all()

    def _transmit(self, message: Message) -> None:
        if not self.stopping:
            self._transport.send(message.to, encode_message(message))

    def _is_commit_notice(self, message: Message) -> bool:
        """Whether a message only tells a voter that a write has just been committed.

        The commit of a membership change must not wait, because it may close the connection.
        """
        if not isinstance(message, Append) or message.entries or message.prev_index != message.commit:
            return False
        is_write = message.commit in self._proposals and message.commit > self.core.log.membership_index
        return is_write and self.core.leadership is not None and message.to in self.membership.voters

    def _pump(self) -> None:
        """Process all Readys. A nested call from a callback returns at once and leaves the work to the outer call.

        Other tasks run after each batch of applied entries, so a long log does not block the loop.
        """
        if self._pumping or self.stopping:
            return
        self._pumping = True
        try:
            while self.core.has_ready() and not self.stopping:
                ready = self.core.ready()
                self._handle_ready(ready)
                if ready.committed and self.core.has_ready():
                    self._loop.call_soon(self._pump)
                    break
        except FatalError as error:
            self._die(error)
            return
        finally:
            self._pumping = False
        self._observe()

    def _handle_ready(self, ready: Ready) -> None:
        for message in ready.messages:
            self.send(message)
        if ready.persists or not self._writer.idle:
            self._writer.add(ready)
        else:
            self._written((ready,))
        if ready.snapshot is not None:
            self._on_membership.notify(ready.snapshot.membership)
        for entry in ready.committed:
            self._apply(entry)
        if ready.committed:
            self._snapshots.make_if_due()
        if ready.committed or ready.snapshot or ready.snapshot_replies:
            self._wake()
        for id_, index in ready.reads:
            if id_ in self._reads and not self._reads[id_].done():
                self._reads[id_].set_result(index)
        for member in ready.snapshots_wanted:
            self.spawn(self._snapshots.send_to(member), f"raft-snapshot-to-{member:x}")
        for reply in ready.snapshot_replies:
            self._snapshots.on_reply(reply)
        for chunk in ready.chunks:
            self._snapshots.on_chunk(chunk)

    def _written(self, readys: Sequence[Ready]) -> None:
        for ready in readys:
            for message in ready.after_persist:
                if message.to != self.id:
                    self.send(message)
            self.core.advance(ready)

    def _apply(self, entry: LogEntry) -> None:
        if entry.kind is EntryKind.MEMBERSHIP:
            self._on_membership.notify(self.core.log.membership_at(entry.index))
        elif entry.data:
            try:
                self.machine.apply(entry.index, entry.data)
            except Exception as error:
                raise InvariantBroken(
                    f"raft: entry {entry.index} could not be applied: {type(error).__name__}: {error}"
                ) from error
        self._snapshots.log_size += entry_size(entry)
        self._resolve_proposal(entry)

    def _resolve_proposal(self, entry: LogEntry) -> None:
        term, future = self._proposals.pop(entry.index, (0, None))
        if future is None or future.done():
            return
        if term == entry.term:
            future.set_result(entry.index)
        else:
            future.set_exception(LeadershipLost())  # another leader's entry has replaced the proposal

    def _fail_proposals(self) -> None:
        """Fail all pending proposals with LeadershipLost. They may or may not be committed."""
        for _, future in self._proposals.values():
            if not future.done():
                future.set_exception(LeadershipLost())
        self._proposals.clear()

    def _observe(self) -> None:
        """Notify callers and listeners when the leader changes."""
        core = self.core
        if core.leader != self._known_leader:
            self._known_leader, self._known_leader_since = core.leader, self._loop.time()
            self._wake()
            if core.leader != NOBODY:
                log.info("raft member %x follows leader %x in term %d", self.id, core.leader, core.term)
        if core.leadership is None:
            self._fail_proposals()
        if core.leads != self.is_leader:
            log.info("raft member %x %s in term %d", self.id, "leads" if core.leads else "no longer leads", core.term)
            self._set_leading(core.leads)

    def _set_leading(self, leads: bool) -> None:
        self.is_leader = leads
        self._on_leadership.notify(leads)

    def spawn(self, coroutine: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run a task. If it fails, the node stops."""
        task = background.spawn(self._tasks, coroutine, name)
        task.add_done_callback(self._task_done)
        return task

    def _task_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._die(error)

    def _wake(self) -> None:
        self.changed.set()
        self.changed.clear()

    def _die(self, error: BaseException) -> None:
        if not isinstance(error, FatalError):
            log.error("a task of raft member %x failed", self.id, exc_info=error)
            error = InvariantBroken(f"raft: a background task failed: {error!r}")
        if self.error is not None:
            return
        self.error = error
        log.critical("raft member %x stops: %s", self.id, error)
        self._halt()
        if self._fatal is not None:
            self._fatal(error)

    def _halt(self) -> None:
        if self.stopping:
            return
        self.stopping = True
        self._writer.stop()
        self._fail_proposals()
        self._wake()
        if self.is_leader:
            self._set_leading(False)
