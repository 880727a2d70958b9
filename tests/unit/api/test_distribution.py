"""GET /distribution: the registry decides what a tag means, and the user is told when a copy stands in."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web

from swarm_agent.api import images
from swarm_agent.images.arrivals import PULLED
from swarm_agent.model.service.depends_on import STACK
from tests.unit.api import keyed_kit
from tests.unit.api.kit import NODE_ID, open_door

PRIVATE, HUB, BARE = "reg.example:5000/app:1", "team/app:1", "app:1"
ID, OLD, NEW = (f"sha256:{digit * 64}" for digit in "123")
RESOLVED = 200, {"Descriptor": {"digest": NEW}, "Platforms": [{"architecture": "arm64", "os": "linux"}]}
LIMITED = 429, {"message": "toomanyrequests: You have reached your pull rate limit"}
BROKEN = 500, {"message": "received unexpected HTTP status: 500 Internal Server Error"}
DENIED = 401, {"message": "unauthorized: authentication required"}
ABSENT = 404, {"message": "manifest unknown: manifest unknown"}
DOWN = 500, {"message": 'Get "https://reg.example:5000/v2/": dial tcp 10.1.1.9:5000: connect: connection refused'}


def copy_of(name: str, kind: str) -> dict[str, Any]:
    """What the engine says about its image."""
    repository = name.rpartition(":")[0]
    containerd = {"RepoDigests": [f"{repository}@{ID}"]}
    return {"Id": ID, "Architecture": "amd64", "Os": "linux"} | {
        "built": {},
        "tagged": {"RepoDigests": [f"alpine@{OLD}"]},
        "pulled": {"RepoDigests": [f"{repository}@{OLD}"]},
        "containerd": containerd,
        "containerd built": containerd | {"Identity": {"Build": [{"Ref": "x"}]}},
        "containerd pulled": containerd | {"Identity": {"Pull": [{"Repository": repository}]}},
    }[kind]


@dataclass
class RegistryEngine:
    """An engine with one image, in front of a registry."""

    image: dict[str, Any] | None = None
    answer: tuple[int, Any] = RESOLVED
    anonymous_answer: tuple[int, Any] | None = None  # if it differs
    delay: float = 0
    credentials: list[str | None] = field(default_factory=list)

    async def handle(self, request: web.Request) -> web.Response:
        if "/distribution/" in request.path:
            self.credentials.append(request.headers.get("X-Registry-Auth"))
            await asyncio.sleep(self.delay)
            status, body = self.answer if self.credentials[-1] else self.anonymous_answer or self.answer
            return web.json_response(body, status=status)
        if request.path.startswith("/images/") and self.image is None:
            return web.json_response({"message": "No such image"}, status=404)
        return web.json_response(self.image)


@pytest.fixture
async def world(tmp_path):
    engine = RegistryEngine()
    runner = web.ServerRunner(web.Server(engine.handle, handler_cancellation=True), shutdown_timeout=0.1)
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "engine.sock")).start()
    async with open_door(tmp_path, tmp_path / "engine.sock") as door:
        await door.call("POST", "/swarm/init", {})
        yield door, engine
    await runner.cleanup()


def service(image: str, name: str = "app", **task: Any) -> dict[str, Any]:
    return {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}, **task}}


async def test_the_registry_gets_the_credentials_and_wins_over_a_copy(world):
    door, engine = world
    engine.image = copy_of(PRIVATE, "built")
    assert await door.call("GET", f"/distribution/{PRIVATE}/json", headers={"X-Registry-Auth": "c2VjcmV0"}) == RESOLVED
    assert engine.credentials == ["c2VjcmV0"]


@pytest.mark.parametrize(("name", "kind"), [(PRIVATE, "built"), (HUB, "built"), (BARE, "pulled"), (BARE, "containerd")])
async def test_a_slow_registry_is_awaited(world, monkeypatch, name, kind):
    door, engine = world
    monkeypatch.setattr(images, "LOCAL_TIMEOUT", 0.001)
    engine.image, engine.delay = copy_of(name, kind), 0.05
    assert await door.call("GET", f"/distribution/{name}/json") == RESOLVED


async def test_a_local_build_does_not_wait_for_docker_hub(world, monkeypatch):
    door, engine = world
    monkeypatch.setattr(images, "LOCAL_TIMEOUT", 0.001)
    engine.image, engine.delay = copy_of(BARE, "built"), 3600
    _, body = await door.call("GET", "/distribution/app:1/json")
    assert (body["Descriptor"]["digest"], body["StandIn"], body["Warnings"]) == (ID, "built", [])


@pytest.mark.parametrize(
    ("name", "kind", "answer"),
    [
        *(
            (PRIVATE, kind, answer)
            for kind in ("pulled", "containerd pulled")
            for answer in (LIMITED, BROKEN, DENIED, ABSENT)
        ),
        *((PRIVATE, "containerd", answer) for answer in (LIMITED, BROKEN, DENIED)),
        (BARE, "pulled", LIMITED),
        (BARE, "containerd", LIMITED),
        (HUB, "pulled", DENIED),
    ],
)
async def test_a_pulled_copy_does_not_hide_the_registrys_refusal(world, name, kind, answer):
    door, engine = world
    engine.image, engine.answer = copy_of(name, kind), answer
    assert await door.call("GET", f"/distribution/{name}/json") == answer


@pytest.mark.parametrize(
    ("name", "kind", "answer", "digest", "warned"),
    [
        (BARE, "built", DENIED, ID, False),
        (BARE, "built", DOWN, ID, False),
        (BARE, "containerd", DENIED, ID, False),
        (HUB, "built", DENIED, ID, False),
        (HUB, "containerd built", DENIED, ID, False),
        (HUB, "containerd", DENIED, ID, True),
        (PRIVATE, "tagged", ABSENT, ID, False),
        (PRIVATE, "built", DENIED, ID, True),
        (PRIVATE, "built", DOWN, ID, True),
        (PRIVATE, "pulled", DOWN, OLD, True),
        (PRIVATE, "containerd pulled", DOWN, ID, True),
    ],
)
async def test_when_a_copy_stands_in(world, name, kind, answer, digest, warned):
    door, engine = world
    engine.image, engine.answer = copy_of(name, kind), answer
    status, body = await door.call("GET", f"/distribution/{name}/json")
    assert (status, body["Descriptor"]["digest"], bool(body["Warnings"])) == (200, digest, warned)
    assert body["Platforms"] == [{"architecture": "amd64", "os": "linux"}]


async def test_the_create_and_update_that_follow_repeat_the_warning(world):
    door, engine = world
    engine.image, engine.answer = copy_of(PRIVATE, "pulled"), DOWN
    spec = service(f"{PRIVATE}@{OLD}")
    [warning] = (await door.call("GET", f"/distribution/{PRIVATE}/json"))[1]["Warnings"]
    assert "connection refused" in warning and "outdated" in warning
    assert (await door.call("POST", "/services/create", service("other", "other")))[1]["Warnings"] is None
    status, created = await door.call("POST", "/services/create", spec)
    assert (status, created["Warnings"]) == (201, [warning])

    async def update() -> Any:
        version = (await door.call("GET", "/services/app"))[1]["Version"]["Index"]
        return (await door.call("POST", f"/services/app/update?version={version}", spec))[1]["Warnings"]

    assert await update() is None
    await door.call("GET", f"/distribution/{PRIVATE}/json")
    assert await update() == [warning]


async def test_a_service_keeps_its_platforms_while_the_registry_is_down(world):
    door, engine = world
    engine.image, engine.answer = copy_of(PRIVATE, "pulled"), DOWN
    both = [{"Architecture": name, "OS": "linux"} for name in ("amd64", "arm64")]
    await door.call("POST", "/services/create", service(f"{PRIVATE}@{OLD}", Placement={"Platforms": both}))
    _, body = await door.call("GET", f"/distribution/{PRIVATE}/json")
    assert [one["architecture"] for one in body["Platforms"]] == ["amd64", "arm64"]


@pytest.mark.parametrize(
    ("name", "kind", "has_error"),
    [(BARE, "pulled", True), (PRIVATE, "containerd", True), (BARE, "containerd", False), (PRIVATE, "built", False)],
)
async def test_an_outage_is_told_for_a_registrys_image(world, name, kind, has_error):
    door, engine = world
    engine.image, engine.answer = copy_of(name, kind), DOWN
    _, body = await door.call("GET", f"/distribution/{name}/json")
    assert ("RegistryError" in body) == has_error


@pytest.mark.parametrize(("kind", "digest"), [("built", ID), ("pulled", OLD), ("containerd", ID)])
async def test_a_question_for_the_local_copy_does_not_reach_the_registry(world, kind, digest):
    door, engine = world
    path = f"/distribution/{PRIVATE}/json?local=true"
    assert (await door.call("GET", path))[0] == 404
    engine.image = copy_of(PRIVATE, kind)
    _, body = await door.call("GET", path)
    assert (body["Descriptor"]["digest"], body["Warnings"], engine.credentials) == (digest, [], [])


EXPIRED = 401, {"message": "unauthorized: incorrect username or password"}
LOGIN = {"X-Registry-Auth": "c2VjcmV0"}


@pytest.mark.parametrize("name", [HUB, f"{HUB}@{NEW}"])
async def test_a_public_image_is_resolved_without_a_login_that_the_registry_refuses(world, name):
    door, engine = world
    engine.answer, engine.anonymous_answer = EXPIRED, RESOLVED
    status, answer = await door.call("GET", f"/distribution/{name}/json", headers=LOGIN)
    assert (status, answer["Descriptor"], engine.credentials) == (200, {"digest": NEW}, ["c2VjcmV0", None])
    assert answer["LoginError"] == EXPIRED[1]["message"] and answer["LoginError"] in answer["Warnings"][0]


@pytest.mark.parametrize(("answer", "requests"), [(EXPIRED, 2), (LIMITED, 1), (ABSENT, 1), (DOWN, 1)])
async def test_the_answer_to_the_login_is_the_error(world, answer, requests):
    door, engine = world
    engine.answer, engine.anonymous_answer = answer, DENIED
    assert await door.call("GET", f"/distribution/{HUB}/json", headers=LOGIN) == answer
    assert len(engine.credentials) == requests


@pytest.mark.parametrize(("anonymous_answer", "status"), [(RESOLVED, 201), (DENIED, 403)])
async def test_a_refused_login_gives_a_key_only_what_it_gets_without_one(world, tmp_path, anonymous_answer, status):
    door, engine = world
    async with keyed_kit.open_keyed(door) as keyed:
        door.node.engines[NODE_ID] = tmp_path / "engine.sock"
        door.node.image_upkeep = SimpleNamespace(way_of=lambda image: PULLED)
        engine.image = copy_of(PRIVATE, "pulled")  # for another stack
        engine.answer, engine.anonymous_answer = EXPIRED, anonymous_answer
        spec = {**service(PRIVATE, "shop_app"), "Labels": {STACK: "shop"}}
        plain = keyed_kit.request("POST", "/services/create", spec)
        answer = await keyed.raw(plain.replace(b"\r\n", b"\r\nX-Registry-Auth: c2VjcmV0\r\n", 1))
    assert (int(answer[9:12]), engine.credentials) == (status, ["c2VjcmV0", None])
