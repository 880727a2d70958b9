"""Logs of services and tasks: the frames that a client gets, from the engines of several nodes."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web
from msgspec.structs import replace

from swarm_agent.api import logs
from swarm_agent.api.log_lines import MAX_LINE, Lines
from swarm_agent.model.objects import ContainerStatus, Service, Task, TaskStatus
from swarm_agent.model.specs import ContainerSpec, ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState
from tests.support.waiting import until
from tests.unit.api.kit import NODE_ID, Door, make_node

WEB = "web0000000000000000000000"
OTHER = "node00000000000000000000b"
STAMP = "2026-01-02T03:04:05.000000006Z"


def frames(data: bytes) -> list[tuple[int, str]]:
    """Split a multiplexed stream into (stream, text) frames, as Docker's clients do."""
    found = []
    while data:
        stream, length = struct.unpack(">BxxxL", data[:8])
        found.append((stream, data[8 : 8 + length].decode()))
        data = data[8 + length :]
    return found


@dataclass
class LogEngine:
    """A fake engine that serves container logs. `logs` maps a container id to (stream, details, line) entries."""

    logs: dict[str, list[tuple[int, str, str]]] = field(default_factory=dict)
    queries: list[dict[str, str]] = field(default_factory=list)
    tty: bool = False
    more: asyncio.Queue[tuple[int, str, str] | None] = field(default_factory=asyncio.Queue)
    open: int = 0
    created: set[str] = field(default_factory=set)  # not started yet: their logs end at once, even with follow
    refusal: str = ""  # if set, every request fails with this message

    async def handle(self, request: web.Request) -> web.StreamResponse:
        container = request.path.split("/")[-2]
        self.queries.append(dict(request.query))
        if self.refusal:
            return web.json_response({"message": self.refusal}, status=501)
        if container not in self.logs:
            return web.json_response({"message": f"No such container: {container}"}, status=404)
        reply = web.StreamResponse()
        await reply.prepare(request)
        self.open += 1
        try:
            for line in self.logs[container]:
                await reply.write(self.encode(*line))
            follow = request.query.get("follow") == "1" and container not in self.created
            while follow and (line := await self.more.get()) is not None:
                await reply.write(self.encode(*line))
        finally:
            self.open -= 1
        return reply

    def encode(self, stream: int, details: str, line: str) -> bytes:
        if self.tty:
            return line.encode()
        payload = f"{STAMP} {details} {line}".encode()
        return struct.pack(">BxxxL", stream, len(payload)) + payload


@asynccontextmanager
async def listening(path: Path) -> AsyncIterator[LogEngine]:
    engine = LogEngine()
    runner = web.ServerRunner(web.Server(engine.handle, handler_cancellation=True), shutdown_timeout=0.1)
    await runner.setup()
    await web.UnixSite(runner, str(path)).start()
    try:
        yield engine
    finally:
        await runner.cleanup()


def task_of(slot: int, node_id: str = NODE_ID, container: str = "", **fields: Any) -> Task:
    status = TaskStatus(
        state=TaskState.RUNNING if container else TaskState.ASSIGNED,
        container_status=ContainerStatus(container_id=container) if container else None,
    )
    return Task(
        id=f"task{slot:021d}",
        service_id=WEB,
        slot=slot,
        node_id=node_id,
        spec=TaskSpec(container_spec=ContainerSpec(image="alpine")),
        status=status,
        desired_state=TaskState.RUNNING,
        **fields,
    )


def origin(slot: int, node_id: str = NODE_ID) -> str:
    prefix = "com.docker.swarm"
    return f"{prefix}.node.id={node_id},{prefix}.service.id={WEB},{prefix}.task.id=task{slot:021d}"


@pytest.fixture
async def world(swarm: Door, tmp_path: Path):
    """A service `web` on two nodes; returns the door and the two engines."""
    spec = ServiceSpec(name="web", task_template=TaskSpec(container_spec=ContainerSpec(image="alpine")))
    await put(swarm, Service(id=WEB, spec=spec), make_node(OTHER, "second"))
    async with AsyncExitStack() as stack:
        engines = {}
        for node_id in (NODE_ID, OTHER):
            swarm.node.engines[node_id] = tmp_path / f"{node_id}.sock"
            engines[node_id] = await stack.enter_async_context(listening(swarm.node.engines[node_id]))
        yield swarm, engines[NODE_ID], engines[OTHER]


async def put(door: Door, *objects: Any) -> None:
    def write(tx: Any) -> None:
        for obj in objects:
            old = tx.get(type(obj), obj.id)
            tx.create(obj) if old is None else tx.update(replace(obj, version=old.version))

    await door.store.update(write)


async def get(door: Door, path: str) -> tuple[int, str, bytes]:
    async with asyncio.timeout(10), door.session.get(f"http://door{path}") as reply:
        return reply.status, reply.headers["Content-Type"], await reply.read()


