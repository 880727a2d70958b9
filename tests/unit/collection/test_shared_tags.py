"""One tag is one digest within a stack: the command against the agent's API, and a registry whose tag moves."""

import json

import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import Service
from tests.unit.api.kit import HttpEngine

from .test_history import shop  # noqa: F401

# ruff: noqa: F811
APP = {"image": "app:1", "restart": "always"}
PULLING = APP | {"pull_policy": "always"}


def make_digest(number):
    return f"sha256:{number:064}"


class Stack:
    """`newest` is the number of the build that app:1 means."""

    def __init__(self, shop):
        self.shop, self.newest = shop, 1

    async def deploy(self, words="", code=0, **services):
        (self.shop.folder / "compose.yaml").write_text(json.dumps({"services": services}))
        return await self.shop(f"deploy {words}", code=code)

    def read_builds(self):
        specs = [it.spec for it in self.shop.door.store.view().all(Service)]
        return {it.name.removeprefix("shop_"): int(it.task_template.container.image[-64:]) for it in specs}

    async def split(self):
        """Leave what an earlier release could: app on build 1, and worker on build 2."""
        await self.deploy(app=APP, worker=APP)

        def pin(tx):
            service = tx.by_name(Service, "shop_worker")
            container = replace(service.spec.task_template.container, image=f"app:1@{make_digest(2)}")
            template = replace(service.spec.task_template, container_spec=container)
            tx.update(replace(service, spec=replace(service.spec, task_template=template)))

        await self.shop.door.store.update(pin)
        self.newest = 3


@pytest.fixture
def stack(shop, monkeypatch):
    found, usual = Stack(shop), HttpEngine._answer

    async def answer(engine, request, path):
        name = path.split("/")[2] if path.startswith(("/distribution/", "/images/")) else ""
        digest = name[name.index("sha256:") :] if "sha256:" in name else make_digest(found.newest)
        if path.startswith("/distribution/"):
            return {"Descriptor": {"digest": digest}, "Platforms": []}
        if name and path.endswith(f"{name}/json"):
            return {"Id": digest, "RepoDigests": [f"app@{digest}"], "Config": {}}
        return await usual(engine, request, path)

    monkeypatch.setattr(HttpEngine, "_answer", answer)
    return found


@pytest.mark.parametrize("words", ["", "worker"])
async def test_a_new_service_gets_the_digest_that_the_stack_runs(stack, words):
    await stack.deploy(app=APP)
    stack.newest = 2
    await stack.deploy(words, app=APP, worker=APP)
    assert stack.read_builds() == {"app": 1, "worker": 1}


async def test_a_service_that_changes_to_the_tag_gets_that_digest_too(stack):
    await stack.deploy(app=APP, worker=APP | {"image": "app:0"})
    stack.newest = 2
    await stack.deploy(app=APP, worker=APP)
    assert stack.read_builds() == {"app": 1, "worker": 1}


async def test_a_renamed_service_keeps_its_digest(stack):
    await stack.deploy(app=APP)
    stack.newest = 2
    await stack.deploy("--prune", web=APP)
    assert stack.read_builds() == {"web": 1}


@pytest.mark.parametrize(("words", "build"), [("", 1), ("--pull", 2)])
async def test_a_project_that_was_down_returns_on_its_digest(stack, words, build):
    await stack.deploy(app=APP)
    await stack.shop("down")
    stack.newest = 2
    await stack.deploy(words, app=APP, worker=APP)
    assert stack.read_builds() == {"app": build, "worker": build}


@pytest.mark.parametrize(("words", "worker"), [("--pull", APP), ("", PULLING)], ids=["pull", "pull_policy"])
@pytest.mark.parametrize("is_new", [False, True])
async def test_a_pull_moves_all_services_of_the_tag(stack, words, worker, is_new):
    await stack.deploy(app=APP, **({} if is_new else {"worker": worker}))
    stack.newest = 2
    await stack.deploy(words, app=APP, worker=worker)
    assert stack.read_builds() == {"app": 2, "worker": 2}


@pytest.mark.parametrize(("words", "worker"), [("--pull", APP), ("", PULLING)], ids=["pull", "pull_policy"])
async def test_a_deployment_of_some_services_does_not_split_a_tag(stack, words, worker):
    services = {"app": APP, "worker": worker, "other": APP | {"image": "app:0"}}
    await stack.deploy(**services)
    await stack.deploy(f"{words} worker", **services)  # the tag has not moved
    stack.newest = 2
    assert "Also name app." in await stack.deploy(f"{words} worker", code=1, **services)
    await stack.deploy(f"{words} worker app", **services)
    assert stack.read_builds() == {"app": 2, "worker": 2, "other": 1}


async def test_a_digest_in_the_file_concerns_only_its_service(stack):
    pinned = APP | {"image": f"app:1@{make_digest(7)}"}
    await stack.deploy(old=pinned)
    assert "several builds" not in await stack.deploy(old=pinned, app=APP)
    assert stack.read_builds() == {"old": 7, "app": 1}


async def test_a_migration_that_a_rollback_has_left_does_not_decide(stack):
    migrate = APP | {"restart": "no"}
    await stack.deploy(app=APP, migrate=migrate)
    stack.newest = 2
    await stack.deploy("--pull", app=APP, migrate=migrate)
    await stack.shop("rollback --yes")
    await stack.deploy(app=APP, migrate=migrate, worker=APP)
    assert stack.read_builds() == {"app": 1, "migrate": 2, "worker": 1}


@pytest.mark.parametrize("more", [{"cron": APP}, {"worker": PULLING}], ids=["new-service", "pull_policy"])
async def test_only_a_pull_joins_two_digests(stack, more):
    await stack.split()
    assert "several builds of app:1" in await stack.deploy(app=APP, worker=APP)
    services = {"app": APP, "worker": APP} | more
    assert "once with --pull" in await stack.deploy(code=1, **services)
    assert stack.read_builds() == {"app": 1, "worker": 2}
    await stack.deploy("--pull", **services)
    assert stack.read_builds() == dict.fromkeys(services, 3)
