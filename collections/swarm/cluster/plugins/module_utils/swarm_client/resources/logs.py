"""Searches and purges the logs that the hosts keep. The agent's model/stack/logs.py describes the calls."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ClientError

PATH = "/swarm-agent/v1/logs"
GAP, UNREACHABLE, FAILED = "gap", "unreachable", "failed"


class LogLine(NamedTuple):
    """`time` is RFC 3339 in UTC with nine decimals, so times compare as text. `service` is the full name."""

    time: str
    service: str
    slot: int
    task: str
    host: str
    text: str


class Notice(NamedTuple):
    """Why lines are missing. `kind` is GAP, UNREACHABLE or FAILED."""

    kind: str
    text: str
    host: str


class Search:
    """A search that has begun. `query` has the fields of the agent's LogQuery. Raises ClientError, also later.

    `services` are all of the stack that have kept logs. `unkept` are the ids of tasks whose log no host keeps.
    `spans` has each file's task, first time and last time, if the query asks for that.
    `notices` grows while the lines are read."""

    def __init__(self, client: Client, stack: str, **query: object) -> None:
        self._entries = _decode_lines(client.stream("GET", PATH, None, stack=stack, **query))
        sources = next(self._entries)
        self.services: list[str] = sources.get("Services", [])
        self.unkept: list[str] = sources.get("Unkept", [])
        self.spans: list[list[str]] = sources.get("Spans", [])
        self.notices: list[Notice] = []

    def read_lines(self) -> Iterator[LogLine]:
        """Yield the lines in the order of time."""
        for it in self._entries:
            if "Notice" in it:
                self.notices.append(Notice(it["Notice"], it.get("Text", ""), it.get("Host", "")))
            else:
                yield LogLine(it["Time"], it["Service"], it["Slot"], it["Task"], it["Host"], it["Text"])


def _decode_lines(pieces: Iterable[bytes]) -> Iterator[Json]:
    rest = b""
    for piece in pieces:
        *whole, rest = (rest + piece).split(b"\n")
        try:
            entries = json.loads(b"[%s]" % b",".join(filter(None, whole)))
        except ValueError:
            raise ClientError("a host has sent a log line that is not valid JSON") from None
        yield from entries


@dataclass
class LastLines:
    """The last log lines by task id, and notices about missing lines."""

    by_task: dict[str, list[str]] = field(default_factory=dict)
    notices: list[str] = field(default_factory=list)


def read_last_lines(client: Client, stack: str, task_ids: Sequence[str], count: int) -> LastLines:
    """Return the last lines of some tasks, also of removed ones. An error becomes a notice."""
    found = LastLines()
    if not task_ids:
        return found
    try:
        search = Search(client, stack, tasks=",".join(task_ids), tail=count)
        for line in search.read_lines():
            found.by_task.setdefault(line.task, []).append(line.text)
    except ClientError as error:
        found.notices.append(f"cannot read the logs: {error.reason}")
    else:
        is_complete = found.by_task.keys() >= set(task_ids)
        found.notices += [] if is_complete else [notice.text for notice in search.notices]
        for task_id in search.unkept if not search.notices else ():
            found.notices.append(
                f"hosts keep logs only for the log driver json-file; try `swarm logs --task {task_id[:12]}`"
            )
    return found


def purge_logs(client: Client, stack: str) -> Search:
    """Delete a stack's logs. Returns a finished search, whose notices name the hosts that have not done it yet.

    A host answers a search only after the stack's last purge. Raises ClientError."""
    client.delete(PATH, stack=stack)
    confirmation = Search(client, stack, tail=0)
    list(confirmation.read_lines())
    return confirmation
