"""The search of kept logs: a manager asks all hosts, and merges their answers. model/stack/logs.py has the format."""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import re
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Mapping
from functools import partial
from operator import itemgetter

import msgspec

from swarm_agent.model.errors import NOT_IN_SWARM, BadRequest, ClusterError, Unavailable
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.stack.logs import (
    LONGEST_LINE,
    LONGEST_PATTERN,
    MOST_LIMIT,
    LogLine,
    LogNotice,
    LogPurge,
    LogQuery,
    NoticeKind,
)
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.store.view import Reader
from swarm_agent.system.background import end
from swarm_agent.system.engine import EngineGone, EngineHttp
from swarm_client.rules.patterns import MOST_CONTEXT

from .context import LocalContext
from .message import Request, Stream

JSON_LINES = "application/x-ndjson"
SILENCE = 30.0  # seconds without a byte from a host; one that searches sends empty lines
LONGEST_ENCODED = 7 * LONGEST_LINE  # JSON needs up to six bytes for a character
PURGE_IS_NEWS = 7 * 24 * 3600 * SECOND

_LINE_START = b'{"Time":"'
_TIME_END = len(_LINE_START + b"2026-01-31T14:00:00.000000000")
_time_of: Callable[[bytes], bytes] = itemgetter(slice(_TIME_END))


def read_query(request: Request, *also: str) -> LogQuery:
    """Parse a search's parameters. `also` names further ones that the caller reads. Raises BadRequest."""
    given = request.query
    if unknown := sorted(given.keys() - {*LogQuery.__struct_fields__, *also}):
        raise BadRequest(f"a search of logs has no parameter {unknown[0][:40]!r}")
    if "stack" not in given:
        raise BadRequest("name the stack with ?stack=NAME; it is empty for the services without a stack")
    query = LogQuery(
        stack=given["stack"],
        services=tuple(filter(None, given.get("services", "").split(","))),
        tasks=tuple(filter(None, given.get("tasks", "").split(","))),
        slot=_read_number(request, "slot"),
        since=_read_time(request, "since"),
        until=_read_time(request, "until"),
        grep=given.get("grep", ""),
        context=_read_number(request, "context"),
        tail=None if given.get("tail", "all") == "all" else _read_number(request, "tail"),
        limit=_read_number(request, "limit"),
        requests=request.flag("requests"),
        spans=request.flag("spans"),
    )
    if len(query.grep) > LONGEST_PATTERN:
        raise BadRequest(f"a pattern may have up to {LONGEST_PATTERN} characters")
    if query.limit > MOST_LIMIT:
        raise BadRequest(f"limit may be up to {MOST_LIMIT}")
    if query.context > MOST_CONTEXT:
        raise BadRequest(f"the context may have up to {MOST_CONTEXT} lines")
    return query


def _read_number(request: Request, name: str) -> int:
    text = request.query.get(name, "0")
    if not re.fullmatch("[0-9]{1,18}", text):
        raise BadRequest(f"{name} must be a number, not {text[:40]!r}")
    return int(text)


def _read_time(request: Request, name: str) -> int:
    text = request.query.get(name, "0")
    if not (parts := re.fullmatch(r"([0-9]{1,11})(?:\.([0-9]{1,9}))?", text)):
        raise BadRequest(f"{name} must be seconds since 1970, not {text[:40]!r}")
    return int(parts[1]) * SECOND + int((parts[2] or "").ljust(9, "0"))


async def search_this_host(context: LocalContext) -> Stream:
    """Search this host's logs. The request names the stack's last purge, whose order may still be on its way."""
    query, logs = read_query(context.request, "purge"), context.node.logs
    if logs is None:
        raise Unavailable(NOT_IN_SWARM)
    return Stream(logs.search(query, context.request.query.get("purge", "")), JSON_LINES)


