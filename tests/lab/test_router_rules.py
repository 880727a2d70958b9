"""Guards, redirects and headers, from labels to real HAProxy 2.6 and 3.0 on loopback. It needs no lab."""

import asyncio
import base64
import itertools
import string

import pytest
from aiohttp import web
from msgspec.structs import replace

from swarm_agent.model.routing.route_messages import TaskListener
from swarm_agent.model.routing.route_rules import RouteRules, read_users
from swarm_agent.model.routing.routes import HEALTH_PATH, read_routing
from swarm_agent.router import config, proxy
from swarm_agent.router.client_address import TRUSTED_HOPS
from swarm_agent.router.guards import MAX_ATTEMPTS
from tests.support.loopback_servers import web_server
from tests.support.router_rig import Task, haproxy, idle, rig, route
from tests.support.waiting import until

__all__ = ["haproxy", "idle", "rig"]

USERS = read_users("""
ann:$2y$05$abcdefghijklmnopqrstuutR5XbYNm.nK0KzOaiVvS4234lzySIcm
bob:$6$salt$3BoHegX0jIDvCDhMm4u4vxgN1UlML7Hija80KxNoQXOHoGKWRO3sDlHM3YOEpEnqUKroVCmsKlaUDaJ0Yv/tw1
""")  # the password of both is "sé:same"
NOBODY = "192.0.2.0/24"
LOGIN = TaskListener("login", "login")


def labelled(labels, service="shop", **resolved):
    wanted = read_routing({f"swarm.http.{name}": text for name, text in {"host": "shop.test", **labels}.items()})
    return tuple(
        route(host, service, it.path, port=it.port, listener=it.listener, rules=it.rules, **resolved)
        for it in wanted.routes
        for host in it.hosts
    )


