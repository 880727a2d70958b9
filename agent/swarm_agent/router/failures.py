"""Finds the listeners whose tasks fail every request, from the counters of HAProxy's servers (pure)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from swarm_agent.model.routing.answer_checks import Silence, Tally
from swarm_agent.model.routing.routes import PORT, PROTOCOL

from .plan import Server

IN_A_ROW = 5  # failures that condemn a task that has worked
MEMORY = 600.0  # seconds after the last failure until a task counts as working again

_COLUMNS = ("hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx", "hrsp_5xx", "eresp", "econ", "stot", "scur")


class _Answers(NamedTuple):
    good: int = 0
    refusals: int = 0  # 4xx
    errors: int = 0  # 5xx
    invalid: int = 0
    unconnected: int = 0


@dataclass(slots=True)
class _Streak:
    """A task's answers since its last good one."""

    answers: _Answers = field(default_factory=_Answers)
    has_worked: bool = False
    last: float = 0.0


class Failures:
    """Servers are known by name, so the routes of a listener count together. `silences` are by task id."""

    def __init__(self) -> None:
        self._totals: dict[tuple[str, str, str], _Answers] = {}
        self.silences: dict[str, Silence] = {}
        self.balances: dict[tuple[str, str, str], int] = {}  # each server's ended requests minus its answers
        self._streaks: dict[str, _Streak] = {}

    def add(self, pid: str, servers: str, now: float) -> dict[str, Tally]:
        """Add an answer to `show stat`. Returns each task's requests since the last one, by its id."""
        head, *lines = servers.splitlines() or [""]
        columns = [head.split(",").index(name) for name in _COLUMNS] if lines else []
        totals, growth = {}, dict[str, _Answers]()
        self.silences, self.balances = {}, {}
        for row in (line.split(",", max(columns) + 1) for line in lines):
            *counts, sent, still_open = (int(row[index] or 0) for index in columns)
            key, task_id = (pid, row[0], row[1]), row[1].partition(".")[0]
            unanswered = max(sent - sum(counts), 0)
            silence = Silence(sent, unanswered, abandoned=max(unanswered - still_open, 0))
            self.silences[task_id] = self.silences.get(task_id, Silence()) + silence
            self.balances[key] = sent - still_open - sum(counts[:5])
            totals[key] = _Answers(sum(counts[:3]), *counts[3:])
            parts = zip(growth.get(row[1], _Answers()), totals[key], self._totals.get(key, _Answers()), strict=True)
            growth[row[1]] = _Answers(*(so_far + max(0, total - before) for so_far, total, before in parts))
        self._totals = totals
        self._streaks = {name: _next(self._streaks.get(name, _Streak()), new, now) for name, new in growth.items()}
        tallies: dict[str, Tally] = {}
        for name, new in growth.items():
            task_id, failed = name.partition(".")[0], new.errors + new.invalid + new.unconnected
            tallies[task_id] = tallies.get(task_id, Tally()) + Tally(sum(new), failed)
        return tallies

    def is_suspect(self, server: Server) -> bool:
        """Whether the task has had requests, and has never given a good answer."""
        streak = self._streaks.get(server.name)
        return streak is not None and not streak.has_worked and any(streak.answers)

    def problems(self, listeners: Mapping[str, Sequence[Server]]) -> dict[str, str]:
        """A likely cause for each listener of which all tasks that have had requests fail."""
        found = {}
        for key, servers in listeners.items():
            streaks = ((server, self._streaks.get(server.name, _Streak())) for server in servers)
            causes = [_cause(server, it) for server, it in streaks if it.has_worked or any(it.answers)]
            if causes and all(causes):
                found[key] = causes[0]
        return found


def _next(streak: _Streak, new: _Answers, now: float) -> _Streak:
    if new.good:
        return _Streak(has_worked=True)
    if new.refusals:  # the server works, unless it refuses plain HTTP; connections.py tests that
        return _Streak(_Answers(refusals=1), streak.has_worked, now)
    if any(new):
        return _Streak(_Answers(*map(sum, zip(streak.answers, new, strict=True))), streak.has_worked, now)
    return streak if now < streak.last + MEMORY else _Streak(has_worked=streak.has_worked)


def _cause(server: Server, streak: _Streak) -> str:
    answers, port = streak.answers, server.port
    is_new = not (streak.has_worked or answers.refusals or answers.errors)
    if is_new and (answers.invalid or (answers.unconnected and server.protocol != "http")):
        return f"the tasks do not answer in the protocol {server.protocol} on port {port}; check {PROTOCOL} and {PORT}"
    if answers.errors + answers.invalid + answers.unconnected < IN_A_ROW:
        return ""
    if answers.unconnected > answers.errors + answers.invalid:
        return f"the tasks no longer accept connections on port {port}; see their logs, and run netcheck.yml"
    what = "status 5xx" if answers.errors >= answers.invalid else "no valid answer"
    return f"the tasks gave {what} to all recent requests; see their logs"
