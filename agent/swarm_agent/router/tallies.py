"""Counts the visitors' requests to the old and the new version of a service, from HAProxy's counters (pure).

A crawler can repeat a request that no version answers. So HAProxy also counts by path, and the failures of a path
count only in proportion to the good answers that it has had, from either version. But a crawler only adds requests:
if the usual good answers have ceased, the failures have taken their place, and all of them count.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Container, Iterable, Mapping

from swarm_agent.model.routing.answer_checks import AnswerCheckOrder, AnswerFindings, Tally

HALF_LIFE = 600.0  # seconds after which a past request counts half
BURST = 2.5  # seconds; an outage of two seconds spans this many between two readings
FAILURES_PER_GOOD_ANSWER = 3
NEW_BROKEN_PATHS = 2  # paths that begin to fail in a check and are excused; more point at the new version
CEASED = 12  # good answers have ceased if fewer than one of this many usual ones arrives

_PATH = re.compile(r"key=(\d+:\w+):(\w+):(?=.* conn_cur=(\d+))(?=.* http_req_cnt=(\d+))(?=.* http_fail_cnt=(\d+))")


def parse_paths(table: str, service_id: str) -> dict[str, Tally]:
    """Return the finished requests for each of a service's paths, from the answer to `show table`."""
    paths: dict[str, Tally] = {}
    for path, owner, unfinished, requests, failed in _PATH.findall(table):
        if owner == service_id:
            finished = max(int(requests) - int(unfinished), int(failed))
            paths[path] = paths.get(path, Tally()) + Tally(finished, int(failed))
    return paths


def parse_shared_paths(table: str, service_ids: Iterable[str]) -> dict[str, Tally]:
    """Return the paths with failures, as if these services were one. `table` must also have the other paths."""
    paths: dict[str, Tally] = {}
    for service_id in service_ids:
        for key, tally in parse_paths(table, service_id).items():
            checksum, _, _backend = key.partition(":")
            paths[checksum] = paths.get(checksum, Tally()) + tally
    return {checksum: tally for checksum, tally in paths.items() if tally.failed}


def _measure_broken_share(before: Tally, paths: Mapping[str, Tally]) -> float:
    """Return the share of the past requests that failed on paths which hardly ever worked."""
    failed = sum(tally.failed for tally in paths.values())
    credible = sum(
        min(tally.failed, FAILURES_PER_GOOD_ANSWER * (tally.requests - tally.failed) + 1) for tally in paths.values()
    )
    return before.share * (failed - credible) / failed if failed else 0.0


class RecentPast:
    """The requests that each task has had lately."""

    def __init__(self) -> None:
        self._tasks: dict[str, tuple[float, float, float]] = {}  # requests, failures and seconds
        self._time = 0.0

    def add(self, growth: Mapping[str, Tally], now: float, paused: Container[str] = ()) -> None:
        """Add the requests of all tasks since the last call. A task that is missing is forgotten, and the past of a
        `paused` one stays as it is."""
        elapsed = now - self._time
        weight = 0.5 ** (elapsed / HALF_LIFE)
        earlier, self._tasks, self._time = self._tasks, {}, now
        for task_id, tally in growth.items():
            if task_id in paused:
                self._tasks[task_id] = earlier.get(task_id, (0.0, 0.0, 0.0))
                continue
            requests, failed, seconds = (weight * value for value in earlier.get(task_id, (0.0, 0.0, 0.0)))
            self._tasks[task_id] = (requests + tally.requests, failed + tally.failed, seconds + min(elapsed, HALF_LIFE))

    def forget(self, task_ids: Container[str]) -> None:
        """Drop the past of these tasks. A proxy keeps its tasks when its backend gets a new version."""
        self._tasks = {task_id: past for task_id, past in self._tasks.items() if task_id not in task_ids}

    def sum_up(self, task_ids: Iterable[str]) -> Tally:
        """Return the past of these tasks together."""
        known = [self._tasks[task_id] for task_id in task_ids if task_id in self._tasks]
        return Tally(round(sum(requests for requests, _, _ in known)), round(sum(failed for _, failed, _ in known)))

    def measure_good_rate(self, task_ids: Iterable[str]) -> float:
        """Return the good answers a second of these tasks together."""
        known = (self._tasks[task_id] for task_id in task_ids if task_id in self._tasks)
        return sum((requests - failed) / seconds for requests, failed, seconds in known if seconds)


