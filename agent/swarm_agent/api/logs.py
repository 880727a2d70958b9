"""Logs of services and tasks: GET /services/{id}/logs and /tasks/{id}/logs.

Each task's log comes from the engine of its node. Lines of one task stay in order; lines of different tasks interleave
as they arrive, as in Swarm. With `follow`, new tasks are added, and a broken stream resumes where it stopped.

The engine always sends `TIME k=v,k2=v2 message` (`render` converts it for the client). The log of a TTY has no frames;
its bytes pass through unchanged.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import time
from collections.abc import AsyncGenerator, Iterable
from dataclasses import dataclass
from functools import partial
from urllib.parse import quote_plus

from swarm_agent.background import end
from swarm_agent.engine import EngineGone, EngineHttp, EngineRefusal
from swarm_agent.manager.control.lookup import find
from swarm_agent.model.errors import ClusterError, NotFound
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change, Reader

from .message import Request, Stream

log = logging.getLogger(__name__)

MULTIPLEXED = "application/vnd.docker.multiplexed-stream"
RAW = "application/vnd.docker.raw-stream"
MULTIPLEXED_SINCE = (1, 42)  # older clients always get the raw content type, as from the engine
PATH = re.compile(r"/(services|tasks)/([^/]+)/logs")

STDOUT, STDERR, SYSTEM = 1, 2, 3
HEADER = 8
QUEUED = 256  # frames buffered for the client before reads from the engines pause
RETRY = 0.5  # seconds before a broken stream is opened again

_TIME = re.compile(r"\d{1,18}(\.\d{1,9})?")


@dataclass(frozen=True, slots=True)
class Options:
    """The log options. `tail` is "all" or a number, `since` and `until` are seconds since the epoch or empty.
    Swarm itself has no `until`."""

    stdout: bool
    stderr: bool
    follow: bool
    timestamps: bool
    details: bool
    tail: str
    since: str
    until: str = ""


def read_options(request: Request) -> Options:
    """Parse the query. Raises ClusterError with Swarm's messages and, as in Swarm, status 500."""
    if not request.flag("stdout") and not request.flag("stderr"):
        raise ClusterError("Bad parameters: you must choose at least one stream")
    tail = request.query.get("tail", "") or "all"
    if tail != "all":
        if re.fullmatch(r"[+-]?\d{1,18}", tail) is None:
            raise ClusterError('tail value must be a positive integer or "all"')
        if int(tail) < 0:
            raise ClusterError("negative tail values not supported")
    since, until = request.query.get("since", ""), request.query.get("until", "")
    for name, moment in (("since", since), ("until", until)):
        if moment and _TIME.fullmatch(moment) is None:
            why = f'strconv.ParseInt: parsing "{moment.partition(".")[0]}": invalid syntax'
            raise ClusterError(f"could not parse {name} timestamp: {why}")
    return Options(
        stdout=request.flag("stdout"),
        stderr=request.flag("stderr"),
        follow=request.flag("follow"),
        timestamps=request.flag("timestamps"),
        details=request.flag("details"),
        tail=tail,
        since=since,
        until=until if until.strip("0.") else "",  # 0 means unset, as in the engine
    )


def split_frames(data: bytes) -> tuple[list[tuple[int, bytes]], bytes]:
    """Split data into complete (stream, payload) frames and the rest. Header bytes: 1 stream, 3 zero, 4 length."""
    frames = []
    at = 0
    while len(data) >= at + HEADER:
        end = at + HEADER + int.from_bytes(data[at + 4 : at + 8], "big")
        if len(data) < end:
            break
        frames.append((data[at], data[at + HEADER : end]))
        at = end
    return frames, data[at:]


def frame(stream: int, payload: bytes) -> bytes:
    """One frame of a multiplexed stream."""
    return bytes((stream, 0, 0, 0)) + len(payload).to_bytes(4, "big") + payload


def origin(task: Task) -> dict[str, str]:
    """The attributes that identify a log line's node, service and task."""
    prefix = "com.docker.swarm"
    return {f"{prefix}.node.id": task.node_id, f"{prefix}.service.id": task.service_id, f"{prefix}.task.id": task.id}


