"""The router with real HAProxy 2.6 and 3.0 on loopback. It needs no lab."""

import asyncio
import contextlib
import json
import os
import shutil
import socket

import aiohttp
import grpc
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from msgspec.structs import replace

from swarm_agent.dataplane.probes.rows import RouterHealth
from swarm_agent.model.objects import Node
from swarm_agent.model.routing.routes import HEALTH_PATH
from swarm_agent.router import config, router, stepping_aside
from swarm_agent.router.certificates import Certificates
from swarm_agent.router.runtime import NotRunning, Runtime
from swarm_agent.router.statistics import BOUNDS
from tests.support.router_rig import (
    SHOP,
    Plane,
    certificate,
    free_ports,
    haproxy,
    has_ipv6,
    idle,
    rig,
    route,
    unverified,
    welcome_of,
)
from tests.support.waiting import until

__all__ = ["haproxy", "idle", "rig"]


def forwarded(answer):
    return sorted(f"{name}: {value}" for name, value in answer["headers"] if "forwarded" in name or "real" in name)


@pytest.mark.parametrize("haproxy", ["sid"], indirect=True)
async def test_the_newest_haproxy_takes_the_configuration_without_a_warning(rig):
    check = await asyncio.create_subprocess_exec(rig.program, "-c", "-dW", "-f", rig.site.config)
    assert await check.wait() == 0


async def test_the_exact_name_wins_over_a_wildcard_and_then_the_longest_path(rig):
    routes = [
        ("shop.test", "api", "/api"),
        ("shop.test", "v2", "/api/v2"),
        ("*.shop.test", "any"),
        ("x.shop.test", "x"),
    ]
    await rig.serve(routes=(SHOP, *(route(*one) for one in routes)))
    for _, name, *_ in routes:
        await rig.add_task(name, name)
    expected = {
        "shop.test /": "a", "SHOP.test.:443 /apiary": "a", "shop.test /api": "api", "shop.test /api/v22?x=/": "api",
        "shop.test /api/v2/x": "v2", "y.shop.test /api": "any", "x.shop.test /": "x",
    }  # fmt: skip
    for reload in (False, True):  # the map at run time, and the map from its file
        await rig.serve(access_log=reload)
        assert {key: (await rig.json(*key.split()))["task"] for key in expected} == expected
    assert (await rig.json("shop.test", "/api/x?y=1"))["path"] == "/api/x?y=1"
    for host in ("a.b.shop.test", "shop.test.org", "test"):
        assert await rig.text(host) == (404, f"No service has a route for {host} and this path.\n")
    assert (await rig.text("shop.test/api"))[0] == 400


async def test_plain_pages_say_why_a_service_does_not_answer(rig):
    await rig.remove_task("a")
    await rig.serve(stopped=("shop",))
    assert await rig.text("shop.test") == (503, "The service for shop.test has no running task.\n")
    (port,) = free_ports(1)
    await rig.add_row("shop", "deaf", port)
    assert await rig.text("shop.test") == (503, "The service for shop.test does not accept connections.\n")
    await until(lambda: f"refuse connections on port {port}" in rig.report.problems.get("shop", ""))
    await rig.add_task("shop", "b")
    await until(lambda: not rig.report.problems)


async def test_http_redirects_and_answers_challenges_for_any_name(rig):
    await rig.serve(thumbprint="Thumb_print-1")
    async with rig.request("shop.test:80", "/a?b=c", "POST", plain=True) as response:
        assert (response.status, response.headers["Location"]) == (
            308,
            f"https://shop.test:{rig.site.https_port}/a?b=c",
        )
    for name in ("shop.test", "other.test"):
        assert await rig.text(name, "/.well-known/acme-challenge/to-K_1", plain=True) == (200, "to-K_1.Thumb_print-1")
    for token in ("", "a.b", "a/b", "%3Cb%3E"):
        assert (await rig.text("other.test", f"/.well-known/acme-challenge/{token}", plain=True))[0] == 404
    assert rig.tasks["a"].seen == []


