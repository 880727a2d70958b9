"""Turns HAProxy's counters into totals for each service (pure).

HAProxy counts by slot and starts at zero after a reload. So the totals add up the differences between readings.

HAProxy has no histograms. It counts each response in a table, under the number of digits of the milliseconds, their
first digit, and the route. So "3:2" means 200 to 299 ms.
"""

from __future__ import annotations

import bisect
import csv
import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from swarm_agent.model.routing.traffic import BOUNDS as BOUNDS

CLASSES = ("1xx", "2xx", "3xx", "4xx", "5xx")

TIMES = "0 1:0\n" + "".join(
    f"{digit * 10**zeros}:{(digit + 1) * 10**zeros - 1} {zeros + 1}:{digit}\n"
    for zeros in range(7)
    for digit in range(1, 10)
)
"""HAProxy's map from ranges of milliseconds to their keys."""

_ENTRY = re.compile(r"key=((\d):(\d):\w+:(\w+):\S*) .*http_req_cnt=(\d+)")
_PLAIN_KEY = re.compile(r"[\w:.-]+")
_WRAP = 1 << 32  # the table's counters have 32 bits


@dataclass(slots=True)
class Traffic:
    """What this host has routed to a service since the agent started.

    `responses` includes the router's own 502, 503 and 504. `latency` counts the tasks' responses by the time until
    their headers: one count for each of BOUNDS, and one for slower responses. `seconds` estimates the sum of these
    times. `unanswered` requests ended without a status.
    """

    service_name: str = ""
    responses: dict[str, int] = field(default_factory=lambda: dict.fromkeys(CLASSES, 0))
    retries: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    latency: list[int] = field(default_factory=lambda: [0] * (len(BOUNDS) + 1))
    seconds: float = 0.0
    unanswered: int = 0


class Statistics:
    """`services` has the totals by service id."""

    def __init__(self) -> None:
        self.services: dict[str, Traffic] = {}
        self._pid = ""
        self._last: dict[tuple[str, str], int] = {}

    def add(self, pid: str, backends: str, table: str, owners: Mapping[str, str]) -> None:
        """Add a reading: the answers to `show stat` and `show table`. `owners` has the service id of each backend in
        use. The first reading only sets the baseline, because its slots may have had other owners."""
        first = not self._pid
        if pid != self._pid:
            self._pid, self._last = pid, {}
        known = {} if first else {id_: self.services.get(id_) or Traffic() for id_ in owners.values()}
        for row in csv.DictReader(backends.removeprefix("# ").splitlines()):
            if row["stot"] != "0":
                self._add_backend(row, known.get(owners.get(row["pxname"], "")) or Traffic())
        for key, digits, digit, service_id, count in _ENTRY.findall(table):
            new = self._growth(service_id, key, int(count)) % _WRAP
            if service_id in known:
                _add_latency(known[service_id], int(digits), int(digit), new)
        self.services = known or {id_: Traffic() for id_ in owners.values()}

    def list_obsolete_keys(self, table: str) -> list[str]:
        """Return the table's keys of services without a route. They are safe to use in a command."""
        obsolete = (key for key, _, _, service_id, _ in _ENTRY.findall(table) if service_id not in self.services)
        return list(filter(_PLAIN_KEY.fullmatch, obsolete))

    def forget_key(self, key: str) -> None:
        """Call it when HAProxy has deleted the key."""
        self._last.pop((key.split(":")[3], key), None)

    def _add_backend(self, row: Mapping[str, str], traffic: Traffic) -> None:
        def growth(column: str) -> int:
            return max(0, self._growth(row["pxname"], column, int(row[column] or 0)))

        for name in CLASSES[:-1]:
            traffic.responses[name] += growth(f"hrsp_{name}")
        failed = int(row["hrsp_5xx"] or 0) - int(row["dreq"] or 0)  # only maintenance denies requests (pages.py)
        traffic.responses["5xx"] += self._measure_rise(row["pxname"], "failed", failed)
        traffic.retries += growth("wretr") + growth("wredis")
        traffic.bytes_in += growth("bin")
        traffic.bytes_out += growth("bout")
        if row["mode"] == "http":
            answered = sum(int(row[f"hrsp_{name}"]) for name in (*CLASSES, "other"))
            unanswered = int(row["stot"]) - int(row["scur"]) - answered
            traffic.unanswered += self._measure_rise(row["pxname"], "unanswered", unanswered)

    def _measure_rise(self, backend: str, name: str, difference: int) -> int:
        """Return the growth of a difference of counters. It can fall for a moment, because a reading is not atomic."""
        return self._growth(backend, name, max(difference, self._last.get((backend, name), 0)))

    def _growth(self, subject: str, counter: str, value: int) -> int:
        before, self._last[subject, counter] = self._last.get((subject, counter), 0), value
        return value - before


def _add_latency(traffic: Traffic, digits: int, digit: int, count: int) -> None:
    middle = (digit + 0.5) * 10 ** (digits - 1) / 1000
    traffic.latency[bisect.bisect(BOUNDS, middle)] += count
    traffic.seconds += middle * count