def basic(user, password="sé:same"):
    return [("Authorization", f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}")]


async def status(rig, *arguments, **more):
    return (await rig.text("shop.test", *arguments, **more))[0]


async def test_further_routes_lead_to_other_ports_and_strip_their_path(rig):
    other = await rig.add_task("unrouted", "b")
    api = {"routes.api.path": "/v1.0", "routes.api.port": str(other.port), "routes.api.strip_path": "true"}
    await rig.serve(routes=labelled(api))
    assert (await rig.json("shop.test", "/v1x0"))["task"] == "a"
    for sent, got in {
        "/v1.0": "/",
        "/v1.0?a=/b": "/?a=/b",
        "/v1.0/v1.0/a%2Fb": "/v1.0/a%2Fb",
        "/v1.0//x": "/x",
    }.items():
        answer = await rig.json("shop.test", sent, headers=[("X-Forwarded-Prefix", "/forged")])
        assert (answer["task"], answer["path"]) == ("b", got)
        assert [value for name, value in answer["headers"] if "prefix" in name] == ["/v1.0"]
    assert '"path": "/x?y"' in await rig.curl("shop.test", "/v1.0/x?y", "--http2")


async def test_headers_stay_text_and_are_in_the_routers_own_answers_too(rig):
    odd = f"%[src] ${{HOME}} if {string.punctuation}" + "x" * 5000
    labels = {"hsts": "true", "header.X-Odd": odd, "header.Server": "", "routes.a.path": "/a", "routes.a.allow": NOBODY}
    await rig.serve(routes=labelled(labels))
    for path, expected in (("/", 200), ("/a", 403)):
        async with rig.request("shop.test", path) as response:
            found = [response.headers.get(name) for name in ("X-Odd", "Server", "Strict-Transport-Security")]
            assert (response.status, found) == (expected, [odd, None, "max-age=31536000"])


async def test_redirects_keep_the_rest_of_the_address(rig):
    own = {"redirect_from": "www.shop.test", "redirect": "/start/"}
    moved = {"path": "/old", "redirect": "https://new.test/a%20b/"}
    await rig.serve(routes=labelled(own) + labelled(moved, "idle"))
    expected = {
        "www.shop.test /": "308 https://shop.test", "www.shop.test //a.test?b": "308 https://shop.test//a.test?b",
        "shop.test /?a=1": "307 /start/?a=1", "shop.test /": "307 /start/", "shop.test /start/": "200 None",
        "shop.test /old": "308 https://new.test/a%20b/", "shop.test /old/x?y": "308 https://new.test/a%20b/x?y",
    }  # fmt: skip
    for request, answer in expected.items():
        async with rig.request(*request.split()) as response:
            assert f"{response.status} {response.headers.get('Location')}" == answer


async def test_only_allowed_addresses_pass(rig):
    claimed = [("X-Forwarded-For", "192.0.2.1")]
    assert await status(rig) == 200
    await rig.serve(routes=labelled({"allow": f"{NOBODY}, 127.0.0.9, 2001:db8::/32"}))
    for _ in range(2):  # the first request uses a connection to the old process
        assert await rig.text("shop.test", headers=claimed) == (403, "The address 127.0.0.1 has no access.\n")
    assert '"task"' in await rig.curl("shop.test", "/", "--interface", "127.0.0.9")
    await rig.serve(trusted_proxies=("127.0.0.1/32",))
    assert await status(rig) == 403
    assert await status(rig, headers=claimed) == 200
    assert await status(rig, headers=[("X-Forwarded-For", "2001:db8::1")]) == 200


async def test_a_trusted_balancer_names_the_client_in_a_usual_form_or_is_refused(rig):
    """The balancers' own addresses are allowed, so none may stand in for a client."""
    await rig.serve(
        routes=labelled({"allow": f"127.0.0.0/8, {NOBODY}, 2001:db8::/48"}), trusted_proxies=("127.0.0.0/8",)
    )

    def via(chain):
        return {"headers": [("X-Forwarded-For", chain)]}

    def forms(v4, v6):
        of_v4 = (v4, f"{v4}:4711", f"::ffff:{v4}", f"[::FFFF:{v4}]:4711", f"unknown, {v4}, 127.0.0.2:80,127.0.0.3")
        return dict.fromkeys(of_v4, v4) | dict.fromkeys((v6, v6.upper(), f"[{v6}]", f"[{v6}]:4711"), v6)

    for chain, client in forms("192.0.2.7", "2001:db8::7").items():
        assert dict((await rig.json("shop.test", **via(chain)))["headers"])["x-forwarded-for"] == client
    for chain, client in forms("203.0.113.7", "2001:db8:1::7").items():
        assert await rig.text("shop.test", **via(chain)) == (403, f"The address {client} has no access.\n")
    odd = ["unknown", "", "_hidden", "unix:", "192.0.2", "192.0.2.7x", "192.0.2.256", "192.0.2.07", "192.0.2.7:", ":::"]
    odd += [
        "[2001:db8::7",
        "2001:db8::7%eth0",
        "192.0.2.7,",
        "192.0.2.7, unknown, 127.0.0.2",
        '192.0.2.7", 203.0.113.7',
    ]
    odd += ["203.0.113.7" + ", 127.0.0.2" * TRUSTED_HOPS]
    assert [chain for chain in odd if await status(rig, **via(chain)) != 400] == []
    assert await status(rig, HEALTH_PATH, **via("unknown")) == 200


async def test_basic_auth_admits_the_present_users_of_its_own_secret(rig):
    blog = labelled({"host": "blog.test", "basic_auth": "others"}, users=USERS[1:])
    await rig.serve(routes=labelled({"basic_auth": "users"}, users=USERS) + blog)
    async with rig.request("shop.test") as response:
        assert response.headers["WWW-Authenticate"] == 'Basic realm="shop.test", charset="UTF-8"'
    assert await status(rig, plain=True) == 308
    for user in ("ann", "bob") * MAX_ATTEMPTS:
        seen = dict((await rig.json("shop.test", headers=basic(user)))["headers"])
        assert (seen["x-forwarded-user"], "authorization" in seen) == (user, False)
    for wrong in (basic("ann", ""), basic("ann", ""), basic("eve"), [("Authorization", "")], basic("x") + basic("ann")):
        assert await status(rig, headers=wrong) == 401
    assert (await rig.text("blog.test", headers=basic("ann")))[0] == 401
    assert 429 in [await status(rig, headers=basic("ann", number)) for number in range(3 * MAX_ATTEMPTS)]
    assert await status(rig, headers=basic("ann")) == 200
    await rig.serve(routes=labelled({"basic_auth": "users"}, users=USERS[1:]))
    assert await status(rig, headers=basic("ann")) == 401


@pytest.mark.parametrize("guard", ["basic_auth", "forward_auth"])
async def test_a_guard_without_its_secret_or_service_admits_nobody(rig, guard):
    await rig.serve(routes=labelled({guard: "missing"}))
    assert (await status(rig, headers=basic("ann")), rig.tasks["a"].seen) == (503, [])


async def test_a_guard_that_haproxy_did_not_load_closes_its_route(rig, monkeypatch):
    monkeypatch.setattr(config, "_ACTIONS", "this is not Lua")
    monkeypatch.setattr(proxy, "RELOAD_TIMEOUT", 2)
    rig.assign(routes=labelled({"allow": NOBODY}))
    await until(lambda: "did not load" in rig.report.error)
    assert (await status(rig), rig.tasks["a"].seen) == (404, [])


@pytest.mark.parametrize("name", ["gunicorn", "node", "nginx"])
async def test_a_guard_holds_for_every_spelling(rig, name):
    starts = ["/", "//", "/./", "/%2f", "/%2e/", "/;a/", "/;a%2fb/", "//x/", "/\\x/", "https://shop.test/"]
    starts += [f"/open{up}" for up in ("/../", "/%2e%2E/", "/..%2f", "/..;/", "/..\\", "/%252e%252e/", "/.%09./")]
    words, ends = (
        ["admin", "ADMIN", "%61dmin", "%2561dmin"],
        ["", "/x", "%2fx", ";x", "\\x", ".", "%20", "#", "/%", "%00"],
    )
    paths = [*map("".join, itertools.product(starts, words, ends)), "admin", "admin/x", "*"]
    hosts = ["SHOP.test", "shop.test.", "shop.test:1", "shop.test:1@x", "x, shop.test", "shop.test\r\nHost: x"]
    inner = {"routes.a.path": "/admin", "routes.a.allow": NOBODY}
    outer = {"allow": NOBODY, "routes.a.path": "/open", "routes.a.allow": "none"}
    beside = labelled({"host": "*.test"}) + labelled({"path": "/admin", "allow": NOBODY}, "other")
    async with web_server(name, rig.folder) as server:
        await rig.replace_task(server.port)
        await rig.serve(trusted_proxies=("127.0.0.1/32",), stopped=("other",))  # that saves the handshakes

        async def get(path, host="shop.test"):
            return await rig.raw(f"GET {path} HTTP/1.0\r\nHost: {host}\r\nX-Forwarded-Proto: https", plain=True)

        assert await get("/open/../admin") == (200, "secret")
        for routes in (labelled(inner), labelled(outer), beside):
            await rig.serve(routes=routes)
            assert [path for path in paths if (await get(path))[0] not in (400, 403, 404)] == []
            assert [host for host in hosts if (await get("/admin", host))[0] not in (400, 403, 404)] == []
            assert [path for path in server.seen[1:] if "dmin" in path.lower()] == []
            for path in ("/open", "/open/a%2Fb", "/open/100%25", "/open/a..b/.c;d=e", "/open//%C3%A9?a=/../%"):
                assert (await get(path))[0] == 200, path


class Login(Task):
    """It answers with the status in the cookie "status", or else with the usual one."""

    usual = 200

    async def _answer(self, request):
        self.seen.append(request)
        await self.proceed.wait()
        headers = [("Remote-User", "ann %[src]"), ("Location", "/in"), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")]
        headers += [("Set-Cookie", f"s{n}={'c' * 3990}") for n in range(int(request.cookies.get("parts", 0)))]
        headers += [("Remote-Groups", "g" * 3990)] * int(request.cookies.get("groups", 0))
        text = "x" * int(request.cookies.get("size", 4))
        response = web.Response(status=int(request.cookies.get("status", self.usual)), headers=headers, text=text)
        if "chunked" in request.cookies:
            response.enable_chunked_encoding()
        return response


@pytest.fixture
async def login(rig):
    task = rig.tasks["l"] = Login("l")
    task.proceed.set()
    await task.start()
    await rig.add_row("login", "l", task.port)
    labels = {"forward_auth": "http://login/verify?a=%20'", "routes.a.path": "/open", "routes.a.forward_auth": "none"}
    await rig.serve(routes=labelled(labels, authorizer=LOGIN))
    return task


async def test_forward_auth_describes_the_request_and_names_the_user(rig, login):
    names = ("Remote-User", "Remote_User", "Remote.Groups", "X-Forwarded-Uri", "X.Forwarded.Host", "X-Original-URL")
    headers = [*((name, "forged") for name in names), ("Cookie", "session=1")]
    async with rig.request("shop.test", "/a?b", "POST", headers=headers, data=bytes(300_000)) as response:
        answer = await response.json()
        assert response.headers.getall("Set-Cookie") == ["a=1", "b=2"]
    assert (answer["size"], dict(answer["headers"])["remote-user"]) == (300_000, "ann %[src]")
    (asked,) = login.seen
    told = [asked.headers[f"X-Forwarded-{name}"] for name in ("Method", "Proto", "Host", "Uri", "For")]
    assert told == ["POST", "https", "shop.test", "/a?b", "127.0.0.1"]
    assert asked.headers.getall("Host") == ["login"]
    assert (asked.method, asked.raw_path, dict(asked.cookies)) == ("GET", "/verify?a=%20'", {"session": "1"})
    assert "forged" not in f"{answer} {asked.headers} {await rig.json('shop.test', '/open', headers=headers)}"
    assert "ann" in await rig.curl("shop.test", "/", "--http2", *(f"-HX-{n}: {'Z' * 4000}" for n in range(8)))
    async with rig.websocket("shop.test") as peer:
        await peer.send_str("hello")
        assert await peer.receive_str() == "hello"


async def test_forward_auth_gives_each_refusal_to_the_client(rig, login):
    for code, size, how in itertools.product((302, 401, 500), (0, 20_000, 100_000), ("whole", "chunked")):
        async with rig.request("shop.test", headers=[("Cookie", f"status={code}; size={size}; {how}=1")]) as response:
            assert (response.status, response.headers["Location"]) == (code, "/in")
            assert response.headers.getall("Set-Cookie") == ["a=1", "b=2"]
            assert await response.text() == ("x" * size if size < 32_000 else "Access is denied.\n")
    await login.stop()
    assert await rig.text("shop.test") == (503, "The router cannot check access to shop.test.\n")
    assert rig.tasks["a"].seen == []


async def test_a_large_session_fits_beside_a_large_page_and_a_large_upload(rig, login):
    """The first bytes of a body fill HAProxy's buffer before the rules add their headers."""

    class Large(Task):
        async def _answer(self, request):
            await request.read()
            return web.Response(text=f"{len(request.headers.getall('Remote-Groups', ()))} {'x' * 500_000}")

    task = rig.tasks["large"] = Large("large")
    await task.start()
    await rig.replace_task(task.port)
    await rig.serve(routes=labelled({"forward_auth": "login", "header.X-Long": "h" * 5900}, authorizer=LOGIN))
    for version, (parts, groups) in itertools.product(("--http1.1", "--http2"), ((8, 0), (0, 8), (7, 7))):
        upload = ("-HExpect:", "--data", "u" * 100_000)
        answer = await rig.curl("shop.test", "/", version, "-i", "-b", f"parts={parts}; groups={groups}", *upload)
        head, _, body = answer.partition("\r\n\r\n")
        assert (head.count("c" * 3990), "h" * 5900 in head, body[:2]) == (parts, True, f"{groups} ")
    for too_large in ("parts=9", "groups=9", "parts=30"):
        assert await status(rig, headers=[("Cookie", too_large)]) == 503


async def test_after_a_401_only_browsers_go_to_the_sign_in_page(rig, login):
    async def answer(path, code=401, accept="text/html,*/*"):
        async with rig.request("shop.test", path, headers=[("Cookie", f"status={code}"), ("Accept", accept)]) as got:
            assert got.headers.getall("Set-Cookie") == ["a=1", "b=2"]
            return got.status, got.headers["Location"]

    await rig.serve(
        routes=labelled({"forward_auth": "login", "forward_auth_sign_in": "/start?a=%20"}, authorizer=LOGIN)
    )
    assert await answer("/x?y=1&z=%26") == (303, "/start?a=%20&rd=https%3A%2F%2Fshop.test%2Fx%3Fy%3D1%26z%3D%2526")
    assert await answer("/x", accept="*/*") == await answer("/start") == (401, "/in")
    assert await answer("/x", 403) == (403, "/in")


@pytest.mark.parametrize("guard", ["basic_auth", "forward_auth"])
@pytest.mark.usefixtures("login")
async def test_a_preflight_gets_the_routes_headers_and_reaches_the_task_only_by_a_label(rig, guard):
    preflight = [("Origin", "https://other.test"), ("Access-Control-Request-Method", "PUT")]
    labels = {guard: "login", "header.Access-Control-Allow-Origin": "*"}
    labels |= {"routes.a.path": "/a", "routes.a.pass_preflight": "true"}
    labels |= {"routes.b.path": "/b", "routes.b.pass_preflight": "true", "routes.b.allow": NOBODY}
    await rig.serve(routes=labelled(labels, users=USERS, authorizer=LOGIN))
    rig.tasks["l"].usual = 401
    async with rig.request("shop.test", "/", "OPTIONS", headers=preflight) as response:
        assert (response.status, response.headers["Access-Control-Allow-Origin"]) == (204, "*")
    for method, headers in (("GET", preflight), ("OPTIONS", preflight[:1]), ("OPTIONS", preflight + basic("eve"))):
        assert await status(rig, "/a", method, headers=headers) == 401
    assert (await status(rig, "/b", "OPTIONS", headers=preflight), rig.tasks["a"].seen) == (403, [])
    forged = [("X-Forwarded-User", "forged"), *([("Remote-User", "forged")] if guard == "forward_auth" else ())]
    assert "forged" not in str(await rig.json("shop.test", "/a", "OPTIONS", headers=preflight + forged))


async def test_forward_auth_outlasts_updates_of_both_services(rig, login):
    login.proceed.clear()
    row = rig.rows["l"]
    rig.rows["l"] = replace(row, active=False)
    await rig.publish()
    request = asyncio.create_task(rig.json("shop.test"))
    await asyncio.sleep(0.3)
    rig.rows["l"] = row
    await rig.publish()
    await until(lambda: login.seen)
    await rig.remove_task("a")
    login.proceed.set()
    await asyncio.sleep(0.3)
    await rig.add_task("shop", "b")
    assert (await request)["task"] == "b"


@pytest.mark.parametrize("change", ["strip_path", "host"])
async def test_routes_and_tasks_of_two_versions_switch_in_one_step(rig, change):
    """A new rule needs a reload. A new name changes only the map."""
    old = route("shop.test", "shop", "/api")
    stripped = route("shop.test", "shop", "/api", rules=RouteRules(strip_path=True))
    new = stripped if change == "strip_path" else route("new.test", "shop", "/api")
    await rig.serve(routes=(old,), withheld=("b",))
    await rig.add_task("shop", "b")
    answers, done = [], asyncio.Event()

    async def visit(host):
        while not done.is_set():
            async with rig.request(host, "/api/x") as response:
                body = await response.json() if response.ok else {}
                answers.append((host, body["task"], body["path"]) if body else response.status)

    wanted = {old: (old.host, "a", "/api/x"), new: (new.host, "b", f"{new.task_prefix}/x")}
    visitors = asyncio.gather(*map(visit, [old.host, new.host] * 4))
    for served, withheld in [(new, "a"), (old, "b")] * 4:
        await rig.serve(routes=(served,), withheld=(withheld,))
        await until(lambda expected=wanted[served]: expected in answers[-20:])
    done.set()
    await visitors
    assert set(answers) == {*wanted.values(), *([404] if change == "host" else [])}
