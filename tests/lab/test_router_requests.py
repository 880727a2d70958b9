"""Failed and slow requests reach the host's logs. Real HAProxy 2.6 and 3.0 on loopback; no lab."""

import asyncio
import contextlib
import json
import re
import subprocess
import time

import aiohttp
import pytest

from swarm_agent.model.routing.routes import HEALTH_PATH
from swarm_agent.router import plan, request_lines, request_log, request_socket
from tests.lab.test_router_rules import LOGIN, USERS, basic, labelled
from tests.support.router_rig import SHOP, certificate, haproxy, idle, route
from tests.support.waiting import until

__all__ = ["haproxy", "idle"]

BLOG = route("blog.test", "blog")
LONG = 1.0  # seconds; the tests lower the limit to 0.5


class Sink:
    def __init__(self):
        self.requests, self.losses, self.datagrams = [], [], []

    async def add_requests(self, stack, service, requests):
        self.requests += [(stack, service, request) for request in requests]

    async def note_lost_requests(self, stack, service, first_ns, last_ns):
        self.losses.append((service, first_ns, last_ns))

    async def expect(self, *wanted):
        """Exactly these have arrived since the last call, as "TASK: TEXT" without the duration."""
        await until(lambda: len(self.requests) >= len(wanted), 10, describe=lambda: self.datagrams)
        await asyncio.sleep(0.15)
        found = [re.sub(r" \d+ ms", "", f"{request.task}: {request.text}") for *_, request in self.requests]
        assert sorted(found) == sorted(wanted), self.datagrams
        self.requests.clear()


@pytest.fixture
def sink(monkeypatch):
    def parse_line(datagram):
        found.datagrams.append(datagram)
        return request_lines.parse_line(datagram)

    found = Sink()
    monkeypatch.setattr(request_log, "parse_line", parse_line)
    monkeypatch.setattr(request_log, "PERIOD", 0.05)
    monkeypatch.setattr(request_lines, "SLOW", 500)
    return found


@pytest.fixture
async def rig(sink, idle):
    idle.router.request_sink = sink
    stacks = (("shop", "store"), ("blog", ""))
    await idle.serve(routes=(SHOP, BLOG), certificates=(certificate("shop.test"),), stacks=stacks, stopped=("blog",))
    await idle.add_task("shop", "a")
    return idle


@pytest.mark.parametrize("access_log", [False, True])
async def test_a_failure_is_kept_with_its_task_and_nothing_of_the_visitor(rig, sink, access_log):
    await rig.serve(access_log=access_log)
    for version in ("--http1.1", "--http2"):
        await rig.curl("shop.test", "/fail?token=secret", version, "-u", "ann:secret")
    await until(lambda: sink.requests, describe=lambda: sink.datagrams)
    stack, service, request = sink.requests[0]
    assert (stack, service, request.slot) == ("store", "shop_name", 1)
    await rig.raw("PROPFIND https://blog.test/%C3%A9;jsessionid=1?a=b HTTP/1.0\r\nHost: blog.test")
    await rig.text("blog.test", "/" + "x" * 5000)
    await sink.expect(
        *["a: 500 GET shop.test/fail"] * 2,
        ": 503 PROPFIND blog.test/%C3%A9 (the service has no running task)",
        f": 503 GET blog.test/{'x' * 199}… (the service has no running task)",
    )
    journal = [json.loads(line) for line in rig.log.read_text().splitlines() if "/fail" in line]
    assert [line["client"] for line in journal] == ["127.0.0.1"] * 2 * access_log


@pytest.mark.parametrize("access_log", [False, True])
async def test_good_requests_and_strangers_do_not_reach_the_agent(rig, sink, access_log):
    async def upload():
        yield b"first"
        await asyncio.sleep(LONG)
        yield b"last"

    await rig.serve(access_log=access_log)
    async with rig.websocket("shop.test"), rig.request("shop.test", "/stream") as stream:
        left = [rig.curl("shop.test", "/stream", version, "-m", str(LONG)) for version in ("--http1.1", "--http2")]
        await asyncio.gather(rig.json("shop.test", method="POST", data=upload()), *left)
        rig.tasks["a"].proceed.set()
        await stream.read()
    await rig.json("shop.test")
    await rig.text("other.test")
    await rig.text("shop.test", HEALTH_PATH)
    await rig.raw("no request")
    await rig.curl("shop.test", "/", "--no-insecure")  # the handshake fails
    await sink.expect()
    assert sink.datagrams == []


@pytest.mark.parametrize("access_log", [False, True])
async def test_a_slow_answer_is_kept_once(rig, sink, access_log):
    await rig.serve(access_log=access_log)
    task = rig.tasks["a"]
    task.frozen = True
    waiting = asyncio.gather(rig.text("shop.test", "/cart?a=b", "POST", data=b"x"), rig.text("shop.test", "/fail"))
    await asyncio.sleep(LONG)
    task.proceed.set()
    await waiting
    await sink.expect("a: 200 POST shop.test/cart (slow)", "a: 500 GET shop.test/fail")
    assert "@ok" not in rig.log.read_text()


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
async def test_a_visitor_who_gives_up_is_kept_after_a_long_wait(rig, sink, version):
    await rig.serve(stopped=())
    for seconds in (0.2, LONG):
        limit = ("-m", str(seconds))
        waiting = rig.curl("blog.test", "/", "--http2", *limit)  # here HAProxy 3.0 misses that an HTTP/1 client leaves
        await asyncio.gather(rig.curl("shop.test", "/hang", version, *limit), waiting)
    await sink.expect(
        "a: --- GET shop.test/hang (the visitor gave up waiting)", ": --- GET blog.test/ (the visitor gave up waiting)"
    )


