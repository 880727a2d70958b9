"""A guard protects what the task receives, however routes combine. Real HAProxy 2.6 and 3.0 on loopback; no lab."""

import os
import posixpath
import random
import re
from collections import Counter
from urllib.parse import unquote

import pytest
from aiohttp import web
from msgspec.structs import replace
from yarl import URL

from tests.lab.test_router_rules import LOGIN, NOBODY, USERS, basic, labelled, status
from tests.support.router_rig import Task, haproxy, idle, rig

__all__ = ["haproxy", "idle", "rig"]

ADMIN = {"routes.admin.path": "/admin", "routes.admin.allow": NOBODY}
API = {"routes.api.path": "/api", "routes.api.strip_path": "true"}


class Doorman(Task):
    """A forward auth. It admits a request whose header X-Badges has the path of the question."""

    async def _answer(self, request):
        self.seen.append(request.headers["X-Forwarded-Uri"])
        return web.Response(status=200 if request.path in request.headers.get("X-Badges", "").split() else 401)


@pytest.fixture
async def doorman(rig):
    task = rig.tasks["l"] = Doorman("l")
    await task.start()
    await rig.add_row("login", "l", task.port)
    return task


async def test_a_stripped_prefix_does_not_lead_around_a_guard(rig):
    await rig.serve(routes=labelled(ADMIN | API | {"routes.logo.path": "/admin/logo"}))
    expected = {"/api/admin": 403, "/api//admin/x": 403, "/api/%41dmin": 403, "/api/\\x/admin": 400}
    expected |= {"/api/admin/LOGO": 403, "/api/admin/logo": 200, "/api/admins": 200, "/api/x/admin": 200, "/api": 200}
    assert {path: (await rig.raw(f"GET {path} HTTP/1.0\r\nHost: shop.test"))[0] for path in expected} == expected


async def test_a_guard_on_a_stripped_prefix_covers_its_whole_port_and_no_other(rig):
    """Without a label, only the tasks tell which port the first route has."""
    other = await rig.add_task("unrouted", "b")
    for port, expected in ((rig.tasks["a"].port, 403), (other.port, 200)):
        await rig.serve(routes=labelled(ADMIN | {"routes.admin.strip_path": "true", "routes.admin.port": str(port)}))
        assert (await status(rig, "/users"), await status(rig, "/admin/users")) == (expected, 403)
    await rig.replace_task(other.port)
    assert await status(rig, "/users") == 403


async def test_an_exact_name_overrides_the_guarded_path_of_its_wildcard(rig):
    await rig.serve(routes=labelled({"host": "shop.test, *.test", "routes.admin.host": "*.test"} | ADMIN))
    assert [(await rig.text(name, "/admin"))[0] for name in ("shop.test", "other.test")] == [200, 403]


async def test_a_forward_auth_is_also_asked_about_the_path_that_the_task_gets(rig, doorman):
    await rig.serve(routes=labelled({"forward_auth": "http://login/staff"} | API, authorizer=LOGIN))
    assert await status(rig, "/api/admin?a=1", headers=[("X-Badges", "/staff")]) == 200
    assert doorman.seen == ["/api/admin?a=1", "/admin?a=1"]


async def test_a_guarded_route_below_a_stripped_one_strips_the_outer_prefix(rig):
    inner = {"routes.in.path": "/app/admin", "routes.in.basic_auth": "staff", "routes.in.redirect": "/app/admin/"}
    labels = {"path": "/app", "strip_path": "true", "routes.direct.path": "/admin"} | inner | API
    await rig.serve(routes=labelled(labels, users=USERS))
    answer = await rig.json("shop.test", "/app/admin/users?a", headers=[*basic("bob"), ("X-Forwarded-Prefix", "/x")])
    assert answer["path"] == "/admin/users?a"
    assert [value for name, value in answer["headers"] if "prefix" in name] == ["/app"]
    async with rig.request("shop.test", "/app/admin?a", headers=basic("bob")) as response:
        assert response.headers["Location"] == "/app/admin/?a"
    expected = dict.fromkeys(("/app/admin", "/app/admin/users", "/admin/users", "/api/admin", "/api//%41dmin"), 401)
    expected |= dict.fromkeys(("/app//admin", "/app/%61dmin", "/app/ADMIN", "/app/x/../admin", "/app/;x/admin"), 400)
    expected |= {"/app/users": 200, "/app/admins": 200}
    assert {path: (await rig.raw(f"GET {path} HTTP/1.0\r\nHost: shop.test"))[0] for path in expected} == expected


