"""Logs of services and tasks: GET /services/{id}/logs and /tasks/{id}/logs.

Each task's log comes from the engine of its node. Lines of one task stay in order; whole lines of different tasks
interleave as they arrive. With `follow`, new tasks are added, and a broken stream resumes where it stopped.
A task whose container has passed to a later task has only the log that its host keeps.

The engine always sends `TIME k=v,k2=v2 message` (`render` converts it for the client). The log of a TTY has no frames;
its bytes pass through unchanged.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import struct
import time
from collections.abc import AsyncGenerator, Iterable
from dataclasses import dataclass, field
from urllib.parse import quote_plus

from swarm_agent.manager.control.lookup import find
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change
from swarm_agent.system.background import end
from swarm_agent.system.engine import EngineGone, EngineRefusal

from .context import LocalContext
from .engine_queries import engine_of
from .log_lines import Lines
from .log_search import has_passed_on, read_kept_lines
from .message import Request, Stream

log = logging.getLogger(__name__)

MULTIPLEXED = "application/vnd.docker.multiplexed-stream"
RAW = "application/vnd.docker.raw-stream"
MULTIPLEXED_SINCE = (1, 42)  # older clients always get the raw content type, as from the engine

SYSTEM = 3  # the stream of error messages, after stdout (1) and stderr (2)
HEADER = struct.Struct(">BxxxL")  # of a frame: its stream and the length of its payload
QUEUED = 256  # parts buffered for the client before reads from the engines pause
PART = 64 * 1024  # the most bytes in one part
RETRY = 0.5  # seconds before a broken stream is opened again

_TIME = re.compile(r"\d{1,18}(\.\d{1,9})?")


Options = dict[str, str]
"""The parameters of a request for a log. A flag that is off is left out."""


def read_options(request: Request) -> Options:
    """Parse the query. `tail` is "all" or a number. `since` and `until` are seconds since the epoch; Swarm itself has
    no `until`. Raises ClusterError with Swarm's messages and, as in Swarm, status 500."""
    if not request.flag("stdout") and not request.flag("stderr"):
        raise ClusterError("Bad parameters: you must choose at least one stream")
    tail = request.query.get("tail", "") or "all"
    if tail != "all":
        if re.fullmatch(r"[+-]?\d{1,18}", tail) is None:
            raise ClusterError('tail value must be a positive integer or "all"')
        if int(tail) < 0:
            raise ClusterError("negative tail values not supported")
    options = {name: "1" for name in ("stdout", "stderr", "follow", "timestamps", "details") if request.flag(name)}
    for name in ("since", "until"):
        moment = request.query.get(name, "")
        if moment and _TIME.fullmatch(moment) is None:
            why = f'strconv.ParseInt: parsing "{moment.partition(".")[0]}": invalid syntax'
            raise ClusterError(f"could not parse {name} timestamp: {why}")
        if moment.strip("0."):  # 0 means unset, as in the engine
            options[name] = moment
    return {**options, "tail": tail}


def split_frames(data: bytes) -> tuple[list[tuple[int, bytes]], bytes]:
    """Split data into complete (stream, payload) frames and the rest."""
    frames = []
    at = 0
    while (start := at + HEADER.size) <= len(data):
        stream, length = HEADER.unpack_from(data, at)
        if len(data) < start + length:
            break
        at = start + length
        frames.append((stream, data[start:at]))
    return frames, data[at:]


def frame(stream: int, payload: bytes) -> bytes:
    """One frame of a multiplexed stream."""
    return HEADER.pack(stream, len(payload)) + payload


def origin(task: Task) -> list[bytes]:
    """The details that identify a log line's node, service and task."""
    ids = {"node": task.node_id, "service": task.service_id, "task": task.id}
    return [f"com.docker.swarm.{kind}.id={quote_plus(id_)}".encode() for kind, id_ in ids.items()]


def render(payload: bytes, own: list[bytes], options: Options) -> bytes:
    """Convert the engine's `TIME k=v,k2=v2 message` to the format that the client requested. `own`: more details."""
    stamp, _, rest = payload.partition(b" ")
    details, _, line = rest.partition(b" ")
    if "details" in options:
        line = b",".join(sorted([*filter(None, details.split(b",")), *own])) + b" " + line
    return stamp + b" " + line if "timestamps" in options else line


