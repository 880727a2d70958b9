"""`swarm job`, `explain` and `ps`, and the modules, against the agent's API and the real orchestrator."""

import asyncio
import json
import random
import re
import time

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.loop import Orchestrator
from swarm_agent.manager.predicates import has_ended
from swarm_agent.model import times
from swarm_agent.model.objects import ContainerStatus, ObservedEnd, Task, TaskStatus
from swarm_agent.model.service.ends import EndRecord
from swarm_agent.model.states import TaskState
from swarm_client.api.client import Client
from swarm_client.api.errors import ApiError
from swarm_client.resources import ends, jobs
from swarm_client.resources.logs import LastLines
from tests.support.waiting import until
from tests.unit.api.keyed_kit import service
from tests.unit.api.kit import NODE_ID

from .test_history import shop  # noqa: F401
from .test_verbs_with_key import change_grant, ci  # noqa: F401

API = "/swarm-agent/v1"
SCHEDULE = "CRON_TZ=Europe/Berlin 30 2 29 2 *"


def declare_job(schedule=SCHEDULE):
    deploy = {"mode": "replicated-job"}
    return {"report": {"image": "report", "deploy": deploy, "labels": {"swarm.job.cron": schedule}}}


@pytest.fixture
async def cli(shop, monkeypatch):  # noqa: F811
    def read_last_lines(_client, stack, task_ids, _count):
        return LastLines({id_: [f"Traceback in {stack}\x07"] for id_ in task_ids}, [])

    for user in ("swarm_client.resources.ends", "swarm_cli.project.job"):
        monkeypatch.setattr(f"{user}.read_last_lines", read_last_lines)
    await shop.deploy(1, declare_job(), mem_limit="16m", restart="always")
    orchestrator = Orchestrator(shop.door.store, clock=time.time_ns, rng=random.Random(0))
    await orchestrator.start()
    yield shop
    await orchestrator.stop()


@pytest.fixture
def keyed(ci):  # noqa: F811
    return ci


async def end_task(cli, name, code, cause="exit", **seen):
    """Let the service's next task end, as its host would report it."""
    store = cli.door.store

    def find_tasks(view):
        return [it for it in view.all(Task) if it.service_name == name and not has_ended(it)]

    await until(lambda: find_tasks(store.view()), 30)
    status = TaskStatus(times.now(), TaskState.COMPLETE, container_status=ContainerStatus(exit_code=code))
    if seen:
        status = replace(status, end=ObservedEnd(**seen))
    if code:
        status = replace(status, state=TaskState.FAILED, err=f"task: non-zero exit ({code})", end=ObservedEnd(cause))
    task = await store.update(lambda tx: tx.update(replace(find_tasks(tx)[0], node_id=NODE_ID, status=status)))
    await until(lambda: any(it.task_id == task.id for it in store.view().all(EndRecord)))
    return task


async def test_a_deploy_key_runs_a_job_and_a_view_key_lists_the_runs(cli, keyed):
    spec = cli.spec("report")
    said, task = await asyncio.gather(keyed("job run report", code=1), end_task(cli, "shop_report", 3))
    assert "| Traceback in shop" in said and re.search(r"run 1 .*report .*first .*code 3", said)
    said, _ = await asyncio.gather(keyed("job run report"), end_task(cli, "shop_report", 0))
    assert "Run 2 succeeded" in said and cli.spec("report") == spec
    await change_grant(keyed, role="view")
    refusal = await keyed("job run report", code=1)
    assert "role deploy" in refusal and "role view" in refusal
    table = await keyed("job ls")
    assert task.id[:12] in table and "-02-29 01:30:00 UTC" in table
    [job] = json.loads(await keyed("job ls report --json"))
    assert [(it["Result"], it["ExitCode"]) for it in job["Runs"]] == [("failed", 3), ("succeeded", 0)]
    assert "| Traceback in shop" in await keyed("explain report")
    _, page = await cli.door.call("GET", f"{API}/ui/services/shop_report")
    assert [it["number"] for it in page["runs"]] == [2, 1] and page["timeline"][1]["log_tasks"] == [task.id]