async def search_all_hosts(context: LocalContext) -> Stream:
    """Search the cluster's logs. Raises ClusterError."""
    query, view = read_query(context.request), await context.node.manager().store.read()
    purge = view.get(LogPurge, query.stack)
    parameters = {**context.request.query, "purge": purge.token if purge else ""}
    answers = [HostAnswer(node, _ask_host(context.node, node, parameters)) for node in view.all(Node)]
    tasks = [] if query.requests else list(_list_tasks(view, query))
    hosted, notices = [task for task in tasks if view.get(Node, task.node_id)], list(_note_purge(view, query))
    if len(hosted) < len(tasks):
        gap = "some tasks ran on a host that was removed, so their logs are unavailable"
        notices.append(LogNotice(NoticeKind.GAP, gap))
    return Stream(merge_answers(answers, hosted, notices), JSON_LINES)


def _list_tasks(view: Reader, query: LogQuery) -> Iterator[Task]:
    """Yield the tasks that a query is about, and that have had a container."""
    for service in view.all(Service):
        if stack_in(service.spec.labels) == query.stack and (not query.services or service.spec.name in query.services):
            tasks = view.find(Task, service_id=service.id)
            with_log = (task for task in tasks if task.container_id and not has_passed_on(task, tasks))
            yield from (task for task in with_log if query.selects_task(task.slot, task.id))


def has_passed_on(task: Task, tasks: Iterable[Task]) -> bool:
    """Return whether a later one of the service's tasks keeps this one's container. Only its host then has its log."""
    heirs = (it for it in tasks if it.keeps_container and it.kept_from == task.files_id)
    return task.status.state.is_terminal and any(heir.created_at > task.created_at for heir in heirs)


async def read_kept_lines(
    manager: ClusterNode, node: Node, task: Task, limits: Mapping[str, str]
) -> AsyncIterator[LogLine]:
    """Yield the lines that a host has kept of a task. `limits` may have `since`, `until` and `tail`."""
    stack = stack_in(task.service_labels)
    purge = manager.manager().store.view().get(LogPurge, stack)
    query = {"stack": stack, "services": task.service_name, "tasks": task.id, "purge": purge.token if purge else ""}
    answer = HostAnswer(node, _ask_host(manager, node, {**query, **limits}))
    async with contextlib.aclosing(answer.chunks):
        while not answer.is_over:
            await answer.read_chunk()
            for line in answer.lines:
                yield msgspec.json.decode(line, type=LogLine)
            answer.lines.clear()
    for notice in (it for it in answer.notices if it.notice in (NoticeKind.FAILED, NoticeKind.UNREACHABLE)):
        raise Unavailable(notice.text)


def _note_purge(view: Reader, query: LogQuery) -> Iterator[LogNotice]:
    purge = view.get(LogPurge, query.stack)
    if purge is None or purge.forgotten:
        return
    if parse_rfc3339(purge.updated_at) > (query.since or time.time_ns() - PURGE_IS_NEWS):
        yield LogNotice(NoticeKind.GAP, f"an administrator purged the lines before {purge.updated_at[:19]}Z")


async def _ask_host(manager: ClusterNode, node: Node, parameters: dict[str, str]) -> AsyncGenerator[bytes, None]:
    if node.status.state == "down":
        raise ClusterError("it is down")
    async with (
        EngineHttp(f"node {node.id}", partial(manager.connect_engine, node.id, agent=True)) as agent,
        agent.stream("GET", "/swarm-agent/v1/logs/host", parameters) as body,
    ):
        async for chunk in body.iter_any():
            yield chunk


