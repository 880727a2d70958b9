"""Reads what services, hosts and volumes use. `swarm stats` and swarm_stats_info both call it."""

from __future__ import annotations

import time
from collections.abc import Sequence

from ..api.client import Client
from ..api.errors import ClientError
from ..api.schema import UsageReport
from ..rules.typed_times import parse_time
from ..rules.values import SECOND

PATH = "/swarm-agent/v1/usage"
SERVICES, REQUESTS, HOSTS, VOLUMES = "services", "requests", "hosts", "volumes"
DEFAULT_SINCE = "24h"
LONGEST = 31 * 86400  # seconds
FINE_POINTS = 750  # a month in hours


def parse_since(typed: str) -> int:
    """Return how many seconds ago a typed time is. Raises ClientError."""
    now = time.time()
    try:
        seconds = round(now - parse_time(typed, now).start / SECOND)
    except ValueError as error:
        raise ClientError(str(error)) from None
    if seconds <= 0:
        raise ClientError(f"{typed!r} is not in the past")
    if seconds > LONGEST:
        raise ClientError(f"{typed!r} is too long ago: hosts keep their usage for 31 days")
    return seconds


def read_usage(
    client: Client, parts: Sequence[str], seconds: int = 0, points: int = 0, stack: str = "", names: Sequence[str] = ()
) -> UsageReport:
    """Return the present figures, and with `seconds` their history in about `points` steps. Raises ClientError."""
    query = {"of": ",".join(parts), "seconds": seconds, "points": points}
    report: UsageReport = client.get(PATH, **query, stack=stack or None, names=",".join(names) or None)
    return report


def read_named_usage(
    client: Client, part: str, seconds: int, points: int, stack: str, names: Sequence[str], project: str = ""
) -> UsageReport:
    """Like `read_usage` for one part, but each name must be known. It may omit the prefix of `stack` or `project`."""
    prefix = "" if part == HOSTS else stack or project
    meanings = {name: [f"{prefix}_{name.replace('.', '-')}", f"{prefix}_{name}", name] for name in names}
    asked = {it for options in meanings.values() for it in (options if prefix else options[-1:])}
    report = read_usage(client, [part], seconds, points, stack, [] if part == HOSTS else sorted(asked))
    rows = report["Hosts"] if part == HOSTS else report["Volumes"] if part == VOLUMES else report["Services"]
    if stack and not rows and not names and part != VOLUMES:
        raise ClientError("; ".join([f"stack {stack} has no service, and no figures in this time", *report["Missing"]]))
    if not names:
        return report
    known, chosen = {row["Name"] for row in rows}, set()
    for name, options in meanings.items():
        if not (found := [it for it in options if it in known]):
            kind = {HOSTS: "host", VOLUMES: "managed volume"}.get(part, "service")
            where = f" in stack {stack}" if stack else ""
            cause = "; ".join([f"no {kind} {name}{where} has figures in this time", *report["Missing"]])
            raise ClientError(
                cause, remedy="name a stack with -p, or a host with --hosts" * (kind == "service" and not stack)
            )
        chosen.add(found[0])
    rows[:] = [row for row in rows if row["Name"] in chosen]
    report["Disks"] = [disk for disk in report["Disks"] if disk["Host"] in chosen]
    return report
