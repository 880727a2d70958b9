"""Names the lines that `swarm logs --follow` has missed.

When a reader falls behind by two rotations, the engine skips to its newest file, and tells only its own journal. The
host keeps the skipped files. So lines were dropped if a whole file lies between two lines that arrived in a row.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterable, Iterator, Sequence

from swarm_client.resources.logs import Search
from swarm_client.rules.words import parse_stamp

from .log_streams import EngineLog
from .stack import Stack

BEGINNING, END = "1970-01-01T00:00:00.000000000Z", "9999"  # of a task's log, in place of a line's time
TASKS_AT_ONCE = 100


def find_drops(stamps: Sequence[str], spans: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the neighbours among the sorted `stamps` that have the span of a whole file between them."""
    drops = set()
    for first, last in spans:
        following = bisect.bisect_left(stamps, first)
        if 0 < following < len(stamps) and last < stamps[following]:
            drops.add((stamps[following - 1], stamps[following]))
    return sorted(drops)


def describe_drops(stack: Stack, logs: Iterable[EngineLog], since: float, until: str) -> Iterator[str]:
    """Yield a warning for each drop among the logs' `stamps`, and forget those. Raises ClientError."""
    due = [log for log in logs if len(log.stamps) > 1]
    for start in range(0, len(due), TASKS_AT_ONCE):
        batch = {log.task["ID"]: log for log in due[start : start + TASKS_AT_ONCE]}
        arrived = {task: sorted(log.stamps) for task, log in batch.items()}  # the readers go on adding
        oldest = max(since, parse_stamp(min(stamps[0] for stamps in arrived.values())))
        search = Search(stack.client, stack.name, tasks=",".join(batch), since=oldest, until=until, tail=0, spans=True)
        list(search.read_lines())
        for task, log in batch.items():
            log.stamps[: len(arrived[task])] = arrived[task][-1:]
            spans = [(first, last) for owner, first, last in search.spans if owner == task]
            for before, after in find_drops(arrived[task], spans):
                times = f" --since {before}" * (before != BEGINNING) + f" --until {after}" * (after != END)
                command = f"swarm -p {stack.name} logs --task {task[:12]}{times}"
                yield f"lines of {log.name} were skipped, because they came too fast; `{command}` prints them"