async def test_only_trusted_balancers_can_name_the_client(rig):
    names = ["X-Forwarded-For", "x-forwarded-for", "X_Forwarded_For", "X-Forwarded-Port", "X-Real-IP", "Forwarded"]
    forged = [*((name, "192.0.2.1") for name in names), ("X-Forwarded-Proto", "https")]

    def told(client):
        lines = [f"x-forwarded-for: {client}", "x-forwarded-host: shop.test", "x-forwarded-proto: https"]
        return [*lines, f"x-real-ip: {client}"]

    for trusted in ((), ("198.51.100.0/24",)):
        await rig.serve(trusted_proxies=trusted)
        assert forwarded(await rig.json("shop.test", headers=forged)) == told("127.0.0.1")
        assert (await rig.text("shop.test", headers=forged, plain=True))[0] == 308
    if has_ipv6():
        assert forwarded(await rig.json("shop.test", address="[::1]")) == told("::1")
    await rig.serve(trusted_proxies=("127.0.0.0/8", "198.51.100.0/24"))
    await rig.client.connector.close()
    rig.client = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False))
    chain = [("X-Forwarded-For", "192.0.2.1, 2001:db8::7, 198.51.100.9"), ("X-Forwarded-Proto", "https")]
    assert forwarded(await rig.json("shop.test", headers=chain, plain=True)) == told("2001:db8::7")
    assert forwarded(await rig.json("shop.test")) == told("127.0.0.1")


async def test_a_trusted_balancer_that_passes_tcp_on_names_the_client_by_the_proxy_protocol(rig):
    await rig.serve(trusted_proxies=("127.0.0.1/32",), proxy_protocol=True)
    reader, writer = await asyncio.open_connection("127.0.0.1", rig.site.https_port)
    writer.write(b"PROXY TCP4 192.0.2.7 127.0.0.1 1000 443\r\n")
    await writer.start_tls(unverified())
    writer.write(b"GET / HTTP/1.0\r\nHost: shop.test\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n")
    answer = json.loads((await reader.read()).partition(b"\r\n\r\n")[2])
    writer.close()
    assert "x-forwarded-for: 192.0.2.7" in forwarded(answer)


async def test_http2_streams_and_large_uploads_pass(rig):
    port, trusted = rig.site.https_port, rig.folder / "root.pem"
    trusted.write_text(rig.table.certificates[0].chain)
    options = [
        "--noproxy",
        "*",
        "--cacert",
        trusted,
        "--resolve",
        f"shop.test:{port}:127.0.0.1",
        "-w",
        " %{http_version}",
    ]
    curl = await asyncio.create_subprocess_exec(
        "curl", "-sS", *options, "-T", "-", f"https://shop.test:{port}/up", stdin=-1, stdout=-1
    )
    answer, _, version = (await curl.communicate(bytes(20 << 20)))[0].rpartition(b" ")
    assert (json.loads(answer)["size"], version) == (20 << 20, b"2")
    async with rig.request("shop.test", "/stream") as response:
        assert await response.content.readline() == b"first\n"
        rig.tasks["a"].proceed.set()
        assert await response.read() == b"last\n"


async def test_grpc_streams_in_both_directions_and_keeps_its_status(rig):
    async def echo(requests, context):
        async for request in requests:
            yield request
        await context.abort(grpc.StatusCode.NOT_FOUND, "the end")

    methods = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("test", methods)])
    await rig.add_row("rpc", "r", server.add_insecure_port("127.0.0.1:0"))
    await server.start()
    own = certificate("rpc.test")
    await rig.serve(routes=(route("rpc.test", "rpc", protocol="h2c"),), certificates=(own,))
    options = [("grpc.ssl_target_name_override", "rpc.test"), ("grpc.enable_http_proxy", 0)]
    roots = grpc.ssl_channel_credentials(own.chain.encode())
    async with grpc.aio.secure_channel(f"127.0.0.1:{rig.site.https_port}", roots, options) as channel:
        call = channel.stream_stream("/test/Echo")()
        for message in (b"one", b"two"):
            await call.write(message)
            assert await call.read() == message
        await call.done_writing()
        assert (await call.code(), await call.details()) == (grpc.StatusCode.NOT_FOUND, "the end")
    await server.stop(None)


async def test_connections_to_a_task_are_reused(rig):
    assert len({(await rig.json("shop.test"))["peer"] for _ in range(20)}) < 10


