"""Endpoint tables between nodes: publishing, spreading, repairing, hiding and showing the rows of all owners.

Every packet's header names the version of its sender's rows, so the next packet from an owner shows a gap. The repair
asks the owner, then others, for what comes after our watermark: by UDP when the answer fits a packet, else by TCP. Rows
of an owner that is not live are hidden, not forgotten. When it returns with the same process they are right, and repair
brings what changed meanwhile.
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
GIVE_UP = 8  # failed tries, 12 seconds, until we doubt that the owner has these changes
GIVE_UP_DEAD = 3  # tries for rows of an owner that is gone
MAX_REPLACES = 32


@dataclass(slots=True, eq=False)
class _Repair:
    pause: float
    tries: int = 0
    reached: RowVersion | None = None


class Rows:
    def __init__(self, kernel: GossipContext) -> None:
        self.kernel = kernel
        self.own = RowLog(kernel.me.id, kernel.me.epoch)
        self.acks = Acks(kernel, self.own)
        self._logs: dict[str, RowLog] = {}
        self._repairs: dict[str, _Repair] = {}
        self._pulling: set[str] = set()
        self._replaces: dict[int, tuple[int, ...]] = {}

    def publish(self, table: str, key: str, value: bytes | None) -> RowVersion:
        """Create, replace, or with None withdraw an own row. An unchanged value is no change. Raises RowTooLarge."""
        config = self.kernel.config
        if not table or len(table) > 255 or not key or len(key) > 255:
            raise ValueError(f"table {table!r} and key {key!r} must have 1 to 255 characters")
        if value is not None and len(value) > config.value_limit:
            raise RowTooLarge(
                f"row {key!r} of table {table!r} has {len(value)} bytes, the limit is {config.value_limit}"
            )
        if value is not None and self.own.size + len(value) > config.own_bytes_limit:
            raise RowTooLarge(
                f"row {key!r} of table {table!r} would take this node's rows over {config.own_bytes_limit} bytes in all"
            )
        old = self.own.entries.get((table, key))
        if (old.value if old is not None else None) == value:
            return RowVersion(self.own.epoch, old.sequence) if old is not None else self.own.version
        return self._write(table, key, value)

    def baseline(self) -> RowVersion:
        """All rows that this process will have from the start are published: those of an earlier process may go."""
        return self._write(*BASELINE, b"")

    def _write(self, table: str, key: str, value: bytes | None) -> RowVersion:
        kernel = self.kernel
        record, before = self.own.write(table, key, value)
        if before and kernel.queue.cancel(("row", self.own.owner, before)):
            replaced = (*self._replaces.pop(before, ()), before)[-MAX_REPLACES:]
            record = m.Record(record.owner, record.epoch, record.seq, table, key, value, replaced)
            self._replaces[record.seq] = replaced
            if len(self._replaces) > 1024:
                self._replaces = {n: r for n, r in self._replaces.items() if ("row", self.own.owner, n) in kernel.queue}
        self.own.trim(kernel.config.tombstone_limit)
        self._own_moved()
        if not kernel.broadcast(("row", self.own.owner, record.seq), "", Rank.OWN, record):
            kernel.show_header()
        if (table, key) != BASELINE:
            kernel.effects.append(RowsChanged())
        return self.own.version

    def heard_of_ours(self, epoch: int, sequence: int) -> None:
        """A peer remembers rows of ours with this version. If they are later than ours, they are forged or of a process
        whose clock was ahead. Then ours must be later still."""
        if (epoch, sequence) > self.own.version:
            self.restamp(epoch + 1)

    def restamp(self, epoch: int) -> None:
        """Our rows are those of a process with this epoch from now on, which makes all earlier ones void."""
        kernel = self.kernel
        if epoch <= self.own.epoch:
            return
        kernel.me.epoch = epoch
        self.own.restamp(epoch)
        self.acks.reset()
        self._own_moved()
        kernel.announce_anew(epoch)

    def _own_moved(self) -> None:
        self.kernel.row_sequence = self.own.watermark
        self.kernel.update_own_digest()

    def rows(self, table: str) -> list[Row]:
        """Visible rows of all owners, by owner and key."""
        found = list(self.own.rows(table))
        for owner, log in self._logs.items():
            if self._visible(owner):
                found.extend(log.rows(table))
        found.sort(key=lambda row: (row.owner, row.key))
        return found

    def log(self, owner: str) -> RowLog | None:
        return self.own if owner == self.own.owner else self._logs.get(owner)

    def logs(self) -> list[RowLog]:
        return [self.own, *self._logs.values()]

    def snapshot(self) -> dict[str, RowVersion]:
        return {owner: log.version for owner, log in self._logs.items()}

    def _visible(self, owner: str) -> bool:
        return self.kernel.members.get_live(owner) is not None

    def member_changed(self, id: str) -> None:
        """A member appeared, came back, or is gone: its rows are shown or hidden."""
        self.acks.members_changed()
        log = self._logs.get(id)
        self._update_digest(id)
        if log is not None and (log.entries or log.watermark):
            self.kernel.effects.append(RowsChanged())

    def process(self, id: str, epoch: int) -> None:
        """That member runs as this process now."""
        self.acks.forget_peer(id)
        log = self._logs.get(id)
        if log is not None:
            self._switch(log, epoch)
        self._update_digest(id)

    def forget(self, id: str) -> None:
        self._logs.pop(id, None)
        self._repairs.pop(id, None)
        self.acks.forget_owner(id)

    def orphans(self) -> list[str]:
        return [owner for owner in self._logs if self.kernel.members.get(owner) is None]

    def _log(self, owner: str) -> RowLog | None:
        """The log of that owner, made when missing: rows may arrive before their owner is known."""
        log = self._logs.get(owner)
        if log is None:
            peer = self.kernel.members.get(owner)
            if peer is None and len(self._logs) > len(self.kernel.members) + self.kernel.config.unknown_limit:
                return None
            log = self._logs[owner] = RowLog(owner, peer.epoch if peer is not None else 0)
        return log

    def _switch(self, log: RowLog, epoch: int) -> None:
        if not log.switch(epoch):
            return
        if not self._visible(log.owner):
            log.drop_stale()  # its host was gone: nothing on screen to keep from blinking, and those tasks ended
        else:
            self.kernel.timers.after(self.kernel.config.takeover_grace, self._end_grace, log, epoch)

    def _end_grace(self, log: RowLog, epoch: int) -> None:
        if log.epoch == epoch and log.drop_stale() and self._visible(log.owner):
            self.kernel.effects.append(RowsChanged())

    def _update_digest(self, owner: str) -> None:
        kernel = self.kernel
        peer = kernel.members.get_live(owner)
        if peer is None:
            kernel.digest.drop(owner)
        else:
            log = self._logs.get(owner)
            watermark = log.watermark if log is not None and log.epoch == peer.epoch else 0
            kernel.digest.put(owner, peer.info, peer.epoch, watermark)

    def on_record(self, record: m.Record, sender: str) -> None:
        kernel = self.kernel
        if record.owner == self.own.owner:
            self.heard_of_ours(record.epoch, record.seq)
            return
        log = self._log(record.owner)
        if log is None:
            return
        self._switch(log, record.epoch)
        if not log.merge_record(record):
            return
        kernel.counters["rows_received"] += 1
        for old in record.replaces:
            kernel.queue.cancel(("row", record.owner, old))
        skip = frozenset((sender, record.owner))
        kernel.broadcast(("row", record.owner, record.seq), "", Rank.RELAYED, record, skip)
        self._after_merge(log)

    def on_delta(self, delta: m.Delta) -> None:
        if delta.owner == self.own.owner:
            self.heard_of_ours(delta.epoch, delta.upto)
            return
        log = self._log(delta.owner)
        if log is None:
            return
        self._switch(log, delta.epoch)
        if log.merge_delta(delta):
            self.kernel.counters["rows_repaired"] += len(delta.rows)
            self._after_merge(log)

    def _after_merge(self, log: RowLog) -> None:
        log.trim(self.kernel.config.tombstone_limit)
        self._update_digest(log.owner)
        # Also without a visible change: the host acknowledges versions.
        if self._visible(log.owner):
            self.kernel.effects.append(RowsChanged())
        self._repair(log)

    def on_pull(self, pull: m.Pull, to: Address | None) -> list[m.Message]:
        """Answer by packet to that address. Without an address, return the answer for the stream."""
        log = self.log(pull.owner)
        if log is self.own:
            self.heard_of_ours(pull.epoch, pull.have)
        if log is None or log.version <= (pull.epoch, pull.have):
            return []
        delta = log.delta_since(pull.epoch, pull.have)
        if to is None:
            return [delta]
        if len(m.encode(delta)) + m.PACKET_FRAME <= self.kernel.room():
            self.kernel.send(to, delta)
        else:
            self.kernel.send(to, m.TooBig(pull.owner))
        return []

    def on_too_big(self, owner: str, sender: Peer) -> None:
        log = self._logs.get(owner)
        if log is None or not log.behind or owner in self._pulling or len(self._pulling) >= MAX_PULLS:
            return
        self._pulling.add(owner)
        pull = m.Pull(owner, log.epoch, log.watermark)
        self.kernel.open_stream(StreamKind.PULL, sender.address, sender.id, [pull])

    def pull_ended(self, request: bytes) -> None:
        for message in m.unpack(request, m.STREAM_FRAME)[1]:
            if isinstance(message, m.Pull):
                self._pulling.discard(message.owner)

    def heard_version(self, owner: str, epoch: int, sequence: int) -> None:
        """A reliable source says that the owner's rows have this version."""
        if owner == self.own.owner:
            self.heard_of_ours(epoch, sequence)
        elif sequence and (log := self._log(owner)) is not None:
            log.heard = max(log.heard, RowVersion(epoch, sequence))
            self._repair(log)

    def correct(self, owner: Peer, epoch: int) -> None:
        """The owner speaks as this process. It must hear of rows that we know of a later one: they are forged."""
        log = self._logs.get(owner.id)
        if log is not None and log.epoch > epoch:
            self.kernel.tell(owner, m.Pull(owner.id, log.epoch, log.watermark))

    def _repair(self, log: RowLog) -> None:
        if log.behind and log.owner not in self._repairs:
            repair = self._repairs[log.owner] = _Repair(self.kernel.config.repair_delay)
            self.kernel.timers.after(repair.pause, self._ask, log.owner, repair)

    def _ask(self, owner: str, repair: _Repair) -> None:
        kernel = self.kernel
        if self._repairs.get(owner) is not repair:
            return
        log = self._logs.get(owner)
        holder = kernel.members.get_live(owner)
        gone = holder is None
        if log is not None and log.version != repair.reached:
            repair.reached, repair.tries = log.version, 0
        if log is None or not log.behind or repair.tries >= (GIVE_UP_DEAD if gone else GIVE_UP):
            if log is not None and gone:
                log.heard = log.version  # nobody left to know more
            elif log is not None and log.behind:
                log.doubt()
                kernel.timers.after(kernel.config.takeover_grace, self._end_grace, log, log.epoch)
            del self._repairs[owner]
            return
        if holder is None or repair.tries % 3 == 2:
            picked = kernel.members.pick(1, {owner})
            holder = picked[0] if picked else None
        if holder is not None:
            kernel.counters["pulls"] += 1
            kernel.tell(holder, m.Pull(owner, log.epoch, log.watermark))
        repair.tries += 1
        repair.pause = min(repair.pause * 2, kernel.config.repair_max)
        kernel.timers.after(repair.pause, self._ask, owner, repair)

    def held(self) -> dict[str, int]:
        rows = sum(1 for log in self.logs() for entry in log.entries.values() if entry.value is not None)
        return {
            "rows": rows,
            "owners": len(self._logs) + 1,
            "repairs": len(self._repairs),
            "pulls_running": len(self._pulling),
        }
