"""The logs that hosts keep after a task has ended, and their search.

    GET    /swarm-agent/v1/logs?stack=NAME    searches on all hosts; the other parameters are the fields of LogQuery
    DELETE /swarm-agent/v1/logs?stack=NAME    purges the stack's logs
    GET    /swarm-agent/v1/logs/host          the part of one host, which a manager asks for

A search answers with one JSON object on each line. The first is a LogNotice of the kind `sources`. LogLines follow in
the order of time, with more notices between them. Empty lines only show that the search goes on.
"""

from __future__ import annotations

import enum
from typing import ClassVar

from swarm_agent.model.base import Object, always
from swarm_agent.model.message import SessionMessage
from swarm_agent.model.objects import Stored

LONGEST_PATTERN = 1000  # characters
LONGEST_LINE = 4 << 20  # characters; a longer line is returned in parts
MOST_LIMIT = 10_000
MOST_PURGES = 500  # stacks whose last purge waits for absent hosts


class LogQuery(Object, frozen=True):
    """In a URL, lists are separated by commas, and times are seconds since 1970."""

    stack: str = ""  # "": the services without a stack
    services: tuple[str, ...] = ()  # full names
    tasks: tuple[str, ...] = ()  # ids, or their beginnings
    slot: int = 0
    since: int = 0  # nanoseconds since 1970
    until: int = 0
    grep: str = ""  # a regular expression in Python's syntax
    context: int = 0  # lines of the same task around each match
    tail: int | None = None  # the last lines of each task
    limit: int = 0  # the newest lines of each host
    requests: bool = False  # the routers' failed and slow requests, in place of the tasks' output
    spans: bool = False  # the notice `sources` lists the files that have lines since `since`

    def selects_task(self, slot: int, task_id: str) -> bool:
        return self.slot in (0, slot) and task_id.startswith(self.tasks or "")


class LogLine(Object, frozen=True):
    """`time` comes first and has a fixed width, so that encoded lines can be merged without being decoded."""

    time: str = always(str)
    service: str = always(str)
    slot: int = always(int)  # 0 in a global service
    task: str = always(str)  # "" for a request that reached no task
    stream: str = always(str)  # stdout, stderr, request, health or separator
    text: str = always(str)
    host: str = ""  # the manager adds it


class NoticeKind(enum.StrEnum):
    SOURCES = "sources"
    GAP = "gap"  # some lines no longer exist
    UNREACHABLE = "unreachable"  # a host's lines are missing from this answer
    FAILED = "failed"  # a host has ended its search early


class LogNotice(Object, frozen=True):
    """What a reader must know about the lines. The lists belong to the kind `sources`."""

    notice: NoticeKind
    text: str = ""
    host: str = ""
    services: list[str] = []  # all of the stack that have kept logs
    kept: list[str] = []  # from a host: the tasks with a container whose log it keeps
    unkept: list[str] = []  # from a manager: the tasks whose log no answering host keeps, as with another driver
    spans: list[tuple[str, str, str]] = []  # of each file: its task, and the times of its first and last line


class KeptRequest(Object, frozen=True):
    """A failed or slow request, as a router hands it to its host's logs. `text` is one line."""

    time: int  # nanoseconds since 1970
    text: str
    task: str = ""
    slot: int = 0


class LogPurge(Stored, frozen=True):
    """The last order to delete a stack's logs. Its id is the stack's name.

    Each host carries out a `token` once, on all lines that it has by then. So no purge depends on a clock."""

    KIND: ClassVar[str] = "log purge"
    token: str = always(str)
    forgotten: bool = False  # the stack's history went too, so a later stack of this name is not told


class LogOrders(SessionMessage, frozen=True, tag="log-orders"):
    purges: dict[str, str] = {}  # tokens by stack