async def test_no_post_fails_while_tasks_certificates_settings_and_the_agent_change(rig):
    done, counts = False, [0] * 4

    async def post(client):
        while not done:
            assert (await rig.json("shop.test", method="POST", data=b"order"))["size"] == 5
            counts[client] += 1
            await asyncio.sleep(0.002)

    async def all_move_on():
        """Each client has finished the request that an earlier process may have sent."""
        seen = list(counts)
        await until(lambda: posting.done() or all(now > then + 1 for now, then in zip(counts, seen, strict=True)))

    posting = asyncio.gather(*(post(client) for client in range(len(counts))))
    for old, new in zip("abc", "bcd", strict=True):
        await rig.add_task("shop", new)
        await rig.remove_task(old)
        await rig.serve(certificates=(certificate("shop.test"),))
        await rig.serve(access_log=not rig.table.access_log)
        await rig.router.stop(leave=False)
        await rig.start_agent()
        await rig.served()
        await all_move_on()
    done = True
    await posting


async def test_a_websocket_outlives_changes_of_other_services_and_a_reload(rig):
    async with rig.websocket("shop.test") as peer:
        first = await rig.pid()
        for number in range(20):
            await rig.serve(routes=(SHOP, route(f"n{number}.test", f"s{number}")))
        assert await rig.pid() == first
        many = [route(f"a-rather-long-name-{number}.test", f"s{number}") for number in range(4 * config.FIRST_SLOTS)]
        await rig.serve(routes=(SHOP, *many))
        assert await rig.pid() != first
        await rig.add_task(many[-1].service_id, "last")
        assert (await rig.json(many[-1].host))["task"] == "last"
        await peer.send_str("still here")
        assert await peer.receive_str() == "still here"


async def test_a_connection_that_idles_through_a_reload_reaches_the_present_tasks(rig):
    before = await rig.json("shop.test")
    await rig.serve(access_log=True)
    await rig.add_task("shop", "b")
    await rig.remove_task("a")
    async with rig.request("shop.test", method="POST", data=b"x") as response:
        assert response.headers["Connection"] == "close"  # so the old process answers
        answer = await response.json()
    assert (answer["task"], forwarded(answer)) == ("b", forwarded(before))


async def test_a_task_that_refuses_connections_costs_no_request(rig):
    await (await rig.add_task("shop", "b")).stop()
    assert {(await rig.json("shop.test", method="POST"))["task"] for _ in range(6)} == {"a"}


@pytest.mark.skipif(os.geteuid() != 0, reason="aborting connections needs root")
@pytest.mark.parametrize("method", ["GET", "POST"])
async def test_requests_that_wait_for_a_dead_host_are_repeated_if_they_are_safe(rig, method):
    dead = rig.tasks["a"]
    await rig.json("shop.test")
    dead.frozen = True

    async def ask():
        with contextlib.suppress(aiohttp.ServerDisconnectedError):
            return (await rig.text("shop.test", "/waits", method))[0]

    rig.client._retry_connection = False  # the client would repeat a GET itself
    waiting = asyncio.create_task(ask())
    await until(lambda: (method, "/waits") in dead.seen)
    alive = await rig.add_task("shop", "b")
    del rig.rows["a"]
    await rig.publish()
    if method == "GET":
        assert (await waiting, alive.seen) == (200, [("GET", "/waits")])
    else:
        assert (await waiting in (502, None), alive.seen) == (True, [])


async def test_requests_leave_a_task_behind_a_broken_path(rig):
    far = rig.tasks["a"]
    far.frozen = True
    rig.client._retry_connection = False
    waiting = asyncio.create_task(rig.text("shop.test", "/waits"))
    await until(lambda: far.seen)
    near = await rig.add_task("shop", "b", "127.0.0.2")
    await rig.publish(unreached=["127.0.0.1"])
    assert [(await answer)[0] for answer in (waiting, rig.text("shop.test"), rig.text("shop.test"))] == [200] * 3
    assert (len(far.seen), len(near.seen), rig.plane.paths.own) == (1, 3, RouterHealth(lost=0))


async def test_a_router_that_reaches_no_task_fails_its_health_address_only_for_a_better_one(rig, monkeypatch):
    async def health(status):
        found = await rig.text("any.test", HEALTH_PATH, plain=True)
        return found[0] == status and found[1]

    monkeypatch.setattr(stepping_aside, "PATIENCE", 0)
    pid, rig.plane.paths.others = await rig.pid(), [RouterHealth(lost=0)]
    await rig.publish(unreached=["127.0.0.1"])
    await until(lambda: health(503))
    assert "cut off from tasks" in await health(503)
    assert rig.report.problems == {"shop": router.CUT_OFF}
    await rig.json("shop.test")  # it keeps trying
    rig.plane.paths.others = [RouterHealth(lost=1)]
    await until(lambda: health(200))
    assert await rig.pid() == pid


