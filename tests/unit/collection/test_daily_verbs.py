"""`stop`, `start`, `scale`, `ls`, `secret` and short names against the agent's API. Tasks run in tests/lab."""

import base64
import io
import json
import re
import sys

import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import Endpoint, Secret, Service, Task, TaskStatus
from swarm_agent.model.stack.deployments import KEPT
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volumes import Volume
from swarm_cli.project import cp
from swarm_client.rules.findings import Finding
from swarm_client.rules.grants import REJECTED
from tests.unit.api.kit import make_node

from .test_history import shop  # noqa: F401
from .test_verbs_with_key import change_grant, ci  # noqa: F401


@pytest.fixture
def cli(shop):  # noqa: F811
    return shop


def replicas(cli, *names):
    return [cli.spec(name).mode.replicated.replicas for name in names]


async def test_start_returns_to_the_deployed_replicas_and_nothing_enters_the_history(cli):
    others = {"db": {"image": "db"}, "tool": {"image": "tool", "scale": 0}}
    await cli.deploy(1, others, scale=2, depends_on=["db"])
    await cli("scale web=5")
    said = await cli("stop")
    assert replicas(cli, "web", "db") == [0, 0] and said.index("web is stopped") < said.index("db is stopped")
    assert json.loads(await cli("ls --json"))[0]["Stopped"] == ["db", "tool", "web"]
    assert re.search(r"web .*wait.* db", await cli("scale web=1", code=1))
    await cli("start web")
    assert replicas(cli, "web", "db") == [2, 1]
    assert "swarm scale tool=1" in await cli("start") and replicas(cli, "tool") == [0]
    assert "swarm scale tool=1" in await cli("start tool", code=1)
    assert "no changes" in await cli("deploy") and await cli.history("Number") == [1]


async def test_a_dependency_counts_through_a_migration(cli):
    others = {"zdb": {"image": "db"}, "migrate": {"image": "migrate", "depends_on": ["zdb"]}}
    await cli.deploy(1, others, depends_on={"migrate": {"condition": "service_completed_successfully"}})
    assert "Restarting zdb, web" in await cli("restart")
    said = await cli("stop")
    assert said.index("web is stopped") < said.index("zdb is stopped") and "warning" not in said
    await cli("start web")
    assert replicas(cli, "web", "zdb") == [1, 1]


async def test_start_looks_past_a_deployment_of_other_services(cli):
    await cli.deploy(1, {"worker": {"image": "worker", "scale": 3}, "tool": {"image": "tool"}})
    await cli("stop worker")
    cli.write(2, {"worker": {"image": "worker", "scale": 4}, "tool": {"image": "tool", "scale": 0}})
    for line in ("deploy tool", "deploy web", "start"):
        await cli(line)
    assert replicas(cli, "worker", "tool") == [3, 0]


@pytest.mark.parametrize("partial_deployments", [1, KEPT])
async def test_a_rollback_does_not_bring_a_stop_back(cli, partial_deployments):
    await cli.deploy(1, {"db": {"image": "db"}})
    await cli("stop db")
    for version in range(partial_deployments):
        cli.write(2 + version, {"db": {"image": "db"}})
        await cli("deploy web")
    await cli.deploy(9, {"db": {"image": "db"}})
    await cli("rollback --yes")
    assert replicas(cli, "db") == [1] and "web:9" not in cli.spec().task_template.container_spec.image


async def test_down_of_one_service_keeps_the_history_and_names_its_dependents(cli):
    await cli.deploy(1, {"db": {"image": "db"}}, depends_on=["db"])
    assert "whole stack" in await cli("down db --forget", code=1) and replicas(cli, "db") == [1]
    said = await cli("down db")
    assert "Taking down db of stack shop" in said and "web depends on db" in said
    assert await cli.history("Commit") == ["", "(only db)"]
    assert re.search(r"history .*deleted.* 2 entries", await cli("down web --forget --dry-run"))


async def test_a_stopped_service_does_not_start_beside_its_new_name(cli):
    database = {"image": "db", "volumes": ["a:/data"]}
    await cli.deploy(1, {"db": database})
    await cli("stop")
    cli.write(1, {"pg": database})
    assert "--prune" in await cli("deploy pg", code=1)
    for line in ("deploy", "stop", "start"):
        await cli(line)
    assert re.search(r"pg .*shop_a.*--prune", await cli("scale db=1", code=1))
    await cli("stop")
    refusal = await cli("scale db=1 pg=1", code=1)
    assert "shop_a" in refusal and "`swarm deploy --prune`" in refusal and replicas(cli, "db", "pg") == [0, 0]


async def test_services_that_were_deployed_with_one_volume_start_again(cli):
    await cli.deploy(1, {"worker": {"image": "worker", "volumes": ["a:/a"]}}, volumes=["a:/a"])
    for line in ("stop", "start web", "start worker"):
        await cli(line)
    assert replicas(cli, "web", "worker") == [1, 1]


