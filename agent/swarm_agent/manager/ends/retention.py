"""Keeps the records of one service within their bound. Pure.

Nothing is dropped to make room. Two records of the most frequent cause become one, and those closest in time go first.
So a flood folds into itself, and an end that stands alone in its cause or in time keeps its own record.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from swarm_agent.model.service.ends import HOST_FAILURES, EndCause, EndRecord, EndSubject
from swarm_agent.model.times import seconds_between

MAX_RECORDS = 60  # of one service
NEWEST = 10  # records of a cause that are folded last
BURST_SECONDS = 120.0  # equal ends of tasks with shorter pauses share a record from the start


def sort_records(records: Iterable[EndRecord]) -> list[EndRecord]:
    """Return the records, oldest first."""
    return sorted(records, key=lambda it: (it.ended_at, it.run or 0))


def add_record(records: Sequence[EndRecord], new: EndRecord) -> list[EndRecord]:
    """Return the records with one more end. Those that have not changed are the same objects."""
    for old in reversed(records):
        if _is_same_burst(old, new):
            return [*(it for it in records if it is not old), _fold(old, new)]
    grown = [*records, new]
    return _shrink(sort_records(grown)) if len(grown) > MAX_RECORDS else grown


def _is_same_burst(old: EndRecord, new: EndRecord) -> bool:
    if not old.subject == new.subject == EndSubject.TASK or old.facts != new.facts:
        return False
    if (old.service_id, old.spec_version, old.run) != (new.service_id, new.spec_version, new.run):
        return False
    if new.facts.cause in HOST_FAILURES and old.host != new.host:
        return False
    return seconds_between(old.ended_at, new.ended_at) <= BURST_SECONDS


def _shrink(records: list[EndRecord]) -> list[EndRecord]:
    by_cause: dict[tuple[EndSubject, EndCause], list[EndRecord]] = {}
    for record in records:
        by_cause.setdefault((record.subject, record.facts.cause), []).append(record)
    most = max(by_cause.values(), key=len)
    if len(most) == 1:
        return records[1:]
    candidates = most[:-NEWEST] if len(most) > 2 * NEWEST else most
    old, new = min(itertools.pairwise(candidates), key=lambda pair: _measure_distance(*pair))
    return [*(it for it in records if it is not old and it is not new), _fold(old, new)]


def _measure_distance(old: EndRecord, new: EndRecord) -> int:
    """Pauses of a similar length count as equal, so that a regular series folds from its oldest end. Other facts count
    as a pause that is four times as long."""
    minutes = round(seconds_between(old.ended_at, new.first_at) / 60)
    return minutes.bit_length() + (2 if old.facts != new.facts else 0)


def _fold(old: EndRecord, new: EndRecord) -> EndRecord:
    """Return one record for both, with the id of `old`."""
    first = min(old, new, key=lambda it: it.first_at)
    return replace(
        max(new, old, key=lambda it: it.ended_at),
        id=old.id,
        version=old.version,
        count=old.count + new.count,
        first_at=first.first_at,
        first_task_id=first.first_task_id,
        varies=old.varies or new.varies or old.facts != new.facts,
    )
