"""Keeps the earlier values of stored variables.

Each variable has its own limits. So a pipeline that sets one variable on each run only expires that variable's values.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from swarm_agent.model.limits import KIB
from swarm_agent.model.stack.variables import Variable, VariableRecord, VariableValue
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

VARIABLE_RECORDS = 10
VARIABLE_BYTES = 256 * KIB  # two of the largest values
STACK_BYTES = 2048 * KIB  # more than the largest change
CLUSTER_RECORDS = 20_000
_RECORD_BYTES = 400  # what a record costs besides its value
_MOST_DELETIONS = 2000  # they fit into one log entry


def list_records(view: Reader, stack: str) -> list[VariableRecord]:
    """Return a stack's records, oldest first."""
    return sorted(view.find(VariableRecord, stack=stack), key=lambda it: (it.change, it.name))


def plan_records(
    view: Reader, stack: str, before: Mapping[str, Variable], after: Mapping[str, VariableValue], user: str
) -> list[VariableRecord]:
    """Return a record for each variable whose value differs."""
    names = before.keys() ^ after.keys()
    names |= {name for name in before.keys() & after.keys() if before[name].data != after[name].data}
    if not names:
        return []
    number = max((it.change for it in view.find(VariableRecord, stack=stack)), default=0) + 1
    common = VariableRecord(stack=stack, change=number, count=len(names), action="added", user=user)
    records = []
    for index, name in enumerate(sorted(names)):
        record = replace(common, id=f"{stack}/{number}/{index}", name=name)
        if (old := before.get(name)) is not None:
            record = replace(record, action="changed" if name in after else "removed")
            record = replace(record, data=old.data, files=old.files, set_by=old.user, set_at=old.updated_at)
        records.append(record)
    return records


def store_records(tx: Tx, records: list[VariableRecord]) -> None:
    """Store records of one change, and delete those that expire."""
    if not records:
        return
    for record in records:
        tx.create(record)
    stack = records[0].stack
    existing = {it.name for it in tx.find(Variable, stack=stack)}
    for record in find_expired(list_records(tx, stack), existing):
        tx.delete(VariableRecord, record.id)


def find_expired(records: list[VariableRecord], existing: Collection[str]) -> list[VariableRecord]:
    """Return the records that exceed a limit. `records` is oldest first, and the newest change always stays."""
    newest = records[-1].change
    counts, sizes = Counter[str](), Counter[str]()
    expired, kept, depths = [], [], {}
    for record in reversed(records):
        counts[record.name] += 1
        sizes[record.name] += _measure_record(record)
        depths[record.id] = counts[record.name]
        fits = counts[record.name] <= VARIABLE_RECORDS and sizes[record.name] <= VARIABLE_BYTES
        if fits or record.change == newest:
            kept.append(record)
        else:
            expired.append(record)
    changed_now = {it.name for it in kept if it.change == newest}

    def rank_record(record: VariableRecord) -> tuple[int, int]:
        """Rank a record of a full stack. The lowest goes first."""
        if record.name in changed_now and depths[record.id] > 2:
            return 0, record.change
        if record.name not in existing:
            return 1, record.change
        return 2 if depths[record.id] > 1 else 3, record.change

    excess = sum(map(_measure_record, kept)) - STACK_BYTES
    for record in sorted(kept, key=rank_record):
        if excess > 0 and record.change != newest:
            expired.append(record)
            excess -= _measure_record(record)
    return expired


def _measure_record(record: VariableRecord) -> int:
    return _RECORD_BYTES + len("".join([record.data or "", *record.files]).encode())


def expire_removed_stacks(tx: Tx, spared_stack: str) -> None:
    """Delete the oldest records of stacks without variables while the cluster has too many, as after many previews."""
    records = tx.all(VariableRecord)
    excess = min(len(records) - CLUSTER_RECORDS, _MOST_DELETIONS)
    if excess <= 0:
        return
    living = {spared_stack, *(it.stack for it in tx.all(Variable))}
    unused = sorted((it for it in records if it.stack not in living), key=lambda it: it.version.index)
    for record in unused[:excess]:
        tx.delete(VariableRecord, record.id)


def purge_values(tx: Tx, stack: str, names: Collection[str]) -> None:
    """Delete the earlier values of these variables. Who changed them and when stays."""
    for record in list_records(tx, stack):
        if record.name in names and record.data is not None:
            tx.update(replace(record, data=None, files=[], purged=True))