async def add_task(cli, name, state, node_id="", slot=1):
    service = cli.door.store.view().by_name(Service, f"shop_{name}")
    task = Task(
        id=f"{name}{slot}",
        service_id=service.id,
        node_id=node_id,
        slot=slot,
        spec=service.spec.task_template,
        labels={"com.docker.stack.namespace": "shop"},
        status=TaskStatus(state=state),
        desired_state=TaskState.RUNNING,
    )
    await cli.door.store.update(lambda tx: tx.create(task))


async def test_a_task_on_a_host_that_is_down_does_not_count_as_running(cli):
    await cli.deploy(1)
    lost = make_node("node00000000000000000000b", "second", state="down")
    await cli.door.store.update(lambda tx: tx.create(lost))
    await add_task(cli, "web", TaskState.RUNNING, lost.id)
    assert "0/1" in await cli("ls") and "0/1" in await cli("status")


async def test_stop_leaves_finished_work_alone_so_that_no_deployment_repeats_it(cli):
    await cli.deploy(1, {"once": {"image": "once", "restart": "no"}})
    assert "once has ended" in await cli("stop once") and replicas(cli, "once", "web") == [1, 1]


async def test_advice_reminds_of_the_option_that_chose_the_stack(cli):
    await cli.deploy(1, scale=0)
    assert "-p shop" in await cli("-p shop start web", code=1)
    assert "-p shop" not in await cli("start web", code=1) + await cli("-p shop start typo", code=1)
    assert "warning" not in await cli("start")


async def test_cp_goes_on_after_a_failure_and_names_the_replica(cli, monkeypatch):
    await cli.deploy(1, scale=3)
    for slot in (1, 2, 3):
        await add_task(cli, "web", TaskState.RUNNING, slot=slot)
    monkeypatch.setattr(cp, "run_docker", lambda _manager, words: int(words[-1].startswith("web2:")))
    assert re.search(r"failed.* web\.2\b.*succeeded.* web\.1, web\.3", await cli("cp key web:/tmp", code=1))
    assert "tmpfs" in await cli("cp key web:/dev/shm", code=1)


async def test_a_stop_that_times_out_names_the_services_that_still_run(cli):
    await cli.deploy(1, {"db": {"image": "db"}}, depends_on=["db"])
    await add_task(cli, "web", TaskState.STARTING)
    assert "not stopped: db" in await cli("stop --timeout 1", code=1)


async def test_a_stop_does_not_judge_the_rest_of_the_spec(cli, monkeypatch):
    await cli.deploy(1)
    monkeypatch.setattr("swarm_cli.project.scaling.ask_cluster", lambda *_: [Finding(REJECTED, "", "bad mount")])
    await cli("stop")
    assert "bad mount" in await cli("start", code=1)


async def test_scale_says_that_a_new_replica_gets_an_empty_volume(cli):
    await cli.deploy(1, volumes=["/cache"])
    assert "empty /cache" in await cli("scale web=2")
    assert "empty" not in await cli("scale web=1")


async def test_a_restart_does_not_pass_for_a_start(cli):
    await cli.deploy(1, {"db": {"image": "db"}})
    await cli("stop web")
    assert "`swarm start web`" in await cli("restart web db", code=1)
    assert "web is stopped" in await cli("restart")
    await cli("stop")
    assert "`swarm start db web`" in await cli("restart", code=1)


async def test_the_verbs_that_find_no_task_say_that_the_service_is_stopped(cli):
    await cli.deploy(1)
    await cli("stop")
    for line, code in (("ps", 0), ("logs web", 0), ("explain web", 0), ("exec web true", 1), ("cp web:/a .", 1)):
        assert "`swarm start" in await cli(line, code=code), line


@pytest.mark.parametrize(
    ("ports", "shown"),
    [
        (["127.0.0.1:8080:80"], " 127.0.0.1:8080->80/tcp"),
        (["127.0.0.1:8080:80", "8081:80"], " 127.0.0.1:8080->80/tcp, 8081->80/tcp"),
        (["127.0.0.1::80", "8081:80"], " 127.0.0.1:30000->80/tcp, 8081->80/tcp"),
    ],
)
async def test_ps_shows_the_address_of_a_port_that_is_limited_to_one(cli, ports, shown):
    await cli.deploy(1, ports=ports)
    service = cli.door.store.view().by_name(Service, "shop_web")
    assigned = [replace(it, published_port=it.published_port or 30000) for it in service.spec.endpoint_spec.ports]
    await cli.door.store.update(lambda tx: tx.update(replace(service, endpoint=Endpoint(ports=assigned))))
    assert shown in await cli("ps")
    assert json.loads(await cli("ps --json"))[0]["Ports"] == shown.strip().replace("127.0.0.1:", "").split(", ")


async def test_the_next_deployment_starts_a_stopped_service(cli):
    await cli.deploy(1, {"db": {"image": "db"}}, depends_on=["db"])
    assert re.search(r"web depends on db.* stopped", await cli("stop db"))
    await cli("deploy")
    assert replicas(cli, "db") == [1]


