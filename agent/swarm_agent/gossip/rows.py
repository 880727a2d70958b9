"""Endpoint tables between nodes: publishing, spreading, repairing, hiding and showing the rows of all owners.

Every packet's header carries the version of its sender's rows, so the owner's next packet reveals a gap. A repair asks
the owner, then other members, for the changes after our watermark: by UDP if they fit in a packet, else by TCP. Rows of
an owner that is not live are hidden but kept. If the same process returns, they are still valid, and a repair fetches
the changes since then.
"""

from __future__ import annotations

from dataclasses import dataclass

from . import messages as m
from .acks import Acks
from .broadcast import Rank
from .context import GossipContext
from .members import Peer
from .tables import BASELINE, RowLog
from .types import Address, Row, RowsChanged, RowTooLarge, RowVersion, StreamKind

MAX_PULLS = 4
GIVE_UP = 8  # failed pulls (12 seconds) before we assume that the owner lacks these changes
GIVE_UP_DEAD = 3  # tries for rows of an owner that is gone
MAX_REPLACES = 32


@dataclass(slots=True, eq=False)
class _Repair:
    pause: float
    tries: int = 0
    reached: RowVersion | None = None


class Rows:
    def __init__(self, context: GossipContext) -> None:
        self.context = context
        self.own = context.own_rows
        self.acks = Acks(context)
        self._logs: dict[str, RowLog] = {}
        self._repairs: dict[str, _Repair] = {}
        self._pulling: set[str] = set()
        self._replaces: dict[int, tuple[int, ...]] = {}

    def publish(self, table: str, key: str, value: bytes | None) -> RowVersion:
        """Create or replace a row of this node; None withdraws it. An equal value is a no-op. Raises RowTooLarge."""
        config = self.context.config
        if not table or len(table) > 255 or not key or len(key) > 255:
            raise ValueError(f"table {table!r} and key {key!r} must have 1 to 255 characters")
        if value is not None and len(value) > config.value_limit:
            raise RowTooLarge(
                f"row {key!r} of table {table!r} has {len(value)} bytes, the limit is {config.value_limit}"
            )
        old = self.own.entries.get((table, key))
        before = old.value if old is not None else None
        if value is not None and self.own.size - len(before or b"") + len(value) > config.own_bytes_limit:
            raise RowTooLarge(
                f"row {key!r} of table {table!r} would take this node's rows over {config.own_bytes_limit} bytes in all"
            )
        if before == value:
            return RowVersion(self.own.epoch, old.sequence) if old is not None else self.own.version
        return self._write(table, key, value)

    def baseline(self) -> RowVersion:
        """Mark the initial rows as published, so that peers can drop those of an earlier process."""
        return self._write(*BASELINE, b"")

    def _write(self, table: str, key: str, value: bytes | None) -> RowVersion:
        context = self.context
        record, before = self.own.write(table, key, value)
        if before and context.queue.cancel(("row", self.own.owner, before)):
            replaced = (*self._replaces.pop(before, ()), before)[-MAX_REPLACES:]
            record = m.Record(record.owner, record.epoch, record.seq, table, key, value, replaced)
            self._replaces[record.seq] = replaced
            if len(self._replaces) > 1024:
                self._replaces = {
                    n: r for n, r in self._replaces.items() if ("row", self.own.owner, n) in context.queue
                }
        self.own.trim(context.config.tombstone_limit)
        context.update_own_digest()
        if not context.broadcast(("row", self.own.owner, record.seq), "", Rank.OWN, record):
            context.send_header()
        if (table, key) != BASELINE:
            context.effects.append(RowsChanged())
        return self.own.version

    def bump_epoch_if_behind(self, epoch: int, sequence: int) -> None:
        """Move to a higher epoch if a peer reports a later version of our rows than we have. Such a version is forged,
        or comes from a process whose clock was ahead."""
        if (epoch, sequence) > self.own.version:
            self.restamp(epoch + 1)

    def restamp(self, epoch: int) -> None:
        """Move our rows to this epoch, which invalidates all earlier epochs."""
        context = self.context
        if epoch <= self.own.epoch:
            return
        context.me.epoch = epoch
        self.own.restamp(epoch)
        self.acks.reset()
        context.bump_incarnation(epoch)

    def rows(self, table: str) -> list[Row]:
        """Visible rows of all owners, by owner and key."""
        visible = [log for log in self.logs() if log is self.own or self._visible(log.owner)]
        return [row for log in sorted(visible, key=lambda log: log.owner) for row in log.rows(table)]

    def log(self, owner: str) -> RowLog | None:
        return self.own if owner == self.own.owner else self._logs.get(owner)

    def logs(self) -> list[RowLog]:
        return [self.own, *self._logs.values()]

    def snapshot(self) -> dict[str, RowVersion]:
        return {owner: log.version for owner, log in self._logs.items()}

    def _visible(self, owner: str) -> bool:
        return self.context.members.get_live(owner) is not None

    def member_changed(self, id: str) -> None:
        """Show or hide a member's rows after it joined, returned, died or left."""
        self.acks.members_changed()
        self._update_digest(id)

    def on_new_epoch(self, id: str, epoch: int) -> None:
        """Record that the member runs a new process with this epoch."""
        self.acks.forget_peer(id)
        log = self._logs.get(id)
        if log is not None:
            self._switch(log, epoch)
        self._update_digest(id)

    def forget(self, id: str) -> None:
        self._logs.pop(id, None)
        self._repairs.pop(id, None)
        self.acks.forget_owner(id)

    def forget_orphans(self) -> None:
        """Drop the rows of owners that are not members."""
        for owner in [owner for owner in self._logs if self.context.members.get(owner) is None]:
            self.forget(owner)

    def _log(self, owner: str) -> RowLog | None:
        """The owner's log, created if missing: rows may arrive before their owner is known."""
        log = self._logs.get(owner)
        if log is None:
            peer = self.context.members.get(owner)
            if peer is None and len(self._logs) > len(self.context.members) + self.context.config.unknown_limit:
                return None
            log = self._logs[owner] = RowLog(owner, peer.epoch if peer is not None else 0)
        return log

    def _switch(self, log: RowLog, epoch: int) -> None:
        if not log.switch(epoch):
            return
        if not self._visible(log.owner):
            log.drop_stale()  # the rows were hidden, so no grace period is needed, and those tasks ended
        else:
            self.context.timers.after(self.context.config.takeover_grace, self._end_grace, log, epoch)

    def _end_grace(self, log: RowLog, epoch: int) -> None:
        if log.epoch == epoch and log.drop_stale() and self._visible(log.owner):
            self.context.effects.append(RowsChanged())

    def _update_digest(self, owner: str) -> None:
        context = self.context
        peer = context.members.get_live(owner)
        if peer is None:
            context.digest.drop(owner)
        else:
            log = self._logs.get(owner)
            watermark = log.watermark if log is not None and log.epoch == peer.epoch else 0
            context.digest.put(owner, peer.info, peer.epoch, watermark)

    def on_record(self, record: m.Record, sender: str) -> None:
        context = self.context
        log = self._log_for(record.owner, record.epoch, record.seq)
        if log is None or not log.merge_record(record):
            return
        context.counters["rows_received"] += 1
        for old in record.replaces:
            context.queue.cancel(("row", record.owner, old))
        skip = frozenset((sender, record.owner))
        context.broadcast(("row", record.owner, record.seq), "", Rank.RELAYED, record, skip)
        self._after_merge(log)

    def on_delta(self, delta: m.Delta) -> None:
        log = self._log_for(delta.owner, delta.epoch, delta.upto)
        if log is not None and log.merge_delta(delta):
            self.context.counters["rows_repaired"] += len(delta.rows)
            self._after_merge(log)

    def _log_for(self, owner: str, epoch: int, sequence: int) -> RowLog | None:
        """The replica into which changes of this version go. None if they must be ignored."""
        if owner == self.own.owner:
            self.bump_epoch_if_behind(epoch, sequence)
            return None
        log = self._log(owner)
        if log is not None:
            self._switch(log, epoch)
        return log

    def _after_merge(self, log: RowLog) -> None:
        log.trim(self.context.config.tombstone_limit)
        self._update_digest(log.owner)
        # Notify even without a visible change, because the host must acknowledge the version.
        if self._visible(log.owner):
            self.context.effects.append(RowsChanged())
        self._repair(log)

    def on_pull(self, pull: m.Pull, to: Address | None) -> list[m.Message]:
        """Send the reply as a packet to that address. Without an address, return it for the stream."""
        log = self.log(pull.owner)
        if log is self.own:
            self.bump_epoch_if_behind(pull.epoch, pull.have)
        if log is None or log.version <= (pull.epoch, pull.have):
            return []
        delta = log.delta_since(pull.epoch, pull.have)
        if to is None:
            return [delta]
        if len(m.encode(delta)) + m.PACKET_FRAME <= self.context.room():
            self.context.send(to, delta)
        else:
            self.context.send(to, m.TooBig(pull.owner))
        return []

    def on_too_big(self, owner: str, sender: str) -> None:
        log, peer = self._logs.get(owner), self.context.members.get_live(sender)
        if peer is None or log is None or not log.behind or owner in self._pulling or len(self._pulling) >= MAX_PULLS:
            return
        self._pulling.add(owner)
        pull = m.Pull(owner, log.epoch, log.watermark)
        self.context.open_stream(StreamKind.PULL, peer.address, peer.id, [pull])

    def pull_ended(self, request: bytes) -> None:
        for message in m.unpack(request, m.STREAM_FRAME)[1]:
            if isinstance(message, m.Pull):
                self._pulling.discard(message.owner)

    def note_version(self, owner: str, epoch: int, sequence: int) -> None:
        """Record a version of the owner's rows from a reliable source. Start a repair if we are behind."""
        if owner == self.own.owner:
            self.bump_epoch_if_behind(epoch, sequence)
        elif sequence and (log := self._log(owner)) is not None:
            log.highest = max(log.highest, RowVersion(epoch, sequence))
            self._repair(log)

    def correct(self, owner: Peer, epoch: int) -> None:
        """Notify the owner if we hold its rows under a later epoch than it reports. Those rows are forged."""
        log = self._logs.get(owner.id)
        if log is not None and log.epoch > epoch:
            self.context.send_to(owner, m.Pull(owner.id, log.epoch, log.watermark))

    def _repair(self, log: RowLog) -> None:
        if log.behind and log.owner not in self._repairs:
            repair = self._repairs[log.owner] = _Repair(self.context.config.repair_delay)
            self.context.timers.after(repair.pause, self._ask, log.owner, repair)

    def _ask(self, owner: str, repair: _Repair) -> None:
        context = self.context
        if self._repairs.get(owner) is not repair:
            return
        log = self._logs[owner]
        holder = context.members.get_live(owner)
        if log.version != repair.reached:
            repair.reached, repair.tries = log.version, 0
        if not log.behind or repair.tries >= (GIVE_UP_DEAD if holder is None else GIVE_UP):
            if holder is None:
                log.highest = log.version  # no member can supply the missing changes
            elif log.behind:
                log.invalidate()
                context.timers.after(context.config.takeover_grace, self._end_grace, log, log.epoch)
            del self._repairs[owner]
            return
        if holder is None or repair.tries % 3 == 2:
            holder = next(iter(context.members.pick(1, {owner})), None)
        if holder is not None:
            context.counters["pulls"] += 1
            context.send_to(holder, m.Pull(owner, log.epoch, log.watermark))
        repair.tries += 1
        repair.pause = min(repair.pause * 2, context.config.repair_max)
        context.timers.after(repair.pause, self._ask, owner, repair)

    def held(self) -> dict[str, int]:
        rows = sum(1 for log in self.logs() for entry in log.entries.values() if entry.value is not None)
        return {
            "rows": rows,
            "owners": len(self._logs) + 1,
            "repairs": len(self._repairs),
            "pulls_running": len(self._pulling),
        }
