"""swarm_stack's stack files keep Docker's meaning, and have a deployment's turn and checks."""

import asyncio
import json

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.objects import Config, Service, Task
from swarm_agent.model.specs import Mount
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.states import TaskState
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.resources import releases
from tests.support.waiting import until
from tests.unit.api.kit import NODE_ID

from .test_before_stopping import pulled  # noqa: F401

WEB = {"image": "web:1"}
DATA = {"volumes": {"data": {"name": "pgdata"}}}


@pytest.fixture
def stack(module, upgraded):
    """`await stack(services, top_level_keys, **options)` deploys a stack file."""

    async def run(services, rest=None, name="shop", **options):
        files = {"/s.yml": json.dumps({"services": services, **(rest or {})}).encode()}
        found = translate_project(
            load_project(Request(["/s.yml"], "/", name, stack_file=True, read=files.get), Findings())
        )
        parsed = {"definition": {"x": 1}, "desired": found.desired, "contents": found.contents}
        return await module("swarm_stack", name=name, wait=False, **parsed, **options)

    return run


def service(door, name="shop_web"):
    return door.store.view().by_name(Service, name)


async def start_task(door, mounts=(), written=()):
    def start(tx):
        task = new_task(tx.by_name(Service, "shop_web"), "task", tx.now)
        spec = replace(task.spec, container_spec=replace(task.spec.container_spec, mounts=list(mounts)))
        status = replace(task.status, state=TaskState.RUNNING, written=list(written))
        tx.create(replace(task, spec=spec, node_id=NODE_ID, slot=1, status=status, desired_state=TaskState.RUNNING))

    await door.store.update(start)


@pytest.mark.parametrize("state", ["present", "absent"])
async def test_a_change_waits_for_another_release_and_check_mode_does_not(stack, upgraded, monkeypatch, state):
    await stack({"web": WEB})
    before, waits, await_news = service(upgraded), [], releases.await_news
    monkeypatch.setattr(releases, "await_news", lambda *given: waits.append(True) or await_news(*given))
    await upgraded.node.stop_releases()
    await upgraded.store.update(lambda tx: tx.create(Release(id="other", stack="shop", user="ann")))
    assert (await stack({"web": {"image": "web:2"}}, state=state, check=True))["changed"]
    second = asyncio.create_task(stack({"web": {"image": "web:2"}}, state=state))
    await until(lambda: waits or second.done())
    assert service(upgraded) == before
    await upgraded.call("POST", f"{releases.PATH}/other/cancel", {})
    await upgraded.node.carry_out_releases()
    assert "ann has been deploying shop" in str((await second)["warnings"])
    assert service(upgraded) != before


async def test_a_removal_stops_at_what_a_task_has_written(stack, module, upgraded):
    await stack({"web": WEB})
    await start_task(upgraded, [Mount(type="content", source="files", target="/site")], ["/site/upload.png"])
    await upgraded.store.update(lambda tx: tx.update(replace(tx.all(Task)[0], node_id="gone")))
    for check in (True, False):
        told = await module("swarm_stack", name="shop", state="absent", wait=False, check=check)
        assert "/site/upload.png" in told["msg"] and "writes:web" in told["msg"] and service(upgraded)
    told = await module("swarm_stack", name="shop", state="absent", wait=False, drop_writes=True)
    assert "/site/upload.png" in str(told["warnings"]) and not service(upgraded)


async def test_only_a_running_task_is_spared_an_image_that_nobody_has(stack, upgraded, pulled):  # noqa: F811
    await stack({"web": WEB})
    assert (await stack({"web": {"image": "web:later"}}))["changed"]
    await start_task(upgraded)
    before = service(upgraded)
    refusal = (await stack({"web": {"image": "web:typo"}}))["msg"]
    assert "no host" in refusal and "web:typo" in refusal
    assert "unknown blob" in (await stack({"web": {"image": "web:broken"}}))["msg"]
    assert service(upgraded) == before
    assert (await stack({"web": {"image": "web:2"}}))["changed"] and pulled == ["web:broken", "web:2"]


@pytest.mark.parametrize("check", [True, False])
@pytest.mark.parametrize(
    ("more", "warning"),
    [
        ({"volumes": ["data:/data"]}, "volume pgdata belongs to stack blog"),
        ({"sysctls": {"kernel.panic": "1"}}, "kernel.panic"),
        ({"deploy": {"labels": {"swarm.http.host": "a.test"}}, "ports": ["81:80"]}, "swarm_router: true"),
    ],
)
async def test_what_docker_accepts_is_only_a_warning(stack, more, warning, check):
    await stack({"db": {**WEB, "volumes": ["data:/data"]}}, DATA, name="blog")
    told = await stack({"web": {**WEB, **more}}, DATA, check=check)
    assert told["actions"][-1] == "created service shop_web" and warning in str(told["warnings"])


async def test_a_service_gets_nothing_that_its_file_does_not_say(stack, upgraded):
    unused = {"volumes": {"data": None, "far": {"external": True}}, "secrets": {"far": {"external": True}}}
    told = await stack({"web": {**WEB, "volumes": ["data:/data", "far:/far"]}, "db": WEB}, unused)
    assert told["actions"] == ["created network shop_default", "created service shop_web", "created service shop_db"]
    assert told["services"] == [] and "urls" not in told
    from_cluster = {"swarm.volumes"}
    assert service(upgraded).spec.labels.keys() - from_cluster == {
        "com.docker.stack.namespace",
        "com.docker.stack.image",
    }
    assert service(upgraded).spec.task_template.placement is None


async def test_an_unused_config_is_replaced_under_its_name(stack, upgraded):
    await stack({"web": WEB}, {"configs": {"c": {"content": "one"}}})
    told = await stack({"web": {**WEB, "configs": ["c"]}}, {"configs": {"c": {"content": "two"}}})
    assert told["actions"] == ["replaced config shop_c", "changed configs of service shop_web"]
    assert [told["diff"][side]["config shop_c"]["content"] for side in ("before", "after")] == ["one", "two"]
    [config], [used] = upgraded.store.view().all(Config), service(upgraded).spec.task_template.container_spec.configs
    assert used.config_id == config.id


async def test_what_another_stack_uses_survives_a_prune_and_fails_a_removal(stack, module):
    await stack({"web": {**WEB, "networks": ["back"]}}, {"networks": {"back": None}})
    await stack({"web": {**WEB, "networks": ["shop_back"]}}, {"networks": {"shop_back": {"external": True}}}, "blog")
    warnings = str((await stack({"web": WEB}, prune=True))["warnings"])
    assert "shop_back" in warnings and "kept" in warnings and "blog_web" in warnings
    assert "in use" in (await module("swarm_stack", name="shop", state="absent", wait=False))["msg"]


async def test_a_count_that_another_client_sets_during_the_deployment_is_kept(stack, upgraded):
    await stack({"web": WEB})
    await upgraded.node.stop_releases()
    deploying = asyncio.create_task(stack({"web": {**WEB, "user": "7"}}))
    await until(lambda: any(it.phase == "preparing" for it in upgraded.store.view().all(Release)))
    _status, web = await upgraded.call("GET", "/services/shop_web")
    scaled = {**web["Spec"], "Mode": {"Replicated": {"Replicas": 4}}}
    await upgraded.call("POST", f"/services/shop_web/update?version={web['Version']['Index']}", scaled)
    await upgraded.node.carry_out_releases()
    assert (await deploying)["changed"]
    spec = service(upgraded).spec
    assert (spec.mode.replicated.replicas, spec.task_template.container_spec.user) == (4, "7")