async def test_an_open_route_below_a_stripped_one_lifts_only_the_guard_of_that_one(rig):
    inner = {"routes.hooks.path": "/api/hooks", "routes.export.path": "/api/admin/export"}
    await rig.serve(routes=labelled(ADMIN | API | inner | {"routes.api.allow": NOBODY}))
    expected = {"/api/users": 403, "/api/hooks": 200, "/api/admin/export": 403, "/admin/export": 403}
    assert {path: await status(rig, path) for path in expected} == expected


async def test_the_forward_auth_of_an_inner_route_is_asked_about_that_routes_address(rig, doorman):
    inner = {"routes.in.path": "/api/admin", "routes.in.forward_auth": "http://login/staff"}
    await rig.serve(routes=labelled(API | inner, authorizer=LOGIN))
    for path in ("/api/admin/x?a=1", "/admin/x?a=1"):
        assert await status(rig, path, headers=[("X-Badges", "/staff")]) == 200
    assert doorman.seen == ["/api/admin/x?a=1"] * 2


# --- random routes ---------------------------------------------------------------------------------------------------

SERVICES, REQUESTS = 40, 60  # requests for each service
SEGMENTS = ("a", "b")
CLIENTS = {"192.0.2.1": {"192.0.2.0/25", "192.0.2.0/30"}, "192.0.2.9": {"192.0.2.0/25"}, "203.0.113.1": set()}
SECRETS = {"staff": USERS, "bobs": USERS[1:]}
PEOPLE = {"bob": {"staff", "bobs"}, "ann": {"staff"}, "": set()}
BADGES = ("/red", "/blue")
GUARDS = {"allow": sorted(CLIENTS["192.0.2.1"]), "basic_auth": SECRETS, "forward_auth": [f"login{it}" for it in BADGES]}
DISGUISES = ("/{}/", "//{}", "/./{}", "/{};x", "/{}.", "/%2f{}", "/\\{}", "/x/../{}", "/x/%2e%2e/{}")


def draw_routes(rng, service, ports):
    """Labels as a user could write them, so further routes inherit guards or turn them off."""
    names = (f"www.{service}.test", f"www.{service}.test", f"*.{service}.test")
    places = {(rng.choice(names), draw_path(rng, 2)) for _ in range(rng.randint(2, 6))}
    places |= {(host, path + draw_path(rng, 2)) for host, path in sorted(places) if rng.random() < 0.5}
    labels = {}
    for number, (host, path) in enumerate(rng.sample(sorted(places), len(places))):
        own = {"host": host, "path": path or "/"}
        if path and rng.random() < 0.5:
            own["strip_path"] = rng.choice(("true", "true", "true", "false"))
        if rng.random() < 0.3:
            own["port"] = str(rng.choice(ports))
        for guard, values in GUARDS.items():
            if rng.random() < 0.6:
                own[guard] = rng.choice([*values, "none", "none", "none"])
        labels |= {f"routes.r{number}.{name}" if number else name: text for name, text in own.items()}
    routes = labelled(labels, service, authorizer=LOGIN)
    return [replace(route, users=SECRETS.get(route.rules.basic_auth, ())) for route in routes]


def draw_path(rng, most):
    return "".join(f"/{rng.choice(SEGMENTS)}" for _ in range(rng.randint(0, most)))


def disguised(rng, path):
    def spell(found):
        return rng.choice(("/{}",) * 9 + DISGUISES).format(rng.choice((found[1], found[1].upper(), "%61")))

    return re.sub("/(.)", lambda found: spell(found) if rng.random() < 0.5 else found[0], path)


