"""Repairs the times that a leader stored while its clock was ahead.

The control loops compare stored times with each other and with the clock. A time in the future would stop a schedule,
prolong a wait, or make an old task the newest. One rule mends them all: what has happened cannot lie in the future.
Such times move to just before the present, in their order, and each wait keeps the length that it had left.

The rule also holds for a leader whose clock is behind, because nothing says which clock was right. So it changes only
times that decisions depend on. Those of backups and deployments stay, since numbers give their order.

The loops also keep times in memory, so they start again after a repair.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.backup.offsite import Offsite
from swarm_agent.model.backup.proofs import ProofState
from swarm_agent.model.objects import Cluster, Node, Service, Task
from swarm_agent.model.routing.certificates import Certificate
from swarm_agent.model.service.ends import EndRecord
from swarm_agent.model.service.extensions import schedule
from swarm_agent.model.stack.releases import Release, ReleaseStep
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .reconcile.key_loop import Clock
from .reconcile.single_loop import BackgroundLoop

log = logging.getLogger(__name__)

PERIOD = 5.0  # seconds between looks at the clock
TOLERANCE = 60 * SECOND
"""A smaller error passes by itself. Its repair could start a scheduled job twice after each election."""
WRITES = 50  # objects in one transaction

PAST: dict[type[Any], tuple[str, ...]] = {
    Task: ("created_at", "updated_at", "status.timestamp", "update"),
    Service: (
        "updated_at", "scheduled_to", "rebalance", "job_status.last_execution", "update_status.started_at",
        "update_status.completed_at", "answer_check.started_at",
    ),
    Node: ("updated_at", "renewed_at"),
    Volume: ("updated_at", "arriving_since", "move.started_at", "move.phase_at", "last_move.ended_at"),
    BackupState: (
        "updated_at", "scheduled_to", "covered_to", "job.started_at", "offsite.ended_at", "offsite.checked_at",
        "offsite.behind_since", "former_keep.lowered_at",
    ),
    EndRecord: ("started_at", "first_at", "ended_at"),
    Release: ("created_at", "updated_at"),
    ReleaseStep: ("created_at",),
    Offsite: ("claimed_at",),
    ProofState: ("updated_at", "counted_from", "tried_at", "run.started_at"),
    Certificate: ("updated_at",),
    Cluster: ("updated_at", "gossip_changed_at", "recovery.at"),
}  # fmt: skip
"""The fields that say when something happened."""

WAITS: dict[type[Any], tuple[str, ...]] = {
    Task: ("restart_after",),
    BackupState: ("retry_at", "copy_at"),
    Certificate: ("retry_at", "early_retry_at", "advice_at"),
}
"""The fields that say when a wait ends, as RFC 3339 or in nanoseconds."""


def _read(obj: Any, path: str) -> str:
    for name in path.split("."):
        if (obj := getattr(obj, name)) is None:
            return ""
    return str(obj)


def _with(obj: Struct, path: str, value: str) -> Any:
    name, _, rest = path.partition(".")
    return replace(obj, **{name: _with(getattr(obj, name), rest, value) if rest else value})


def _with_schedule(obj: Any) -> Any:
    """A scheduled job that has not run yet counts from its creation."""
    if isinstance(obj, Service) and not obj.scheduled_to and schedule(obj.spec.labels) is not None:
        return replace(obj, scheduled_to=obj.created_at)
    return obj


def times_after(obj: Any, now: str) -> list[str]:
    """The object's past times that lie after `now`."""
    if isinstance(obj, Task) and max(obj.created_at, obj.updated_at, obj.status.timestamp) <= now:
        return []  # each new leader looks at all tasks
    obj = _with_schedule(obj)
    return [stamp for path in PAST[type(obj)] if (stamp := _read(obj, path)) > now]


def repaired(obj: Any, moves: Mapping[str, str], now: int) -> Any:
    """The object with its past times replaced as `moves` says, and with its waits moved along."""
    obj, lead = _with_schedule(obj), 0
    for path in PAST[type(obj)]:
        if (stamp := _read(obj, path)) in moves:
            obj, lead = _with(obj, path, moves[stamp]), max(lead, parse_rfc3339(stamp) - now)
    for name in WAITS.get(type(obj), ()):
        until = getattr(obj, name)
        if isinstance(until, int):
            obj = replace(obj, **{name: max(until - lead, min(until, now))})
        elif until > rfc3339(now):
            obj = replace(obj, **{name: rfc3339(max(parse_rfc3339(until) - lead, now))})
    if isinstance(obj, Task) and obj.attempts:
        obj = replace(obj, attempts=[(min(at, now), number) for at, number in obj.attempts])
    return obj


class ClockRepair(BackgroundLoop):
    """Runs on the leader. It looks at the store after the election, and whenever the clock has been set back.
    `restart` asks for new control loops."""

    NAME = "clock-repair"

    def __init__(self, store: Store, *, clock: Clock, restart: Callable[[], None]) -> None:
        super().__init__(every=PERIOD)
        self._store, self._clock, self._restart = store, clock, restart
        self._last_look = (0, 0.0)  # by the clock, and by the event loop's, which is never set
        self._is_checked = False

    async def start(self) -> None:
        self._last_look = self._clock(), asyncio.get_running_loop().time()
        await super().start()

    async def reconcile(self) -> None:
        now, steady = self._clock(), asyncio.get_running_loop().time()
        # When the last look was, by the present clock. The other loops may have stored right times since.
        looked_at = now - int((steady - self._last_look[1]) * SECOND)
        set_back = self._last_look[0] - looked_at
        if set_back > TOLERANCE:
            log.warning("the clock was set back by %d s", set_back // SECOND)
        if (set_back > TOLERANCE or not self._is_checked) and (await self._repair(looked_at) or set_back > TOLERANCE):
            self._restart()
        self._last_look, self._is_checked = (now, steady), True

    async def _repair(self, before: int) -> bool:
        """Move all times from the future to just before this one. Returns whether there were any."""
        view, now = await self._store.read(), self._clock()
        present = rfc3339(now)
        ahead = {}
        for kind in PAST:
            for obj in view.all(kind):
                if future := times_after(obj, present):
                    ahead[kind, obj.id] = future
        stamps = sorted({stamp for found in ahead.values() for stamp in found})
        if not stamps or parse_rfc3339(stamps[-1]) <= now + TOLERANCE:
            return False
        log.warning("%d stored objects have times in the future, up to %s; correcting them", len(ahead), stamps[-1])
        moves = {stamp: rfc3339(before - len(stamps) + rank) for rank, stamp in enumerate(stamps)}
        keys = sorted(ahead, key=lambda key: min(ahead[key]))  # an interrupted repair keeps the order too
        for start in range(0, len(keys), WRITES):
            await self._store.update(partial(_write, keys[start : start + WRITES], moves))
        return True


def _write(keys: Sequence[tuple[type[Any], str]], moves: Mapping[str, str], tx: Tx) -> None:
    for kind, id_ in keys:
        if (obj := tx.get(kind, id_)) is not None:
            tx.redate(repaired(obj, moves, parse_rfc3339(tx.now)))
