"""With `resolve_image: never`, the agent pins a manager's build, and the modules stay idempotent."""

import pytest

from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from tests.engine_answers.recordings import serve_image
from tests.unit.api.kit import open_door
from tests.unit.api.test_distribution import BARE, DENIED, ID, NEW, give_copy
from tests.unit.api.test_image_pins import build_again, read_image

NEVER = {"resolve_image": "never", "wait": False}


@pytest.fixture
async def engine(tmp_path):
    async with serve_image(tmp_path / "engine.sock") as engine:
        give_copy(engine, BARE, "built")
        engine.answer = DENIED
        yield engine


@pytest.fixture
async def door(engine, tmp_path):
    async with open_door(tmp_path, tmp_path / "engine.sock") as door:
        yield door


@pytest.mark.parametrize("exact", [False, True])
async def test_a_service_gets_a_new_build_only_by_force(swarm, module, engine, exact):
    app = {"name": "app", "image": BARE, "exact": exact, **NEVER}
    await module("swarm_service", **app)
    build_again(engine)
    assert not (await module("swarm_service", **app))["changed"]
    assert (await module("swarm_service", **app, replicas=3))["changed"]
    assert await read_image(swarm) == f"{BARE}@{ID}"
    await module("swarm_service", **app, force_update=True)
    assert await read_image(swarm) == f"{BARE}@{NEW}"


@pytest.mark.parametrize("mode", ["stack", "compose"])
async def test_a_stack_keeps_its_build(upgraded, module, engine, tmp_path, mode):
    (tmp_path / "compose.yaml").write_text(f"services: {{app: {{image: '{BARE}'}}}}")
    request = Request([str(tmp_path / "compose.yaml")], str(tmp_path), "s", stack_file=mode == "stack")
    found = translate_project(load_project(request, Findings()))
    stack = {"name": "s", "definition": {"x": 1}, "desired": found.desired, "contents": found.contents, "mode": mode}
    first = await module("swarm_stack", **stack, **NEVER)
    assert not first.get("failed"), first
    build_again(engine)
    assert (await module("swarm_stack", **stack, **NEVER))["changed"] is False
    assert await read_image(upgraded, "s_app") == f"{BARE}@{ID}"


async def test_a_name_without_a_tag_is_unchanged_after_the_agent_has_pinned_it(swarm, module, engine):
    engine.hold("20.10-classic", "built", "app:latest")
    await module("swarm_service", name="app", image="app", **NEVER)
    assert not (await module("swarm_service", name="app", image="app", **NEVER))["changed"]
    assert await read_image(swarm) == f"app:latest@{ID}"