class HostAnswer:
    """One host's answer, read a chunk at a time. `lines` are encoded LogLines that wait for their turn."""

    def __init__(self, node: Node, chunks: AsyncGenerator[bytes, None]) -> None:
        self.node_id, self.name, self.chunks = node.id, node.display_name, chunks
        self.sources: LogNotice | None = None
        self.lines: list[bytes] = []
        self.notices: list[LogNotice] = []
        self.is_over = False
        self._rest = bytearray()
        self._line_end = b',"Host":' + msgspec.json.encode(self.name) + b"}\n"

    async def read_chunk(self) -> None:
        try:
            async with asyncio.timeout(SILENCE):
                chunk = await anext(self.chunks)
            self._add_chunk(chunk)
        except StopAsyncIteration:
            self.is_over = True
        except (TimeoutError, EngineGone):
            self._give_up("its agent does not answer")
        except ClusterError as error:
            self._give_up("its agent does not answer" if self.node_id in error.cause else error.cause)
        except (msgspec.MsgspecError, ValueError):
            self._give_up("its answer is invalid")

    def _add_chunk(self, chunk: bytes) -> None:
        self._rest += chunk
        if len(self._rest) > LONGEST_ENCODED:
            raise ValueError("a line is too long")
        if b"\n" not in chunk:
            return
        *whole, rest = bytes(self._rest).split(b"\n")
        self._rest = bytearray(rest)
        for line in filter(None, whole):
            if line.startswith(_LINE_START) and self.sources is not None:
                self.lines.append(line[:-1] + self._line_end)
            elif (notice := msgspec.json.decode(line, type=LogNotice)).notice is NoticeKind.SOURCES:
                self.sources = notice
            else:
                self.notices.append(LogNotice(notice.notice, f"{self.name}: {notice.text}", self.name))

    def _give_up(self, reason: str) -> None:
        self.is_over = True
        text = f"the logs of host {self.name} are {'incomplete' if self.sources else 'missing'}: {reason}"
        kind = NoticeKind.FAILED if self.sources else NoticeKind.UNREACHABLE  # an answer that is cut is an error
        self.notices.append(LogNotice(kind, text, self.name))

    def take_lines(self, until: bytes) -> list[bytes]:
        """Remove and return the lines up to a time. All go if the last is due, since a clock may have gone back."""
        is_due = _time_of(self.lines[-1]) <= until
        count = len(self.lines) if is_due else bisect.bisect_right(self.lines, until, key=_time_of)
        taken, self.lines = self.lines[:count], self.lines[count:]
        return taken


async def merge_answers(
    answers: list[HostAnswer], tasks: list[Task], notices: list[LogNotice]
) -> AsyncGenerator[bytes, None]:
    """Yield the hosts' lines in the order of time. It holds about one chunk of each host."""
    async with contextlib.AsyncExitStack() as closing:
        for answer in answers:
            closing.push_async_callback(answer.chunks.aclose)
        while silent := [it for it in answers if not (it.sources or it.notices or it.is_over)]:
            await _read_chunks(silent)
        yield _encode([_combine_sources(answers, tasks), *notices])
        while answers:
            await _read_chunks([it for it in answers if not it.lines and not it.is_over])
            for answer in answers:
                yield _encode(answer.notices)
                answer.notices.clear()
            answers = [it for it in answers if it.lines or not it.is_over]
            if answers and all(it.lines for it in answers):
                until = min(_time_of(it.lines[-1]) for it in answers)
                due = [line for answer in answers for line in answer.take_lines(until)]
                due.sort(key=_time_of)
                yield b"".join(due)
            else:
                yield b"\n"


async def _read_chunks(answers: list[HostAnswer]) -> None:
    reading = [asyncio.create_task(answer.read_chunk()) for answer in answers]
    try:
        await asyncio.gather(*reading)
    finally:
        await end(*reading)


def _combine_sources(answers: list[HostAnswer], tasks: list[Task]) -> LogNotice:
    kept = {it.node_id: set(it.sources.kept) for it in answers if it.sources}
    services = {name for it in answers if it.sources for name in it.sources.services}
    unkept = [task.id for task in tasks if task.id not in kept.get(task.node_id, ())]
    spans = [span for it in answers if it.sources for span in it.sources.spans]
    return LogNotice(NoticeKind.SOURCES, services=sorted(services), unkept=unkept, spans=spans)


def _encode(notices: list[LogNotice]) -> bytes:
    return msgspec.json.Encoder().encode_lines(notices)