async def test_a_broken_answer_is_kept_with_its_cause(rig, sink, monkeypatch):
    monkeypatch.setitem(plan._OPTIONS, "http", "pool-max-conn -1 pool-purge-delay 10s")
    answers = {b"/none": b"", b"/odd": b"hello\r\n\r\n", b"/half": b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"}

    async def answer(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while (path := (await reader.readuntil(b"\r\n\r\n")).split()[1]) == b"/good":
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
            writer.write(answers.get(path, b""))
            await asyncio.sleep(0.05)

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        await rig.replace_task(server.sockets[0].getsockname()[1])
        for path in answers:
            await rig.curl("shop.test", path.decode(), "--http1.1")
        await rig.text("shop.test", "/good")
        with pytest.raises(aiohttp.ClientError):  # both connections are reused
            await rig.text("shop.test", "/none", "POST")
    await rig.curl("shop.test", "/gone")
    await sink.expect(
        "a: 502 GET shop.test/none (the task closed the connection)",
        ": --- 1 request got no answer (the connection to a task closed)",
        "a: 502 GET shop.test/odd (the task's answer was invalid)",
        "a: 200 GET shop.test/half (the task broke off its answer)",
        "a: 503 GET shop.test/gone (the task did not accept the connection)",
    )


async def test_a_guarded_route_keeps_failures_but_no_refusals(rig, sink):
    guarded = labelled({"path": "/app", "strip_path": "true", "basic_auth": "users"}, users=USERS)
    await rig.serve(routes=(*guarded, *labelled({"host": "blog.test", "forward_auth": "http://login/"}, "blog")))
    await rig.text("shop.test", "/app/fail")
    await rig.text("shop.test", "/app/fail", headers=basic("ann"))
    await rig.text("blog.test")
    await sink.expect("a: 500 GET shop.test/app/fail", ": 503 GET blog.test/ (the router cannot check access)")


async def test_a_visitor_who_leaves_during_a_forward_auth_is_no_failure_of_the_guard(rig, sink):
    await rig.serve(routes=labelled({"forward_auth": "http://login/hang"}, authorizer=LOGIN))
    await rig.add_task("login", "b")
    for seconds in (0.2, LONG):
        await rig.curl("shop.test", "/", "-m", str(seconds))
    await sink.expect(": --- GET shop.test/ (the visitor gave up waiting)")


async def test_requests_around_a_reload_are_kept_once(rig, sink):
    await rig.serve(stopped=())
    waiting = asyncio.gather(rig.text("shop.test", "/hang"), rig.text("blog.test"))
    await asyncio.sleep(LONG)
    await rig.json("shop.test")
    await rig.serve(access_log=True)
    await rig.add_task("blog", "b")
    await rig.text("shop.test", "/fail")  # its connection leads to the old process
    rig.tasks["a"].proceed.set()
    await waiting
    await until(lambda: len(sink.requests) >= 3, 10)
    assert all(int(request.text.split()[3]) < 100_000 for *_, request in sink.requests)
    await sink.expect("a: 500 GET shop.test/fail", "a: 200 GET shop.test/hang (slow)", "b: 200 GET blog.test/ (slow)")


async def test_a_flood_stays_in_the_kernel_and_hides_no_other_service(rig, sink, monkeypatch):
    monkeypatch.setattr(request_log, "PERIOD", 2.0)
    monkeypatch.setattr(request_log, "SHARE", 3)
    for _ in range(40):
        await rig.text("blog.test")
    flooded = time.time_ns()
    await rig.text("shop.test", "/fail")
    refused = ": 503 GET blog.test/ (the service has no running task)"
    await sink.expect(*[refused] * 3, "a: 500 GET shop.test/fail")
    assert len(sink.datagrams) < 10
    assert [(service, first < flooded < last) for service, first, last in sink.losses] == [("blog_name", True)]
    monkeypatch.setattr(request_log, "PERIOD", 0.05)
    await rig.text("blog.test")
    await sink.expect(refused)


async def test_a_full_queue_is_reported_for_all_services(rig, sink):
    url = f"https://127.0.0.1:{rig.site.https_port}/[0-{request_socket._SEND_BUFFER}]"
    command = ["curl", "-sk", "--noproxy", "*", "-H", "Host: blog.test", url]
    subprocess.run(command, check=True, capture_output=True)  # noqa: ASYNC221 (the agent must not read meanwhile)
    await until(lambda: {service for service, *_ in sink.losses} == {"shop_name", "blog_name"})


async def test_a_restart_of_the_agent_loses_only_the_requests_in_between(rig, sink, monkeypatch):
    monkeypatch.setattr(request_log, "PERIOD", 60.0)
    await rig.text("shop.test", "/fail")
    await until(lambda: sink.datagrams)
    await rig.router.stop(leave=False)
    assert (await rig.text("blog.test"))[0] == 503
    await sink.expect("a: 500 GET shop.test/fail")
    monkeypatch.setattr(request_log, "PERIOD", 0.05)
    await rig.start_agent()
    rig.router.request_sink = sink
    await rig.served()
    await rig.serve()
    await rig.text("shop.test", "/fail")
    await sink.expect("a: 500 GET shop.test/fail")


async def test_nothing_is_kept_without_the_stacks(idle, sink):
    idle.router.request_sink = sink
    await idle.serve(routes=(BLOG,), stopped=("blog",))
    assert (await idle.text("blog.test"))[0] == 503
    await sink.expect()
    assert request_lines.SOCKET not in idle.site.config.read_text()