async def test_lines_of_all_nodes_come_with_their_origin(world):
    door, first, second = world
    await put(door, task_of(1, container="aa"), task_of(2, OTHER, container="bb"))
    first.logs["aa"] = [(1, "", "hello\n"), (2, "", "oops\n")]
    second.logs["bb"] = [(1, "tag=x", "from afar\n")]
    status, kind, body = await get(door, "/services/web/logs?stdout=1&stderr=1&details=1")
    assert (status, kind) == (200, "application/vnd.docker.raw-stream")
    assert sorted(frames(body)) == sorted(
        [
            (1, f"{origin(1)} hello\n"),
            (2, f"{origin(1)} oops\n"),
            (1, f"{origin(2, OTHER)},tag=x from afar\n"),
        ]
    )


async def test_timestamps_come_first_and_details_only_on_request(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"))
    first.logs["aa"] = [(1, "", "two  words \n")]
    assert frames((await get(door, "/services/web/logs?stdout=1"))[2]) == [(1, "two  words \n")]
    body = (await get(door, "/services/web/logs?stdout=1&timestamps=1&details=1"))[2]
    assert frames(body) == [(1, f"{STAMP} {origin(1)} two  words \n")]


async def test_task_logs_contain_only_that_task(world):
    door, first, second = world
    await put(door, task_of(1, container="aa"), task_of(2, OTHER, container="bb"))
    first.logs["aa"], second.logs["bb"] = [(1, "", "one\n")], [(1, "", "two\n")]
    assert frames((await get(door, f"/tasks/task{2:021d}/logs?stdout=1"))[2]) == [(1, "two\n")]


async def test_the_clients_options_are_passed_to_the_engine(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"))
    first.logs["aa"] = []
    await get(door, "/services/web/logs?stderr=1&tail=5&since=1700000000.5&until=1800000000")
    assert first.queries == [
        {
            "stderr": "1",
            "timestamps": "1",
            "details": "1",
            "tail": "5",
            "since": "1700000000.5",
            "until": "1800000000",
        }
    ]


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("", "Bad parameters: you must choose at least one stream"),
        ("stdout=1&tail=many", 'tail value must be a positive integer or "all"'),
        ("stdout=1&tail=-3", "negative tail values not supported"),
        ("stdout=1&since=never", 'could not parse since timestamp: strconv.ParseInt: parsing "never": invalid syntax'),
        ("stdout=1&until=never", 'could not parse until timestamp: strconv.ParseInt: parsing "never": invalid syntax'),
    ],
)
async def test_invalid_options_are_rejected(world, query, text):
    assert await world[0].call("GET", f"/services/web/logs?{query}") == (500, {"message": text})


async def test_unknown_services_and_tasks(world):
    assert await world[0].call("GET", "/services/no-id/logs?stdout=1") == (404, {"message": "service no-id not found"})
    assert await world[0].call("GET", "/tasks/no-id/logs?stdout=1") == (404, {"message": "task no-id not found"})


def incomplete(*reasons: str) -> tuple[int, str]:
    """Return the last frame of an incomplete log."""
    text = "warning: incomplete log stream. some logs could not be retrieved for the following reasons: "
    return 3, f"Error grabbing logs: rpc error: code = Unknown desc = {text}{', '.join(reasons)}\n"


async def test_the_last_frame_lists_missing_logs(world):
    door, first, second = world
    gone = make_node("node00000000000000000000c", "third", state="down")
    await put(door, gone, task_of(1, container="aa"), task_of(2, OTHER, "bb"), task_of(3, gone.id, "cc"))
    first.logs["aa"], second.refusal = [(1, "", "hello\n")], "configured logging driver does not support reading"
    (line, end) = frames((await get(door, "/services/web/logs?stdout=1"))[2])
    assert line == (1, "hello\n")
    assert end == incomplete(f"node {gone.id} is not available", f"task task{2:021d}: {second.refusal}")