def render(payload: bytes, pairs: dict[str, str], options: Options) -> bytes:
    """Convert the engine's `TIME k=v,k2=v2 message` to the format that the client requested."""
    stamp, _, rest = payload.partition(b" ")
    details, _, line = rest.partition(b" ")
    if options.details:
        own = [f"{quote_plus(key)}={quote_plus(value)}".encode() for key, value in pairs.items()]
        line = b",".join(sorted([*filter(None, details.split(b",")), *own])) + b" " + line
    return stamp + b" " + line if options.timestamps else line


def incomplete(reasons: Iterable[str]) -> bytes:
    """Swarm's closing message for an incomplete log."""
    return (
        "Error grabbing logs: rpc error: code = Unknown desc = warning: incomplete log stream. some logs could not be "
        f"retrieved for the following reasons: {', '.join(reasons)}\n"
    ).encode()


def content_type(tty: bool, version: tuple[int, int]) -> str:
    """The stream's content type for a client of this API version."""
    return MULTIPLEXED if not tty and version >= MULTIPLEXED_SINCE else RAW


async def open_logs(node: ClusterNode, kind: str, term: str, request: Request) -> Stream:
    """The log of a service or task; `kind` and `term` are the groups of PATH. Raises ClusterError."""
    options = read_options(request)
    store = node.manager().store
    view = await store.read()
    subject = find(view, Service, term) if kind == "services" else find(view, Task, term)
    container = (subject.spec.task_template if isinstance(subject, Service) else subject.spec).container_spec
    tty = container is not None and container.tty
    return Stream(_Logs(node, store, options, subject, tty=tty).parts(), content_type(tty, request.version))