async def test_an_active_run_is_replaced_only_on_request(cli):
    assert re.search(r"web .*not a job", await cli("job run web", code=1))
    assert "after 1 s" in await cli("job run report --timeout 1", code=1)
    assert "--replace" in await cli("job run report", code=1)
    assert "run 2" in await cli("job run report --replace --detach")


async def test_the_wait_ends_if_the_retries_never_would(cli):
    """Only Docker's own clients can declare such a job."""
    spec = {**service("shop", "endless"), "Mode": {"ReplicatedJob": {}}}
    spec["Labels"]["swarm.job.cron"] = SCHEDULE
    await cli.door.call("POST", "/services/create", spec)
    said, _ = await asyncio.gather(cli("job run endless --timeout 30", code=1), end_task(cli, "shop_endless", 3))
    assert "max_attempts" in said


async def test_a_view_key_finds_a_cause_until_the_stack_is_forgotten(cli, keyed):
    task = await end_task(cli, "shop_web", 137, "memory-limit")
    await change_grant(keyed, role="view")
    cause = "was killed at its memory limit of 16 MiB"
    assert re.search(rf"previous task {cause}.*mem_limit", await keyed("ps"))
    [row] = json.loads(await keyed("ps -a --status exited --json"))
    assert row["Error"] == "task: non-zero exit (137)" and row["Cause"].startswith(cause)
    await cli("down")
    said = await keyed("explain web")
    assert said.index("deployment 1") < said.index(cause) < said.index("| Traceback in shop\\x07")
    assert cause in await keyed(f"explain {task.id[:12]}")
    await cli.door.call("DELETE", f"{API}/deployments?stack=shop")
    assert "no service" in await keyed("explain web", code=1) and cli.count(EndRecord) == 0


async def test_a_key_sees_no_record_or_job_of_another_stack(cli, keyed):
    await cli("deploy -p blog")
    task = await end_task(cli, "blog_web", 1)
    client = Client(str(keyed.door.path))
    for ask in (jobs.read_runs, jobs.start_run):
        with pytest.raises(ApiError, match="not found"):
            await asyncio.to_thread(ask, client, "blog_report")
    with pytest.raises(ApiError, match="not for blog"):
        await asyncio.to_thread(ends.read_causes, client, "blog")
    await cli("down -p blog")
    for term in ("blog_web", task.id):
        assert "code 1" in await cli(f"explain {term}") and "no service" in await keyed(f"explain {term}", code=1)


async def test_the_modules_run_a_job_and_read_its_runs(cli, module):
    options = {"name": "shop_report", "state": "executed"}
    assert (await module("swarm_service", check=True, **options))["changed"]
    result, _ = await asyncio.gather(module("swarm_service", **options), end_task(cli, "shop_report", 0))
    assert result["changed"] and result["run"]["Number"] == 1
    result, _ = await asyncio.gather(module("swarm_service", **options), end_task(cli, "shop_report", 2))
    assert result["failed"] and "code 2" in result["msg"]
    report, web = (await module("swarm_service_info", runs=True, timeline=True))["services"]
    assert len(report["Runs"]) == 2 and report["Timeline"][-1]["Cause"] == "exit" and "Runs" not in web


async def test_a_zone_must_exist(shop):  # noqa: F811
    shop.write(1, declare_job(schedule="CRON_TZ=Europe/Berln @daily"))
    assert "did you mean Europe/Berlin?" in await shop("deploy", code=1)


async def test_a_job_that_comes_back_has_its_earlier_runs(cli):
    await asyncio.gather(cli("job run report"), end_task(cli, "shop_report", 0))
    await cli("down report")
    assert "swarm explain" in await cli("job ls report", code=1)
    await cli("deploy")
    await asyncio.gather(cli("job run report", code=1), end_task(cli, "shop_report", 3))
    [job] = json.loads(await cli("job ls --json"))
    assert [run["Result"] for run in job["Runs"]] == ["succeeded", "failed"]


async def test_a_run_that_lost_a_process_succeeds_with_a_warning(cli):
    said, _ = await asyncio.gather(cli("job run report"), end_task(cli, "shop_report", 0, lost_process=True))
    assert "warning: run 1" in said and "lack of memory" in said