def readings(path):
    """What a strict server and a lenient one make of a path."""
    lenient = re.sub(r";[^/]*|(?<=[a-z])\.", "", unquote(path).lower().replace("\\", "/"))
    return path, posixpath.normpath("/" + lenient.lstrip("/"))


def is_below(path, prefix):
    return f"{path}/".startswith(f"{prefix}/")


def guards_of(route):
    rules = route.rules
    return {*rules.allow, rules.basic_auth, rules.forward_auth.uri if rules.forward_auth else ""} - {""}


def chosen(routes, host, path):
    """The route of a request."""
    matching = [it for it in routes if it.host in (host, "*" + host[3:]) and is_below(path, it.path)]
    return max(matching, key=lambda it: (it.host == host, len(it.path)), default=None)


def protecting(routes, host, path):
    """The guards of a task's path: those of the most specific routes that would bring it there.

    A route that strips an outer prefix outranks only the routes that strip the same one."""
    reachable = [it for it in routes if chosen(routes, host, it.path) is it]
    bringing = [it for it in reachable if is_below(it.stripped_prefix + path, it.path)]
    found = set()
    for route in bringing:
        depths = [len(it.task_prefix) for it in bringing if it.stripped_prefix in ("", route.stripped_prefix)]
        if len(route.task_prefix) == max(depths):
            found |= guards_of(route)
    return found


@pytest.mark.usefixtures("doorman")
async def test_no_request_reaches_a_guarded_path_without_passing_its_guard(rig):
    """And no guard refuses a plain request that it does not cover. SEED draws other routes."""
    rng = random.Random(int(os.environ.get("SEED", "1")))
    ports = {"a": rig.tasks["a"].port, "b": (await rig.add_task("unrouted", "b")).port}
    services = {f"s{number}": draw_routes(rng, f"s{number}", list(ports.values())) for number in range(SERVICES)}
    rig.rows |= {name: replace(rig.rows["a"], task_id=name, service_id=name) for name in services}
    await rig.publish()
    await rig.serve(routes=sum(map(tuple, services.values()), ()), trusted_proxies=("127.0.0.1/32",))
    outcomes = Counter()
    for service, routes in services.items():
        on = {task: [it for it in routes if (it.port or ports["a"]) == port] for task, port in ports.items()}
        for _ in range(REQUESTS):
            host = f"{rng.choice(('www', 'www', 'any'))}.{service}.test"
            plain = rng.choice(routes).path + draw_path(rng, 3) or "/"
            path = disguised(rng, plain) if rng.random() < 0.4 else plain
            client, user = rng.choice(list(CLIENTS)), rng.choice(list(PEOPLE))
            badges = rng.sample(BADGES, rng.randint(0, 2))
            held = {*CLIENTS[client], *PEOPLE[user], *badges}
            code, answer = await ask(rig, host, path, client, user, badges)
            route = chosen(routes, host, path)
            case = f"{host}{path} with {held}: {code} {answer}\n" + "\n".join(map(repr, routes))
            if code == 200:
                for reading in readings(answer["path"]):
                    assert guards_of(route) | protecting(on[answer["task"]], host, reading) <= held, case
                outcomes["passed a guard" if guards_of(route) else "open"] += 1
            elif route is not None and path == plain and guards_of(route) <= held:
                received = path.removeprefix(route.stripped_prefix)
                (peers,) = (peers for peers in on.values() if route in peers)
                # A wildcard's route applies the wildcard's guards to all its names.
                hosts = {host, route.host.replace("*", "any")}
                assert not {guard for name in hosts for guard in protecting(peers, name, received)} <= held, case
                outcomes["stopped by another route's guard"] += 1
    assert len(outcomes) == 3
    assert min(outcomes.values()) > 20, outcomes


async def ask(rig, host, path, client, user, badges):
    headers = [("Host", host), ("X-Forwarded-For", client), ("X-Forwarded-Proto", "https")]
    headers += [("X-Badges", " ".join(badges)), *(basic(user) if user else ())]
    address = URL(f"http://127.0.0.1:{rig.site.http_port}{path}", encoded=True)
    async with rig.client.get(address, headers=headers, allow_redirects=False) as response:
        return response.status, await (response.json() if response.status == 200 else response.text())
