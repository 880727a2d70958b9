"""Deletes the records that are older than a week, and bounds their number in the cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from swarm_agent.manager.reconcile.key_loop import Clock
from swarm_agent.manager.reconcile.single_loop import BackgroundLoop
from swarm_agent.model.objects import Service
from swarm_agent.model.service.ends import CRASHES, EndRecord, EndSubject
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .retention import NEWEST, sort_records

KEPT_FOR = 7 * 86400 * SECOND
MAX_TOTAL = 10_000
PERIOD = 600.0  # seconds


def choose_expired(view: Reader, now: int, most: int = MAX_TOTAL) -> list[str]:
    """Return the ids of the records to delete. An existing job keeps its last runs, however rarely it runs."""
    oldest, expired, kept = rfc3339(now - KEPT_FOR), [], []
    runs: Counter[tuple[str, bool]] = Counter()
    for record in reversed(sort_records(view.all(EndRecord))):
        if record.subject is EndSubject.RUN and view.get(Service, record.service_id) is not None:
            series = record.service_id, record.run is None  # missed runs must not displace the last real one
            runs[series] += 1
            if runs[series] <= NEWEST:
                continue
        if record.ended_at < oldest:
            expired.append(record.id)
        else:
            kept.append(record)
    return expired + _rank_by_worth(kept)[most:]


def _rank_by_worth(newest_first: Sequence[EndRecord]) -> list[str]:
    """Return the ids. The last ones are of the stacks with the most records, and there a crash goes after all else."""
    taken: Counter[str] = Counter()
    ranks = {}
    for record in sorted(newest_first, key=lambda it: it.facts.cause not in CRASHES):
        taken[record.stack] += 1
        ranks[record.id] = taken[record.stack]
    return sorted(ranks, key=ranks.__getitem__)


class EndSweeper(BackgroundLoop):
    """Runs on the leader."""

    NAME = "end-sweeper"

    def __init__(self, store: Store, *, clock: Clock) -> None:
        super().__init__(every=PERIOD)
        self._store, self._clock = store, clock

    async def reconcile(self) -> None:
        await self._store.update_in_parts(choose_expired(self._store.view(), self._clock()), _delete_records)


def _delete_records(tx: Tx, ids: Sequence[str]) -> None:
    for id_ in ids:
        if tx.get(EndRecord, id_) is not None:
            tx.delete(EndRecord, id_)
