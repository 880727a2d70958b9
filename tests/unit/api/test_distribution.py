"""GET /distribution: the registry decides what a tag means, and the user is told when a copy stands in."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from swarm_agent.api import images
from swarm_agent.images.arrivals import PULLED, RECEIVED
from swarm_agent.model.objects import Node, NodeStatus
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import NodeSpec
from tests.engine_answers.recordings import REGISTRY, make_digest, read_error, serve_image
from tests.unit.api import keyed_kit
from tests.unit.api.kit import NODE_ID, open_door

PRIVATE, HUB, BARE = f"{REGISTRY}/pulled:1", "team/app:1", "app:1"
ID, OLD, NEW = map(make_digest, (1, 2, 3))
RESOLVED = 200, {"Descriptor": {"digest": NEW}, "Platforms": [{"architecture": "arm64", "os": "linux"}]}
# Debian's registry, which the recordings use, gives none of these three.
LIMITED = 429, {"message": "toomanyrequests: You have reached your pull rate limit"}
BROKEN = 500, {"message": "received unexpected HTTP status: 500 Internal Server Error"}
DENIED = 401, {"message": "unauthorized: authentication required"}
ABSENT, NO_LOGIN, DOWN = (read_error("29.7-containerd", f"resolve {it}") for it in ("absent", "denied", "unreachable"))


def give_copy(engine, name: str, kind: str) -> None:
    pulled = {PRIVATE: "pulled", HUB: "pulled from Docker Hub", BARE: "pulled official"}[name]
    recording, way = {
        "built": ("20.10-classic", "built"),
        "tagged": ("28.5-classic", "retagged"),
        "pulled": ("28.5-classic", pulled),
        "containerd": ("28.5-containerd", "built"),
        "containerd built": ("29.7-containerd", "built with BuildKit"),
        "containerd loaded": ("29.7-containerd", "loaded"),
        "containerd pulled": ("29.7-containerd", pulled),
        "migrated": ("29.7-containerd-from-28.5-classic", pulled),
    }[kind]
    engine.hold(recording, way, name)


@pytest.fixture
async def world(tmp_path):
    async with serve_image(tmp_path / "engine.sock") as engine, open_door(tmp_path, tmp_path / "engine.sock") as door:
        engine.answer = RESOLVED
        await door.call("POST", "/swarm/init", {})
        yield door, engine


def service(image: str, name: str = "app", **task: Any) -> dict[str, Any]:
    return {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}, **task}}


async def test_the_registry_gets_the_credentials_and_wins_over_a_copy(world):
    door, engine = world
    give_copy(engine, PRIVATE, "built")
    assert await door.call("GET", f"/distribution/{PRIVATE}/json", headers={"X-Registry-Auth": "c2VjcmV0"}) == RESOLVED
    assert engine.credentials == ["c2VjcmV0"]


@pytest.mark.parametrize(("name", "kind"), [(PRIVATE, "built"), (HUB, "built"), (BARE, "pulled"), (BARE, "containerd")])
async def test_a_slow_registry_is_awaited(world, monkeypatch, name, kind):
    door, engine = world
    monkeypatch.setattr(images, "LOCAL_TIMEOUT", 0.001)
    give_copy(engine, name, kind)
    engine.delay = 0.05
    assert await door.call("GET", f"/distribution/{name}/json") == RESOLVED


async def test_a_local_build_does_not_wait_for_docker_hub(world, monkeypatch):
    door, engine = world
    monkeypatch.setattr(images, "LOCAL_TIMEOUT", 0.001)
    give_copy(engine, BARE, "built")
    engine.delay = 3600
    _, body = await door.call("GET", "/distribution/app:1/json")
    assert (body["Descriptor"]["digest"], body["StandIn"], body["Warnings"]) == (ID, "built", [])


@pytest.mark.parametrize(
    ("name", "kind", "answer"),
    [
        *(
            (PRIVATE, kind, answer)
            for kind in ("pulled", "containerd pulled", "migrated")
            for answer in (LIMITED, BROKEN, DENIED, NO_LOGIN, ABSENT)
        ),
        *((PRIVATE, "containerd", answer) for answer in (LIMITED, BROKEN, DENIED)),
        (BARE, "pulled", LIMITED),
        (BARE, "containerd", LIMITED),
        (HUB, "pulled", DENIED),
    ],
)
async def test_a_pulled_copy_does_not_hide_the_registrys_refusal(world, name, kind, answer):
    door, engine = world
    give_copy(engine, name, kind)
    engine.answer = answer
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
        (PRIVATE, "containerd loaded", ABSENT, ID, False),
        (PRIVATE, "containerd loaded", NO_LOGIN, ID, True),
        (PRIVATE, "migrated", DOWN, OLD, True),
    ],
)
async def test_when_a_copy_stands_in(world, name, kind, answer, digest, warned):
    door, engine = world
    give_copy(engine, name, kind)
    engine.answer = answer
    status, body = await door.call("GET", f"/distribution/{name}/json")
    assert (status, body["Descriptor"]["digest"], bool(body["Warnings"])) == (200, digest, warned)
    assert body["Platforms"] == [{"architecture": "amd64", "os": "linux"}]


async def test_a_copy_from_another_host_does_not_pass_for_a_loaded_image(world):
    door, engine = world
    give_copy(engine, PRIVATE, "containerd loaded")
    door.node.image_upkeep, engine.answer = SimpleNamespace(way_of={ID: RECEIVED}.get), NO_LOGIN
    assert await door.call("GET", f"/distribution/{PRIVATE}/json") == NO_LOGIN


async def test_the_create_and_update_that_follow_repeat_the_warning(world):
    door, engine = world
    give_copy(engine, PRIVATE, "pulled")
    engine.answer = DOWN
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
    give_copy(engine, PRIVATE, "pulled")
    engine.answer = DOWN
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
    give_copy(engine, name, kind)
    engine.answer = DOWN
    _, body = await door.call("GET", f"/distribution/{name}/json")
    assert ("RegistryError" in body) == has_error


@pytest.mark.parametrize(("kind", "digest"), [("built", ID), ("pulled", OLD), ("containerd", ID)])
async def test_a_question_for_the_local_copy_does_not_reach_the_registry(world, kind, digest):
    door, engine = world
    path = f"/distribution/{PRIVATE}/json?local=true"
    assert (await door.call("GET", path))[0] == 404
    give_copy(engine, PRIVATE, kind)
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
        give_copy(engine, PRIVATE, "pulled")  # for another stack
        engine.answer, engine.anonymous_answer = EXPIRED, anonymous_answer
        spec = {**service(PRIVATE, "shop_app"), "Labels": {STACK: "shop"}}
        plain = keyed_kit.request("POST", "/services/create", spec)
        answer = await keyed.raw(plain.replace(b"\r\n", b"\r\nX-Registry-Auth: c2VjcmV0\r\n", 1))
    assert (int(answer[9:12]), engine.credentials) == (status, ["c2VjcmV0", None])


@pytest.fixture
async def silent_manager(world, monkeypatch):
    """The cluster has a second manager, whose engine does not answer."""
    door, _engine = world
    other = Node(id="other", spec=NodeSpec(role="manager"), status=NodeStatus(state="ready"))
    await door.store.update(lambda tx: tx.create(other))

    async def query_engines(_context, nodes, _ask):
        return ["its engine did not answer within 5 s" if node.id == "other" else None for node in nodes]

    monkeypatch.setattr(images, "query_engines", query_engines)
    monkeypatch.setattr(images.locations, "is_sharing", lambda _view: True)


async def test_a_silent_manager_does_not_lack_the_image(world, silent_manager):
    door, engine = world
    status, answer = await door.call("GET", f"/distribution/{BARE}/json?local=true")
    assert (status, answer.get("kind"), engine.credentials) == (503, "silent-engine", [])


@pytest.mark.parametrize(
    ("query", "registry", "status", "lookups"),
    [("?local=true", RESOLVED, 503, 0), ("", DENIED, 503, 1), ("", RESOLVED, 200, 1)],
)
async def test_a_silent_engine_is_no_reason_to_refuse_a_key(world, silent_manager, query, registry, status, lookups):
    door, engine = world
    engine.answer = registry
    async with keyed_kit.open_keyed(door) as keyed:
        answer = await keyed.call("GET", f"/distribution/{BARE}/json{query}")
    assert (answer[0], len(engine.credentials)) == (status, lookups)
