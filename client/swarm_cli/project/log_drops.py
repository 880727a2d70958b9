"""Names the lines that `swarm logs --follow` has missed.

When a reader falls behind by two rotations, the engine skips to its newest file, and tells only its own journal. The
host keeps the skipped files. So lines were dropped if a whole file lies between two lines that arrived in a row.
A task can also come and go between two looks for new tasks; then the host has files of a task that nobody has read.
"""

from __future__ import annotations

import bisect
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from swarm_client.resources.logs import Search
from swarm_client.rules.words import parse_stamp

from .log_streams import EngineLog

BEGINNING = "1970-01-01T00:00:00.000000000Z"  # of a task's log, in place of a line's time
END = "9999-01-01T00:00:00.000000000Z"
TASKS_AT_ONCE = 100
ROUND = 5.0  # seconds between two looks for tasks that nobody has read


def find_drops(stamps: Sequence[str], spans: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the neighbours among the sorted `stamps` that have the span of a whole file between them."""
    drops = set()
    for first, last in spans:
        following = bisect.bisect_left(stamps, first)
        if 0 < following < len(stamps) and last < stamps[following]:
            drops.add((stamps[following - 1], stamps[following]))
    return sorted(drops)


class DropWatch:
    """Checks the logs of one follower. `search` begins its search, with the given parameters changed."""

    def __init__(self, stack: str, logs: Mapping[str, EngineLog], search: Callable[..., Search], since: float) -> None:
        self._stack, self._search, self._since = stack, search, since
        self._watched = dict(logs)  # a log stays here after its task, until its reader has ended
        self._listed, self._known = logs, set(logs)
        self._suspects: set[str] = set()  # they get a round in which to appear
        self._looked_at = time.time()

    def note(self, logs: Mapping[str, EngineLog]) -> None:
        """Take the present logs, before a new one is read."""
        for task in logs.keys() - self._known:
            logs[task].stamps.append(BEGINNING)
        self._listed = logs
        self._watched.update(logs)
        self._known.update(logs)

    def check(self) -> Iterator[str]:
        """Yield the new warnings. It may run in another thread than `note`. Raises ClientError."""
        watched = dict(self._watched)
        gone = [task for task, log in watched.items() if task not in self._listed and not log.is_read]
        for task in gone:
            watched[task].stamps.append(END)
        due = [log for log in watched.values() if len(log.stamps) > 1]
        for start in range(0, len(due), TASKS_AT_ONCE):
            yield from self._check_files({log.task["ID"]: log for log in due[start : start + TASKS_AT_ONCE]})
        for task in gone:
            del self._watched[task]
        if (now := time.time()) >= self._looked_at + ROUND:
            for task in sorted(self._suspects - self._known):
                yield f"a task was removed before its lines were read; {self._advise(task, BEGINNING, END)}"
            self._suspects, self._looked_at = {task for task, _, _ in self._read_spans(self._looked_at)}, now

    def _check_files(self, logs: Mapping[str, EngineLog]) -> Iterator[str]:
        arrived = {task: sorted(log.stamps) for task, log in logs.items()}  # the readers go on adding
        spans = self._read_spans(parse_stamp(min(stamps[0] for stamps in arrived.values())), tasks=",".join(logs))
        for task, log in logs.items():
            log.stamps[: len(arrived[task])] = arrived[task][-1:]
            own = [(first, last) for owner, first, last in spans if owner == task]
            for before, after in find_drops(arrived[task], own):
                yield f"lines of {log.name} came too fast and were skipped; {self._advise(task, before, after)}"

    def _read_spans(self, since: float, **query: str) -> list[list[str]]:
        search = self._search(since=f"{max(since, self._since):.6f}", tail=0, spans=True, **query)
        list(search.read_lines())
        return search.spans

    def _advise(self, task: str, before: str, after: str) -> str:
        since, until = "" if before == BEGINNING else f" --since {before}", "" if after == END else f" --until {after}"
        return f"`swarm -p {self._stack} logs --task {task[:12]}{since}{until}` prints those that are kept"