async def test_a_node_that_disconnects_mid_stream_is_reported(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"))
    first.logs["aa"] = [(1, "", "cut off\n")]
    first.encode = lambda *line: (_ for _ in ()).throw(ConnectionResetError)  # type: ignore[method-assign]
    end = incomplete(f"node {NODE_ID} disconnected unexpectedly")
    assert frames((await get(door, "/services/web/logs?stdout=1"))[2]) == [end]


async def test_an_unscheduled_task_is_reported_only_in_its_own_log(world):
    """As in Swarm, a service's log covers only tasks that have started, so `docker service logs` exits with 0."""
    door, first, _ = world
    waiting = replace(task_of(4, node_id=""), status=TaskStatus(state=TaskState.PENDING))
    await put(door, task_of(1, container="aa"), waiting)
    first.logs["aa"] = [(1, "", "hello\n")]
    assert frames((await get(door, "/services/web/logs?stdout=1"))[2]) == [(1, "hello\n")]
    end = incomplete(f"task {waiting.id} has not been scheduled")
    assert frames((await get(door, f"/tasks/{waiting.id}/logs?stdout=1"))[2]) == [end]


async def test_a_removed_container_is_skipped(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"), task_of(2, container="removed"))
    first.logs["aa"] = [(1, "", "hello\n")]
    assert frames((await get(door, "/services/web/logs?stdout=1"))[2]) == [(1, "hello\n")]


async def test_a_tty_log_is_passed_on_unchanged(world):
    door, first, _ = world
    spec = TaskSpec(container_spec=ContainerSpec(image="alpine", tty=True))
    await put(door, Service(id=WEB, spec=ServiceSpec(name="web", task_template=spec)))
    await put(door, replace(task_of(1, container="aa"), spec=spec))
    first.tty, first.logs["aa"] = True, [(1, "", "prompt> ")]
    for path in ("/services/web", f"/tasks/task{1:021d}"):
        assert (await get(door, f"{path}/logs?stdout=1"))[1:] == ("application/vnd.docker.raw-stream", b"prompt> ")


def test_the_content_type_tells_newer_clients_how_to_read_the_stream():
    assert logs.content_type(False, (1, 42)) == "application/vnd.docker.multiplexed-stream"
    assert logs.content_type(False, (1, 41)) == logs.content_type(True, (1, 51)) == "application/vnd.docker.raw-stream"


async def next_frame(reply: aiohttp.ClientResponse) -> tuple[int, str]:
    async with asyncio.timeout(10):
        head = await reply.content.readexactly(8)
        return head[0], (await reply.content.readexactly(int.from_bytes(head[4:], "big"))).decode()


async def test_follow_adds_later_tasks_and_closes_engine_streams(world):
    door, first, second = world
    await put(door, task_of(1, container="aa"), task_of(2, OTHER))
    first.logs["aa"] = [(1, "", "old\n")]
    async with door.session.get("http://door/services/web/logs?stdout=1&follow=1&tail=1") as reply:
        assert await next_frame(reply) == (1, "old\n")
        first.more.put_nowait((1, "", "new\n"))
        assert await next_frame(reply) == (1, "new\n")
        second.logs["bb"] = [(1, "", "late\n")]
        await put(door, task_of(2, OTHER, container="bb"))
        assert await next_frame(reply) == (1, "late\n")
        assert (first.queries[0]["tail"], second.queries[0]["tail"]) == ("1", "all")
        reply.close()
    await until(lambda: first.open == second.open == 0)


@pytest.mark.parametrize("tty", [False, True])
async def test_follow_waits_for_a_container_that_has_not_started(world, monkeypatch, tty):
    monkeypatch.setattr(logs, "RETRY", 0.01)
    door, first, _ = world
    first.tty, first.logs["aa"] = tty, []
    first.created.add("aa")
    spec = TaskSpec(container_spec=ContainerSpec(image="alpine", tty=tty))
    await put(door, replace(task_of(1, container="aa"), spec=spec))
    await door.store.update(
        lambda tx: tx.update(replace(tx.get(Service, WEB), spec=ServiceSpec(name="web", task_template=spec)))
    )
    async with door.session.get("http://door/services/web/logs?stdout=1&follow=1&tail=0") as reply:
        await until(lambda: len(first.queries) >= 2)
        first.created.clear()
        first.more.put_nowait((1, "", "begun\n"))
        async with asyncio.timeout(10):
            assert (await reply.content.readline()).endswith(b"begun\n")
        asked = len(first.queries)
        first.more.put_nowait(None)
        if tty:  # a TTY log has no position to resume from, so it is not requested again after output
            await door.store.update(lambda tx: tx.delete(Service, WEB))
            async with asyncio.timeout(10):
                assert await reply.content.read() == b""
            assert len(first.queries) == asked
        else:
            await until(lambda: len(first.queries) > asked)
        reply.close()


async def test_follow_ends_when_the_service_is_removed(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"))
    first.logs["aa"] = [(1, "", "last\n")]
    async with door.session.get("http://door/services/web/logs?stdout=1&follow=1") as reply:
        assert await next_frame(reply) == (1, "last\n")
        await door.store.update(lambda tx: tx.delete(Service, WEB))
        first.more.put_nowait(None)
        async with asyncio.timeout(10):
            assert await reply.content.read() == b""


async def test_follow_ends_at_the_until_time(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"), task_of(2, OTHER))
    first.logs["aa"] = [(1, "", "old\n")]
    first.more.put_nowait(None)  # the engine ends its stream
    assert frames((await get(door, "/services/web/logs?stdout=1&follow=1&until=1700000000"))[2]) == [(1, "old\n")]


async def test_a_broken_stream_resumes_where_it_stopped(world, monkeypatch):
    monkeypatch.setattr(logs, "RETRY", 0.01)
    door, first, _ = world
    await put(door, task_of(1, container="aa"))
    first.logs["aa"] = [(1, "", "before\n")]
    async with door.session.get("http://door/services/web/logs?stdout=1&follow=1&tail=9") as reply:
        assert await next_frame(reply) == (1, "before\n")
        connect, door.node.engines = door.node.engines, {}
        await until(lambda: first.open == 1)
        first.logs["aa"] = [(1, "", "after\n")]
        # Cut the connection in the middle of its chunked body.
        first.encode = lambda *line: (_ for _ in ()).throw(ConnectionResetError)  # type: ignore[method-assign]
        first.more.put_nowait((1, "", "never\n"))
        await until(lambda: first.open == 0)
        del first.encode
        door.node.engines = connect
        assert await next_frame(reply) == (1, "after\n")
        assert first.queries[1]["since"] == "1767323045.000000007"
        assert first.queries[1]["tail"] == "all"
        reply.close()


def test_frames_are_parsed_at_any_chunk_boundary():
    data = logs.frame(1, b"one") + logs.frame(2, b"") + logs.frame(2, b"three")
    for cut in range(len(data)):
        found, rest = logs.split_frames(data[:cut])
        more, rest = logs.split_frames(rest + data[cut:])
        assert (found + more, rest) == ([(1, b"one"), (2, b""), (2, b"three")], b"")


def test_details_are_escaped_and_sorted():
    options = {"details": "1"}
    payload = logs.render(f"{STAMP} z=1,a=%3D line".encode(), logs.origin(task_of(1, "x y&")), options)
    assert payload.decode() == f"a=%3D,{origin(1, 'x+y%26')},z=1 line"


async def test_a_client_that_leaves_a_long_log_unread_leaves_nothing_behind(world):
    door, engine, _ = world
    engine.logs["c1"] = [(1, "", "x" * 4000)] * (4 * logs.QUEUED)
    await put(door, task_of(1, container="c1"))
    reader, writer = await asyncio.open_unix_connection(str(door.path))
    writer.write(b"GET /services/web/logs?stdout=1 HTTP/1.1\r\n\r\n")
    await reader.readuntil(b"xxx")
    await asyncio.sleep(0.3)  # the socket's buffer and the queue fill up
    writer.close()
    await until(lambda: all(task.get_name() != "logs" for task in asyncio.all_tasks()), 10)


def pieces(line: str, stream: int = 1) -> list[tuple[int, str, str]]:
    """A line as the engine logs it."""
    return [(stream, "", line[at : at + 16384]) for at in range(0, len(line), 16384)]


async def test_long_lines_of_several_tasks_stay_whole(world):
    door, first, second = world
    await put(door, task_of(1, container="aa"), task_of(2, OTHER, container="bb"))
    one, two, error = "a " * 200_000 + "\n", "b" * 300_000 + "\n", "e" * 20_000 + "\n"
    first.logs["aa"] = [pieces(one)[0], *pieces(error, 2), *pieces(one)[1:]]
    second.logs["bb"] = pieces(two) * 2
    body = (await get(door, "/services/web/logs?stdout=1&stderr=1&details=1"))[2]
    assert sorted(frames(body)) == sorted(
        [(1, f"{origin(1)} {one}"), (2, f"{origin(1)} {error}"), *[(1, f"{origin(2, OTHER)} {two}")] * 2]
    )


async def test_a_last_line_gets_a_newline_only_beside_other_tasks(world):
    door, first, second = world
    await put(door, task_of(1, container="aa"), task_of(2, OTHER, container="bb"))
    first.logs["aa"], second.logs["bb"] = [(1, "", "one")], [(1, "", "two")]
    assert sorted(frames((await get(door, "/services/web/logs?stdout=1"))[2])) == [(1, "one\n"), (1, "two\n")]
    assert frames((await get(door, f"/tasks/task{1:021d}/logs?stdout=1"))[2]) == [(1, "one")]


async def test_an_endless_line_is_passed_on_in_parts(world):
    door, first, _ = world
    await put(door, task_of(1, container="aa"))
    line = "x" * (MAX_LINE + 50_000) + "\n"
    first.logs["aa"] = pieces(line)
    parts = [text for _, text in frames((await get(door, "/services/web/logs?stdout=1"))[2])]
    assert len(parts) == 2 and "".join(parts) == line


def test_the_output_of_a_tty_is_passed_on_in_whole_lines():
    lines = Lines()
    assert [lines.add_raw(data) for data in (b"on", b"e\r\ntw", b"o", b"\r\nthr")] == [b"", b"one\r\n", b"", b"two\r\n"]
    assert lines.rest() == [(0, b"thr")]