class _Logs:
    """One client's log stream. One reader per task fills a queue, and the client drains it."""

    def __init__(
        self, node: ClusterNode, store: Store, options: Options, subject: Service | Task, *, tty: bool
    ) -> None:
        self._node = node
        self._store = store
        self._options = options
        self._subject = subject
        self._of_service = isinstance(subject, Service)
        self._tty = tty
        self._queue: asyncio.Queue[bytes | None] = asyncio.Queue(QUEUED)
        self._readers: dict[str, asyncio.Task[None]] = {}
        self._errors: dict[str, None] = {}
        self._changed = asyncio.Event()

    async def parts(self) -> AsyncGenerator[bytes, None]:
        """Yield log data until it ends or, with `follow`, until the service or task is gone."""
        unsubscribe = self._store.subscribe(self._store_changed)
        work = asyncio.create_task(self._run(), name="logs")
        try:
            while (part := await self._queue.get()) is not None:
                yield part
        finally:
            unsubscribe()
            await end(work, *self._readers.values())

    def _store_changed(self, changes: list[Change]) -> None:
        for change in changes:
            obj = change.new or change.old
            if self._subject.id in (obj.id, obj.service_id if isinstance(obj, Task) else ""):
                self._changed.set()

    async def _run(self) -> None:
        try:
            self._start_readers(self._options.tail)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._time_left()):
                    while self._options.follow and not self._is_over():
                        await self._changed.wait()
                        self._changed.clear()
                        self._start_readers("all")  # `tail` applies only to tasks that existed at the start
            await asyncio.gather(*self._readers.values())
            if self._errors and not self._options.follow:
                await self._put(SYSTEM, incomplete(self._errors))
        except Exception:
            log.exception("reading logs failed")
        finally:
            await self._queue.put(None)

    def _time_left(self) -> float | None:
        """Seconds left to wait for new tasks, as limited by `until`. None means no limit."""
        return max(float(self._options.until) - time.time(), 0) if self._options.until else None

    def _selected(self, view: Reader) -> list[Task]:
        if self._of_service:
            return view.find(Task, service_id=self._subject.id)
        task = view.get(Task, self._subject.id)
        return [task] if task is not None else []

    def _is_over(self) -> bool:
        """Whether no new reader can start. Running readers may still produce output."""
        view = self._store.view()
        if self._of_service:
            return view.get(Service, self._subject.id) is None
        task = view.get(Task, self._subject.id)
        return task is None or task.status.state.is_terminal or task.id in self._readers

    def _start_readers(self, tail: str) -> None:
        view = self._store.view()
        for task in sorted(self._selected(view), key=lambda one: one.created_at):
            if task.id in self._readers or task.spec.container_spec is None:
                continue
            if not task.node_id:
                if not self._of_service:  # a service's log skips unscheduled tasks, as in Swarm
                    self._errors[f"task {task.id} has not been scheduled"] = None
            elif task.container_id:
                self._readers[task.id] = asyncio.create_task(self._read(task, tail), name=f"log-{task.id}")

    async def _read(self, task: Task, tail: str) -> None:
        """Read a task's log to its end. Errors are collected for the stream's closing message."""
        progress = _Progress(tail, self._options.since)
        while True:
            node = self._store.view().get(Node, task.node_id)
            try:
                if node is None or node.status.state == "down":
                    raise NotFound(f"node {task.node_id} is not available")
                await self._copy(task, progress)
            except EngineRefusal as refusal:
                if refusal.status != 404:  # 404: its container is gone, and its log with it
                    self._errors[f"task {task.id}: {refusal}"] = None
                return
            except NotFound as error:
                self._errors[str(error)] = None
                return
            except ClusterError as error:
                broke = isinstance(error, EngineGone)
                self._errors[f"node {task.node_id} disconnected unexpectedly" if broke else str(error)] = None
                if not self._options.follow or self._tty or self._store.view().get(Task, task.id) is None:
                    return
            else:
                if not self._should_reopen(task, progress):
                    return
            await asyncio.sleep(RETRY)

    def _should_reopen(self, task: Task, progress: _Progress) -> bool:
        """Whether to reopen the log after its end. Engines end the log at once if the container has not started."""
        view = self._store.view()
        now = view.get(Task, task.id)
        if not self._options.follow or now is None or now.status.state.is_terminal or self._time_left() == 0:
            return False
        return view.get(Service, task.service_id) is not None and not (self._tty and progress.began)

    async def _put(self, stream: int, payload: bytes) -> None:
        await self._queue.put(payload if self._tty else frame(stream, payload))

    async def _copy(self, task: Task, progress: _Progress) -> None:
        """Copy the task's log from its engine to the queue. Raises ClusterError."""
        options = self._options
        query = {
            "stdout": str(int(options.stdout)),
            "stderr": str(int(options.stderr)),
            "follow": str(int(options.follow)),
            "timestamps": str(int(options.timestamps or not self._tty)),
            "details": str(int(not self._tty)),
            "tail": progress.tail,
        }
        if progress.since:
            query["since"] = progress.since
        if options.until:
            query["until"] = options.until
        path = f"/containers/{task.container_id}/logs"
        async with (
            EngineHttp(f"node {task.node_id}", partial(self._node.connect_engine, task.node_id)) as engine,
            engine.stream("GET", path, query) as body,
        ):
            if self._tty:
                async for chunk in body.iter_any():
                    progress.began = True
                    await self._put(STDOUT, chunk)
                return
            pairs = origin(task)
            rest = b""
            async for chunk in body.iter_any():
                frames, rest = split_frames(rest + chunk)
                for stream, payload in frames:
                    await self._put(stream, render(payload, pairs, options))
                    if options.follow:
                        progress.advance(payload)


@dataclass(slots=True)
class _Progress:
    """The position to resume a task's log from. For a TTY log, only `began` is tracked."""

    tail: str
    since: str
    began: bool = False

    def advance(self, payload: bytes) -> None:
        """Record this line, so that a retry resumes after it."""
        try:
            nanoseconds = parse_rfc3339(payload.partition(b" ")[0].decode()) + 1
        except ValueError:
            return
        self.since = f"{nanoseconds // 10**9}.{nanoseconds % 10**9:09d}"
        self.tail = "all"