async def test_certificates_change_without_a_reload(rig):
    pid, wildcard = await rig.pid(), certificate("*.shop.test", "unused.test")
    renewed = certificate("shop.test")
    await rig.serve(certificates=(renewed, replace(wildcard, names=("*.shop.test",))))
    assert await rig.presented("shop.test") == renewed.chain
    assert await rig.presented("x.shop.test") == wildcard.chain
    assert await rig.presented("unused.test") not in (wildcard.chain, renewed.chain)
    await rig.serve(certificates=(renewed,))
    assert await rig.presented("x.shop.test") != wildcard.chain
    assert await rig.pid() == pid
    assert len(list(rig.site.certificates.glob("*.pem"))) == 2  # with the placeholder


async def test_a_bad_certificate_costs_neither_the_old_one_nor_a_restart(rig):
    (good,) = rig.table.certificates
    other = certificate("shop.test", key=rsa.generate_private_key(65537, 2048))
    for bad in (replace(other, private_key=good.private_key), replace(other, chain="text\n\nshutdown frontend web")):
        await rig.serve(certificates=(bad,))
        assert "refuses the certificate for shop.test" in rig.report.problems["shop"]
        assert await rig.presented("shop.test") == good.chain
    await rig.stop_haproxy()
    await until(lambda: "does not run" in rig.report.error)
    await rig.start_haproxy()
    await rig.served()
    assert await rig.presented("shop.test") == good.chain
    await rig.serve(certificates=(replace(other, chain=f"a comment\n\n{other.chain}"),))
    assert (await rig.presented("shop.test"), rig.report.problems) == (other.chain, {})


async def test_haproxy_restarts_without_the_agent(rig):
    await rig.router.stop(leave=False)
    await rig.stop_haproxy()
    await rig.start_haproxy()

    async def answer():
        with contextlib.suppress(aiohttp.ClientError):
            return await rig.json("shop.test")

    assert (await until(answer))["task"] == "a"
    assert await rig.presented("shop.test") == rig.table.certificates[0].chain


async def test_a_restarted_agent_leaves_the_tasks_alone_until_it_knows_them(rig):
    await rig.router.stop(leave=False)
    rig.plane.tables = None
    await rig.start_agent()
    await asyncio.sleep(3 * router.PERIOD)
    assert (await rig.json("shop.test"))["task"] == "a"


async def test_after_a_boot_the_router_starts_from_its_sealed_files(rig, monkeypatch):
    monkeypatch.setattr(router, "MANAGER_TIMEOUT", 0.01)
    welcome = welcome_of(Node())
    rig.router.welcome(welcome)
    rig.plane.private_key = b"of WireGuard"
    rig.node_key = "a renewed key"
    for _ in range(2):  # the second round begins when the first has saved everything
        await rig.publish()
    await rig.router.stop(leave=False)
    await rig.stop_haproxy()
    shutil.rmtree(rig.site.folder)
    on_disk = b"".join(path.read_bytes() for path in (rig.folder / "state").iterdir())
    assert on_disk.count(b"BEGIN LOCKED") == on_disk.count(b"BEGIN") == 3
    assert b"gossip-key" not in on_disk

    rig.plane = Plane()
    rig.plane.tables = None
    await rig.start_agent()
    await rig.start_haproxy()
    assert await until(lambda: rig.plane.welcomes) == [welcome]
    assert rig.plane.private_key == b"of WireGuard"
    await asyncio.sleep(1)
    with pytest.raises(ConnectionRefusedError):  # it could reach no task yet
        await rig.presented("shop.test")
    await rig.publish()
    await rig.served()
    assert await rig.presented("shop.test") == rig.table.certificates[0].chain
    assert (await rig.json("shop.test"))["task"] == "a"


async def test_after_a_boot_the_ports_open_only_when_the_certificates_are_installed(rig, monkeypatch):
    await rig.publish()  # this round begins when the table has been saved
    await rig.router.stop(leave=False)
    await rig.stop_haproxy()
    shutil.rmtree(rig.site.folder)
    install, was_open = Certificates.install, []

    async def watched(self, certificates):
        with socket.socket() as client:
            was_open.append(client.connect_ex(("127.0.0.1", rig.site.https_port)) == 0)
        await install(self, certificates)

    monkeypatch.setattr(Certificates, "install", watched)
    await rig.start_agent()
    await rig.start_haproxy()
    await rig.served()
    assert was_open[0] is False
    assert await rig.presented("shop.test") == rig.table.certificates[0].chain


