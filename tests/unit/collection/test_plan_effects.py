"""What a deployment says about restarts, builds and evidence, and what it leaves after a failure."""

import asyncio
import copy
import json
import re
import sys
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import is_dirty, new_task
from swarm_agent.manager.releases.readiness import Readiness
from swarm_agent.model.objects import Service, TaskStatus, UpdateStatus
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.states import TaskState
from swarm_client.api.errors import ClientError
from swarm_client.deploy import progress
from swarm_client.deploy.changes import DeclareService, Plan
from swarm_client.deploy.progress import FAILED, READY, WORKING, Status
from swarm_client.project import build_steps, building
from swarm_client.project.plan_text import describe_builds, format_plan
from swarm_client.resources.patch import write
from swarm_client.resources.service import IMAGE
from swarm_client.rules.values import SECOND
from tests.support.waiting import until

from .test_history import shop

__all__ = ["shop"]

NOW = "2026-01-01T00:00:00Z"


def find_web(shop):
    return shop.door.store.view().by_name(Service, "shop_web")


@pytest.mark.parametrize(
    ("settings", "seconds"),
    [({}, 10), ({"healthcheck": {"test": "true"}}, 5), ({"deploy": {"update_config": {"monitor": "5s"}}}, 5)],
)
async def test_the_cluster_watches_a_service_without_a_health_check_for_longer(shop, settings, seconds):
    await shop.deploy(1, **settings)
    assert progress.read_watch_seconds((await shop.door.call("GET", "/services/shop_web"))[1]) == seconds
    assert "no changes" in await shop("deploy")


async def test_a_service_of_an_older_release_gets_the_longer_watch_with_its_next_tasks(shop, monkeypatch):
    with monkeypatch.context() as older:
        older.setattr(progress, "LONG_MONITOR", 5 * SECOND)
        await shop.deploy(1)
    assert "no changes" in await shop("deploy")
    await shop.deploy(2)
    assert shop.spec().update_config.monitor == 10 * SECOND


@pytest.mark.parametrize(
    "settings",
    [
        {"command": "other"},
        {"ports": ["8080:80"]},
        {"shm_size": "1g"},
        {"deploy": {"labels": {"team": "a"}}},
        {"deploy": {"update_config": {"delay": "1s"}}},
    ],
)
async def test_the_plan_says_whether_the_cluster_will_replace_the_tasks(shop, settings):
    await shop.deploy(1)
    task = new_task(find_web(shop), "task", NOW)
    told = await shop.deploy(1, **settings)
    assert f"~ service shop_web ({'restarts' if is_dirty(find_web(shop), task, None) else 'keeps running'})" in told


def test_a_restart_that_depends_on_a_build_is_decided_after_the_build():
    old = {"Mode": {"Replicated": {}}, "TaskTemplate": {"ContainerSpec": {"Image": "db@sha256:1"}}}
    write(new := copy.deepcopy(old), IMAGE, "db")
    plan = Plan([DeclareService("db", "s_db", new, {"Spec": old}, {}, {"image": "db (new build)"})])
    assert format_plan(plan)[0] == "~ service s_db (restarts only if the build changes its image)"
    assert describe_builds(plan, Plan()) == ["  service s_db stays as it is, because its image has not changed"]


async def test_the_plan_says_that_a_switch_at_once_needs_room(shop):
    told = [await shop.deploy(n, deploy={"update_config": {"parallelism": count}}) for n, count in enumerate((0, 0, 1))]
    assert ["room for twice the replicas" in text for text in told] == [False, True, False]


@pytest.mark.parametrize("form", ["Step {}/3 : {}", "#7 [{}/3] {}"])
def test_a_log_names_a_slow_step_of_a_build_without_its_arguments(form, monkeypatch, tmp_path):
    monkeypatch.setattr(build_steps, "PATIENCE", 0.5)
    seen, text = tmp_path / "seen", f"{form.format(1, 'FROM a')}\n{form.format(2, 'RUN get s3cret')}\nnoise"
    program = f"import os, time\nprint({text!r}, flush=True)\nwhile not os.path.exists('{seen}'): time.sleep(0.05)"
    log = SimpleNamespace(is_terminal=False, line=seen.write_text)
    building._relay_command([sys.executable, "-c", program], None, {}, log, building.BuildSteps(["s3cret"]), True)
    assert seen.read_text() == "  step 2/3: RUN get (hidden)"


async def test_the_json_and_the_history_have_the_evidence(shop, monkeypatch):
    text = "212 requests, none failed"
    monkeypatch.setattr(Readiness, "compute_status", lambda *_: Status(READY, "", evidence=text))
    shop.write(1)
    assert json.JSONDecoder().raw_decode(await shop("deploy --json"))[0]["Services"][0]["Evidence"] == text
    assert "EVIDENCE" not in await shop("history")
    await shop.door.store.update(lambda tx: tx.update(replace(tx.all(Deployment)[0], evidence={"shop_web": text})))
    assert f"web: {text}" in await shop("history") and await shop.history("Evidence") == [{"shop_web": text}]


async def test_a_late_spare_does_not_decide_the_history(shop, monkeypatch):
    def fail(*_arguments):
        raise ClientError("too late")

    shop.write(1)
    monkeypatch.setattr("swarm_client.deploy.phases.confirming.await_spares", fail)
    await shop("deploy", code=1)
    assert await shop.history("Result") == ["succeeded"]


async def deploy_without_room(shop, monkeypatch, **settings):
    """Deploy version 2, whose task finds no host."""

    def add_task(tx):
        web = tx.by_name(Service, "shop_web")
        status = TaskStatus(state=TaskState.PENDING, err="no suitable node (insufficient resources on 1 node)")
        tx.create(replace(new_task(web, "task", NOW), slot=1, status=status, desired_state=TaskState.RUNNING))
        tx.update(replace(web, update_status=UpdateStatus(state="updating") if web.previous_spec else None))

    def fail_at_the_second_sight(_watch, _service, tasks, *_more):
        seen.extend(tasks)
        return Status(FAILED if seen[1:] else WORKING, "")

    seen = []
    shop.write(2, **settings)
    with monkeypatch.context() as patch:
        patch.setattr(Readiness, "compute_status", fail_at_the_second_sight)
        deploying = asyncio.create_task(shop("deploy", code=1))
        await until(lambda: find_web(shop) and "web:2" in shop.spec().task_template.container_spec.image)
        await shop.door.store.update(add_task)
        return await deploying


async def test_a_new_service_without_room_is_scaled_down_until_the_next_deployment(shop, monkeypatch):
    assert re.search(r"shop_web .*scaled to 0", await deploy_without_room(shop, monkeypatch))
    assert shop.spec().mode.replicated.replicas == 0
    await shop("deploy")
    assert shop.spec().mode.replicated.replicas == 1


@pytest.mark.parametrize("mode", ["replicated-job", "global"])
async def test_a_job_or_a_global_service_without_room_is_removed(shop, monkeypatch, mode):
    assert "shop_web was removed" in await deploy_without_room(shop, monkeypatch, deploy={"mode": mode})
    assert find_web(shop) is None


@pytest.mark.parametrize(
    ("action", "words"), [("rollback", "is being rolled back"), ("pause", "may take the resources")]
)
async def test_an_update_without_room_is_rolled_back_if_the_file_allows_it(shop, monkeypatch, action, words):
    await shop.deploy(1)
    before = shop.spec()
    assert words in await deploy_without_room(shop, monkeypatch, deploy={"update_config": {"failure_action": action}})
    assert (shop.spec() == before) == (action == "rollback")