def incomplete(reasons: Iterable[str]) -> bytes:
    """Swarm's closing message for an incomplete log."""
    return (
        "Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. some logs could not be "
        f"retrieved for the following reasons: {', '.join(reasons)}\n"
    ).encode()


def content_type(tty: bool, version: tuple[int, int]) -> str:
    """The stream's content type for a client of this API version."""
    return MULTIPLEXED if not tty and version >= MULTIPLEXED_SINCE else RAW


async def open_logs(kind: type[Service] | type[Task], context: LocalContext) -> Stream:
    """The log of a service or task. Raises ClusterError."""
    options = read_options(context.request)
    store = context.node.manager().store
    subject = find(await store.read(), kind, context.term)
    container = (subject.spec.task_template if isinstance(subject, Service) else subject.spec).container_spec
    tty = container is not None and container.tty
    return Stream(_Logs(context.node, store, options, subject, tty).parts(), content_type(tty, context.request.version))


@dataclass
class _Logs:
    """One client's log stream. One reader per task fills a queue, and the client drains it."""

    node: ClusterNode
    store: Store
    options: Options
    subject: Service | Task
    tty: bool
    queue: asyncio.Queue[bytes | None] = field(default_factory=lambda: asyncio.Queue(QUEUED))
    started: set[str] = field(default_factory=set)  # the tasks that have a reader
    errors: dict[str, None] = field(default_factory=dict)  # the reasons in the stream's closing message, each once
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    writing: asyncio.Lock = field(default_factory=asyncio.Lock)  # keeps the parts of a long line together

    async def parts(self) -> AsyncGenerator[bytes, None]:
        """Yield log data until it ends or, with `follow`, until the service or task is gone."""
        unsubscribe = self.store.subscribe(self._store_changed)
        work = asyncio.create_task(self._run(), name="logs")
        try:
            while (part := await self.queue.get()) is not None:
                yield part
        finally:
            unsubscribe()
            await end(work)

    def _store_changed(self, changes: list[Change]) -> None:
        for change in changes:
            obj = change.new or change.old
            if self.subject.id in (obj.id, obj.service_id if isinstance(obj, Task) else ""):
                self.changed.set()

    async def _run(self) -> None:
        try:
            async with asyncio.TaskGroup() as readers:
                self._start_readers(readers, self.options["tail"])
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._time_left()):
                        while "follow" in self.options and not self._is_over():
                            await self.changed.wait()
                            self.changed.clear()
                            self._start_readers(readers, "all")  # `tail` applies only to the first tasks
            if self.errors and "follow" not in self.options:
                message = incomplete(self.errors)
                await self.queue.put(message if self.tty else frame(SYSTEM, message))
        except Exception:
            log.exception("reading logs failed")
            message = incomplete(["the manager's agent has failed; see its log"])
            await self.queue.put(message if self.tty else frame(SYSTEM, message))
        await self.queue.put(None)

    def _time_left(self) -> float | None:
        """Seconds left to wait for new tasks, as limited by `until`. None means no limit."""
        return max(float(self.options["until"]) - time.time(), 0) if "until" in self.options else None

    def _is_over(self) -> bool:
        """Whether no new reader can start. Running readers may still produce output."""
        now = self.store.view().get(type(self.subject), self.subject.id)
        return now is None or (isinstance(now, Task) and (now.status.state.is_terminal or now.id in self.started))

    def _start_readers(self, readers: asyncio.TaskGroup, tail: str) -> None:
        view = self.store.view()
        own = view.get(Task, self.subject.id)
        tasks = [own] if own is not None else view.find(Task, service_id=self.subject.id)
        for task in sorted(tasks, key=lambda one: one.created_at):
            if task.id in self.started or task.spec.container_spec is None:
                continue
            if task.node_id and task.container_id:
                self.started.add(task.id)
                readers.create_task(self._read(task, tail), name=f"log-{task.id}")
            elif not task.node_id and task is own:  # a service's log skips unscheduled tasks, as in Swarm
                self.errors[f"task {task.id} has not been scheduled"] = None

    async def _read(self, task: Task, tail: str) -> None:
        """Read a task's log to its end. With `follow`, open it again after a failure or an early end."""
        query = {**self.options, "tail": tail}
        query |= {"details": "0"} if self.tty else {"details": "1", "timestamps": "1"}
        while (node := self.store.view().get(Node, task.node_id)) is not None and node.status.state != "down":
            try:
                view = self.store.view()
                if has_passed_on(view.get(Task, task.id) or task, view.find(Task, service_id=task.service_id)):
                    await self._copy_kept(node, task, query)
                    return
                again = await self._copy(task, query) and self._should_reopen(task)
            except EngineRefusal as refusal:
                if refusal.status != 404:  # 404: its container is gone, and its log with it
                    self.errors[f"task {task.id}: {refusal}"] = None
                return
            except ClusterError as error:
                broke = isinstance(error, EngineGone)
                self.errors[f"node {task.node_id} disconnected unexpectedly" if broke else str(error)] = None
                again = not self.tty and self.store.view().get(Task, task.id) is not None
            if not again or "follow" not in self.options:
                return
            await asyncio.sleep(RETRY)
        self.errors[f"node {task.node_id} is not available"] = None

    def _should_reopen(self, task: Task) -> bool:
        """Whether a log may continue after its end. Engines end the log at once if the container has not started."""
        view = self.store.view()
        now = view.get(Task, task.id)
        if now is None or now.status.state.is_terminal or self._time_left() == 0:
            return False
        return view.get(Service, task.service_id) is not None

    async def _copy(self, task: Task, query: Options) -> bool:
        """Copy the task's log from its engine to the queue, and advance `query` past the copied lines. Returns whether
        the log can be resumed: the output of a TTY has no positions. Raises ClusterError."""
        own, rest, lines = origin(task), b"", Lines()
        path = f"/containers/{task.container_id}/logs"
        async with engine_of(self.node, task.node_id) as engine, engine.stream("GET", path, query) as body:
            async for chunk in body.iter_any():
                if self.tty:
                    await self._write(0, lines.add_raw(chunk), own)
                    continue
                frames, rest = split_frames(rest + chunk)
                for stream, payload in frames:
                    await self._write(stream, lines.add_frame(stream, payload), own)
                    if "follow" in query and not lines.waiting:  # after a break, an unfinished line is read again
                        query |= _after(payload)
            for stream, line in lines.rest():
                await self._write(stream, line, own)
                if "follow" in query and not self.tty:
                    query |= _after(line)
            return not self.tty or body.total_bytes == 0

    async def _copy_kept(self, node: Node, task: Task, query: Options) -> None:
        """Copy the log of a task whose container has passed to another. Raises ClusterError."""
        limits: Options = {name: query[name] for name in ("since", "until", "tail") if name in query}
        async for line in read_kept_lines(self.node, node, task, limits):
            if line.stream in query:
                prefix = f"{line.time} " * ("timestamps" in query) if self.tty else f"{line.time}  "
                await self._write(1 if line.stream == "stdout" else 2, f"{prefix}{line.text}\n".encode(), origin(task))

    async def _write(self, stream: int, line: bytes, own: list[bytes]) -> None:
        """Queue a line of a task. If it lacks its newline and another task's line could follow, it gets one."""
        if not line:
            return
        if not line.endswith(b"\n") and len(self.started) > 1:
            line += b"\n"
        data = line if self.tty else frame(stream, render(line, own, self.options))
        async with self.writing:
            for start in range(0, len(data), PART):
                await self.queue.put(data[start : start + PART])


def _after(payload: bytes) -> Options:
    """The options that resume a log after this line; none if the line has no timestamp."""
    try:
        seconds, nanoseconds = divmod(parse_rfc3339(payload.partition(b" ")[0].decode()) + 1, SECOND)
    except ValueError:
        return {}
    return {"since": f"{seconds}.{nanoseconds:09d}", "tail": "all"}