async def test_a_host_that_is_no_router_any_more_has_no_keys_and_no_ports(rig):
    def is_free():
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", rig.site.https_port)):
            return True

    rig.router.assign(None)
    await until(is_free)
    assert [*rig.site.certificates.iterdir(), *(rig.folder / "state").iterdir()] == []
    await rig.serve()
    assert (await rig.json("shop.test", "/again", headers=[("Connection", "close")]))["task"] == "a"


@pytest.mark.parametrize("error", [NotRunning, ConnectionResetError])
async def test_a_reload_that_the_master_missed_is_requested_again(rig, monkeypatch, error):
    ask, errors = Runtime.ask, [error]

    async def ask_a_busy_master(self, command, payload=""):
        if command.startswith("reload") and errors:
            raise errors.pop()
        return await ask(self, command, payload)

    async def idles():
        return not (await Runtime(rig.site.admin_socket).process()).frame

    monkeypatch.setattr(Runtime, "ask", ask_a_busy_master)
    rig.router.assign(None)
    await until(idles, 20, despite=(ConnectionError,))


async def test_a_port_in_use_is_reported_and_delays_no_task(idle):
    with socket.create_server(("127.0.0.1", idle.site.https_port), reuse_port=True):
        idle.assign(routes=(SHOP,))
        await idle.add_task("shop", "a")
        assert f"cannot listen on port {idle.site.https_port} (Address already in use)" in idle.report.error
    await idle.served()
    assert (await idle.json("shop.test"))["task"] == "a"


async def test_statistics_count_by_service_across_reloads_and_reused_slots(rig):
    async def counted(service, requests):
        """HAProxy counts a request a moment after its response."""
        return sum((await rig.router.statistics())[service].responses.values()) == requests

    for path in ("/", "/", "/fail"):
        await rig.text("shop.test", path)
    await until(lambda: counted("shop", 3))
    await rig.serve(access_log=True, stopped=("shop", "blog"))
    await rig.client.close()
    rig.client = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False))
    slow = asyncio.create_task(rig.text("shop.test", "/hang"))
    await until(lambda: ("GET", "/hang") in rig.tasks["a"].seen)
    await asyncio.sleep(0.25)
    rig.tasks["a"].proceed.set()
    await slow
    await rig.remove_task("a")
    await rig.text("shop.test")
    await until(lambda: counted("shop", 5))
    shop = (await rig.router.statistics())["shop"]
    assert (shop.service_name, shop.responses["2xx"], shop.responses["5xx"]) == ("shop_name", 3, 2)
    assert sum(shop.latency) == 4
    assert sum(shop.latency[BOUNDS.index(0.2) + 1 :]) >= 1
    assert shop.seconds > 0.2
    await rig.serve(routes=())
    await rig.serve(routes=(route("blog.test", "blog"),))
    await rig.text("blog.test")
    await until(lambda: counted("blog", 1))
    assert [*await rig.router.statistics()] == ["blog"]
    assert " used:0" in await Runtime(rig.site.admin_socket).ask(f"show table {config.LATENCY_TABLE}")
    await rig.serve(routes=(SHOP,))
    await rig.add_task("shop", "again")
    await rig.text("shop.test")
    await until(lambda: counted("shop", 1))
    assert sum((await rig.router.statistics())["shop"].latency) == 1


async def test_the_access_log_is_json_and_off_by_default(rig):
    def lines():
        return [json.loads(line) for line in rig.log.read_text().splitlines() if line.startswith("{")]

    await rig.json("shop.test", "/quiet", headers=[("Connection", "close")])
    await rig.serve(access_log=True)
    reader, writer = await asyncio.open_connection("127.0.0.1", rig.site.http_port)
    writer.write(b'GET /a"b\\ HTTP/1.0\r\nHost: shop.test\r\n\r\n')
    await reader.read()
    writer.close()
    await rig.json("shop.test", "/cart?token=secret")
    await until(lambda: len(lines()) == 2)
    odd, cart = sorted(lines(), key=lambda line: line["path"])
    assert (odd["path"], odd["status"]) == ('/a"b\\', 308)
    wanted = {"client": "127.0.0.1", "method": "GET", "host": "shop.test", "path": "/cart", "status": 200}
    assert cart.items() >= {**wanted, "service": "shop_name", "task": "a"}.items()