class AnswerCounts:
    """The counts of one check. `before`: the old tasks' past. `usual_rate`: their good answers a second.
    `paths`: the failing paths at the check's start."""

    def __init__(self, before: Tally, usual_rate: float, paths: Mapping[str, Tally]) -> None:
        self.new = self._old = self._burst = Tally()
        self._before, self._first_paths = before, paths
        self._usual_rate, self._broken_share = usual_rate, _measure_broken_share(before, paths)
        self._first_request: tuple[float, int] | None = None  # to a new task: its time, and the good answers until then
        self._blamed = 0
        self._has_new_task = False
        self._served_since: float | None = None
        self._totals: deque[tuple[float, Tally]] = deque()  # of the last BURST seconds

    def add(self, order: AnswerCheckOrder, growth: Mapping[str, Tally]) -> None:
        """Add the requests of all tasks since the last call."""
        self.new = sum((growth[task_id] for task_id in order.new if task_id in growth), self.new)
        self._has_new_task = self._has_new_task or not growth.keys().isdisjoint(order.new)
        self._old = sum((growth[task_id] for task_id in order.old if task_id in growth), self._old)

    def summarize(self, paths: Mapping[str, Tally], now: float) -> AnswerFindings:
        """Return the counts. `paths`: the paths with failures, as HAProxy has them now."""
        credible = self.new.failed if self._have_good_answers_ceased(now) else self._count_credible(paths)
        self._blamed = max(self._blamed, min(self.new.failed, credible))
        excused = self.new.failed - self._blamed
        self._find_burst(self.new - Tally(excused, excused), now)
        old, before = self._omit_broken_paths(self._old), self._omit_broken_paths(self._before)
        if self._has_new_task and self._served_since is None:
            self._served_since = now
        watched = 0 if self._served_since is None else int(now - self._served_since)
        return AnswerFindings(new=self.new, old=old, before=before, excused=excused, burst=self._burst, watched=watched)

    def _omit_broken_paths(self, old: Tally) -> Tally:
        """A path that the old version always failed must not excuse the new version's failures on other paths."""
        broken = min(int(old.requests * self._broken_share), old.failed)
        return old - Tally(broken, broken)

    def _have_good_answers_ceased(self, now: float) -> bool:
        if not self.new.requests:
            return False
        both = self.new + self._old
        good = both.requests - both.failed
        since, good_before = self._first_request = self._first_request or (now, good)
        return self._usual_rate * (now - since) >= CEASED * (good - good_before + 1)

    def _count_credible(self, paths: Mapping[str, Tally]) -> int:
        """Return the failures since the check's start, without those that a crawler may have caused."""
        credible, unexplained = 0, []
        for path, tally in paths.items():
            earlier = self._first_paths.get(path, Tally()).failed
            failed = tally.failed - earlier if tally.failed >= earlier else tally.failed  # a reload empties the table
            # The old version's failures use up good answers. The table also has those of failed releases.
            good = max(tally.requests - tally.failed - min(earlier, self._before.failed), 0)
            counted = min(failed, FAILURES_PER_GOOD_ANSWER * good + (0 if earlier else 1))
            credible += counted
            if not earlier:
                unexplained.append(failed - counted)
        return credible + sum(sorted(unexplained)[:-NEW_BROKEN_PATHS])

    def _find_burst(self, total: Tally, now: float) -> None:
        self._totals.append((now, total))
        while len(self._totals) > 1 and self._totals[1][0] <= now - BURST:
            self._totals.popleft()
        self._burst = max(self._burst, total - self._totals[0][1], key=lambda tally: tally.failed)