async def test_what_has_no_replicas_or_one_writer_is_refused_before_any_change(cli):
    await cli.deploy(1, {"agent": {"image": "agent", "deploy": {"mode": "global"}}}, volumes=["a:/a"])
    before = cli.spec()
    assert "`swarm stop web`" in await cli("stop", code=1)
    assert "agent is global" in await cli("scale web=0 agent=2", code=1)
    refusal = await cli("scale web=2", code=1)
    assert "writes" in refusal and "volume shop_a" in refusal
    assert "named twice" in await cli("scale web=0 web=1", code=1)
    assert "no stack typo" in await cli("-p typo stop", code=1) and cli.spec() == before


async def test_a_job_that_starts_only_by_hand_does_not_hold_back_a_stop(cli):
    by_hand = {"mode": "replicated-job", "labels": {"swarm.job.cron": "@manual"}}
    await cli.deploy(1, {"export": {"image": "export", "deploy": by_hand}})
    await cli("stop")
    assert replicas(cli, "web") == [0]


async def test_stop_does_not_succeed_while_a_task_may_still_write(cli):
    await cli.deploy(1)
    service = cli.door.store.view().by_name(Service, "shop_web")
    status = TaskStatus(state=TaskState.STARTING)
    task = Task(id="t", service_id=service.id, slot=1, spec=service.spec.task_template, status=status)
    await cli.door.store.update(lambda tx: tx.create(task))
    for _ in range(2):
        assert "may still run" in await cli("stop --timeout 1", code=1)


async def test_a_key_changes_its_own_stack_and_lists_only_that(cli, ci):  # noqa: F811
    await cli.deploy(1, {"db": {"image": "db"}})
    await cli("deploy -p blog")
    for line in ("stop", "start", "scale web=2", "deploy web", "explain web"):
        await ci(line)
    assert await ci("ls -q") == "shop\n"
    for line in ("secret ls", "cp web:/a ."):
        assert "administrators only" in await ci(line, code=1)
    await change_grant(ci, role="view")
    refusal = await ci("stop", code=1)
    assert "role deploy" in refusal and "role view" in refusal


def pipe(monkeypatch, data):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))


async def test_a_secret_is_stored_exactly_and_rotated_by_its_name(cli, monkeypatch):
    value = b"ann:$2y$05$" + b"x" * 53 + b"\n"
    pipe(monkeypatch, value)
    await cli("secret create staff")
    assert base64.b64decode(cli.door.store.view().by_name(Secret, "staff").spec.data) == value
    labels = {"swarm.backup.repository": "cluster", "swarm.backup.password": "staff"}
    await cli.deploy(1, labels=labels, volumes=["a:/a"])
    users = {it["Name"]: it["UsedBy"] for it in json.loads(await cli("secret ls --json"))}
    assert users == {"shop_key_v1": ["shop_web"], "staff": ["shop_web"]}
    assert "`swarm secret rm staff`" in await cli("secret create staff key", code=1)
    await cli("secret create staff-2 key")
    refusal = await cli("secret rm staff-2 staff", code=1)
    assert "in use" in refusal and "shop_web" in refusal and cli.count(Secret) == 3
    await cli.deploy(1, labels={**labels, "swarm.backup.password": "staff-2"}, volumes=["a:/a"])
    await cli("secret rm staff")
    assert "staff " not in await cli("secret ls")


async def test_a_secret_with_the_name_of_the_next_version_does_not_replace_the_files_value(cli, monkeypatch):
    await cli.deploy(1)
    for line in ("secret rm shop_key_v1", "secret create shop_key_v1 key"):
        assert "in the project" in await cli(line, code=1)
    pipe(monkeypatch, b"other")
    await cli("secret create shop_key_v2")
    assert "no changes" in await cli("deploy") and cli.key() == "key 1"
    await cli.deploy(2)
    assert cli.key() == "key 2" and "shop_key_v2" in await cli("secret ls")


async def test_a_blank_secret_and_a_value_as_an_argument_are_refused(cli, monkeypatch):
    pipe(monkeypatch, b"\n")
    assert "is empty" in await cli("secret create a -", code=1)
    assert "hunter2" not in await cli("secret create a hunter2", code=1) and not cli.count(Secret)


async def test_a_full_name_wins_and_an_ambiguous_or_destructive_short_one_is_refused(cli, monkeypatch):
    await cli.deploy(1)
    for name in ("shop_a", "shop_b", "b", "shop_up", "shop.up"):
        await cli.door.store.update(lambda tx, name=name: tx.create(Volume(id=f"id{name}", name=name)))
    assert "a means shop_a of stack shop" in await cli("volume inspect a")
    assert "shop_b" not in await cli("volume inspect b")
    assert "shop.up or shop_up" in await cli("volume inspect up", code=1)
    assert "./up means shop.up" in await cli("volume inspect ./up")
    assert "write shop_a" in await cli("volume rm a", code=1)
    said = await cli("volume import --yes a missing", code=1)
    assert "new volume" in said and "shop_a" in said and "means" not in said
    assert "web means shop_web" in await cli("explain web")
    monkeypatch.chdir(cli.folder.parent)
    assert "means" not in await cli("explain web", code=1)
    assert "web means shop_web" in await cli("-p shop explain web")
