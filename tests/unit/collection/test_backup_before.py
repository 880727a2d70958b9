"""The backup before a release, against the agent's API and the leader's loop. The tests play the volume's host."""

import asyncio
import json
import random
import time

import pytest
from msgspec.structs import replace

from swarm_agent.backups import retention
from swarm_agent.manager.backups.loop import BackupLoop
from swarm_agent.manager.backups.orders import build_orders
from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.releases.readiness import Readiness
from swarm_agent.manager.volumes import records
from swarm_agent.model import times
from swarm_agent.model.backup.backup_messages import BackupReport, JobProgress, PartResult
from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.model.objects import Node, NodeStatus, Secret, Service
from swarm_agent.model.stack.deployments import KEPT
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_client.api.errors import ClientError
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy import reading
from swarm_client.deploy.data import ways_back
from swarm_client.deploy.progress import FAILED, READY, Status
from swarm_client.operations import returning_data
from swarm_client.resources.origins import Entry
from swarm_client.rules.backup_failures import describe_failure
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811


class Host:
    """Owns the volume shop_a. `seen` has the migration's image at the time of each backup."""

    def __init__(self, store):
        self.store, self.reports, self.snapshots, self.seen = store, HostReports(), [], []
        self.error, self.dumps = "", False
        self.loop = BackupLoop(store, self.reports, clock=time.time_ns, rng=random.Random(1))

    async def run(self):
        await self.store.update(lambda tx: tx.update(replace(tx.all(Node)[0], status=NodeStatus(state="ready"))))
        while True:
            view = self.store.view()
            node = view.all(Node)[0]
            if view.all(Service) and not records.by_name(view, "shop_a"):
                new = Volume(id="a", name="shop_a", state=VolumeState.READY, node_id=node.id, generation=1)
                await self.store.update(lambda tx, new=new: tx.create(new))
            for order in getattr(build_orders(view, node), "orders", ()):
                self.reports.add(node.id, BackupReport(jobs=[JobProgress(id=order.id, results=[self.result(order)])]))
            await self.loop.reconcile()
            await asyncio.sleep(0.02)

    def result(self, order):
        [part] = order.parts
        if self.error:
            return PartResult(volume_id="a", error=self.error)
        if part.job.action == "list":
            return PartResult(volume_id="a", snapshots=self.snapshots)
        migration = self.store.view().by_name(Service, "shop_migrate")
        self.seen.append(migration and migration.spec.task_template.container_spec.image)
        new = Snapshot(
            id=f"{len(self.seen):02}" * 32, time=times.now(), dump=self.dumps, series=part.series,
            generation=1, job=order.id, number=part.job.number, members=part.job.members, before=part.job.before,
        )  # fmt: skip
        old = retention.expired([new, *self.snapshots], part.plan.keep, part.spared)
        self.snapshots = [it for it in (new, *self.snapshots) if it not in old]
        return PartResult(volume_id="a", snapshot=new, snapshots=self.snapshots)


@pytest.fixture
async def host(shop):
    host = Host(shop.door.store)
    running = asyncio.create_task(host.run())
    yield host
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


def write(shop, version, db_waits=False, **backup):
    labels = {"repository": "/mnt/backups", "password": "key", "keep": "1", "before": "migrate", **backup}
    labels = {f"swarm.backup.{name}": text for name, text in labels.items() if text is not None}
    after = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    db = {"image": "db:1", "volumes": ["a:/data"], "labels": labels, **(after if db_waits else {})}
    shop.write(1, {"migrate": {"image": f"app:{version}"}, "db": db}, **after)


async def deploy(shop, version, code=0, **more):
    write(shop, version, **more)
    return await shop("deploy", code)


def migration(shop):
    return shop.spec("migrate").task_template.container_spec.image


async def test_a_backup_comes_before_each_migration_of_data_and_the_history_leads_back_to_it(shop, host):
    output = await deploy(shop, 1)
    assert "No backup" in output and "no data" in output
    assert "no changes" in await deploy(shop, 1)
    assert "backup of" not in await deploy(shop, 1, schedule="@yearly")
    write(shop, 2)
    assert "+ backup of shop_a (before migrate)" in await shop("deploy --dry-run") and host.seen == []

    output = await deploy(shop, 2)
    first = host.snapshots[0].job[:8]
    assert f"Made backup {first} of shop_a before migrate" in output
    host.dumps = True
    await deploy(shop, 3)
    assert (host.seen, migration(shop)) == (["app:1", "app:2"], "app:3")
    assert first in await shop("history")
    assert [len(backups) for backups in await shop.history("Backups")] == [0, 0, 1, 1]
    assert "before migrate in deployment 3" in await shop("volume backups shop_a")
    advice = await shop("rollback 2 --dry-run")
    assert f"backup {first}" in advice and "`swarm rollback -p shop 2 --with-data`" in advice
    assert "02020202" not in advice
    assert "`swarm volume dump shop_a 02020202`" in (await shop("rollback --yes")).splitlines()[-1]


def write_unlabelled(shop, **services):
    """The database has backups, but no label asks for one before a release."""
    labels = {"swarm.backup.repository": "/mnt/backups", "swarm.backup.password": "key"}
    shop.write(1, {"db": {"image": "db:1", "volumes": ["a:/data"], "labels": labels}, **services})


@pytest.mark.parametrize(
    ("settings", "is_risky"),
    [
        ({"restart": "no"}, True),
        ({"depends_on": ["db"]}, True),
        ({"environment": {"DATABASE_URL": "postgres://app@db:5432/app"}}, True),
        ({"command": "serve --database db"}, True),
        ({"volumes": ["b:/files"]}, True),
        ({"environment": {"LOG": "dbg"}}, False),
        ({}, False),
    ],
)
async def test_a_changed_tag_gets_a_backup_if_the_service_can_reach_data(shop, host, settings, is_risky):
    write_unlabelled(shop, app={"image": "app:2", **settings})
    await shop("deploy")
    write_unlabelled(shop, app={"image": "app:3", **settings})
    assert "backup of" not in await shop("deploy --dry-run --no-backup")
    assert ("+ backup of shop_a (before app)" in await shop("deploy")) == is_risky
    assert len(host.snapshots) == is_risky


async def test_a_migration_needs_no_label_and_other_settings_need_no_backup(shop, host):
    await deploy(shop, 1, before=None)
    write(shop, 2, before=None)
    await shop("deploy")
    assert host.seen == ["app:1"]
    write(shop, 3, before=None)
    await shop("deploy --no-backup")
    assert (host.seen, migration(shop)) == (["app:1"], "app:3")
    for level in ("info", "debug"):
        write_unlabelled(shop, app={"image": "app:1", "depends_on": ["db"], "environment": {"LOG": level}})
        assert "backup of" not in await shop("deploy --prune")


@pytest.mark.parametrize("waits", [True, False])
async def test_a_stopped_database_is_dumped_if_it_starts_before_the_migration(shop, host, waits):
    def write_version(number):
        labels = {"repository": "/mnt/backups", "password": "key", "command": "dump"}
        db = {"image": "db:1", "volumes": ["a:/data"], "labels": {f"swarm.backup.{k}": v for k, v in labels.items()}}
        migrate = {"image": f"app:{number}", "restart": "no", "depends_on": ["db"] * waits}
        shop.write(1, {"db": db, "migrate": migrate})

    write_version(1)
    await shop("deploy")
    await shop("stop db")
    write_version(2)
    plan = await shop("deploy --dry-run")
    assert ("+ backup of shop_a (before migrate)" in plan, "No dump of shop_a" in plan) == (waits, not waits)


def test_a_backup_without_the_dump_of_a_database_is_not_restored():
    project = {"Volumes": [{"Name": "shop_db", "IsCovered": True, "IsDump": True}]}
    backup = {"Volumes": {"shop_files": {"ID": "1" * 64, "Dump": False}}}
    with pytest.raises(ClientError, match=r"no dump of shop_db.*`swarm volume restore --together shop_files 11111111`"):
        returning_data.plan_restore(None, None, project, backup)


async def test_a_rollback_with_data_refuses_a_backup_that_a_later_version_has_written(shop, host):
    await deploy(shop, 1, before=None)
    write(shop, 2, before=None)
    await shop("deploy --no-backup")
    await deploy(shop, 3, before=None)
    refusal = await shop("rollback 1 --with-data --yes", code=1)
    assert "no backup was made before deployment 2" in refusal and "before deployment 3 has what later" in refusal
    assert await shop.history("Number") == [1, 2, 3] and shop.spec("db").mode.replicated.replicas == 1


async def test_a_former_backup_password_outlasts_deployments_and_down(shop, host):
    def secrets():
        return sorted(it.spec.name for it in shop.door.store.view().all(Secret))

    await deploy(shop, 1)
    (shop.folder / "key").write_text("a colleague's file")
    assert "restic key add" in await shop("deploy")
    await shop("deploy")
    assert secrets() == ["shop_key_v1", "shop_key_v2"]
    assert "swarm.backup.password to shop_key_v1" in await shop("rollback 1 --dry-run")
    await shop("down")
    assert secrets() == ["shop_key_v1", "shop_key_v2"]


@pytest.mark.parametrize("verbs", [["deploy"], ["deploy", "down"], ["rollback 1 --yes"]])
async def test_the_password_of_backups_outlasts_their_labels(shop, host, verbs):
    plain = dict.fromkeys(("repository", "password", "keep", "before"))

    async def run(verb, version, **labels):
        write(shop, version, **labels)
        document = json.loads((shop.folder / "compose.yaml").read_text())
        del document["services"]["web"]["secrets"]
        (shop.folder / "compose.yaml").write_text(json.dumps(document))
        await shop(verb)

    await run("deploy", 1, **plain)
    await run("deploy", 1)
    await run("deploy", 2)
    for verb in verbs:
        await run(verb, 2, **plain)
    assert "shop_key_v1" in [it.spec.name for it in shop.door.store.view().all(Secret)]


def test_volumes_that_release_0_10_has_saved_together_are_restored_together():
    def backup(name, id_):
        snapshot = {"ID": id_ * 8, "Time": "2030-01-01T03:00:00Z", "Dump": False, "Job": "j"}
        return {"Volume": name, "Job": "j", "Before": "migrate", "Snapshot": snapshot}

    history = [Entry(number=2, backups=(backup("data", "a"), backup("wal", "b")))]
    volumes = [{"Name": name, "Services": ["db"]} for name in ("data", "wal")]
    advice = ways_back.advise_data_restore(history, 1, volumes)
    assert "`swarm volume restore data aaaaaaaa --together`" in advice[1]


async def test_a_backup_stays_as_long_as_a_rollback_can_name_it(shop, host, monkeypatch):
    await deploy(shop, 1)
    with monkeypatch.context() as broken:
        outcomes = {"shop_migrate": FAILED}
        broken.setattr(
            Readiness, "compute_status", lambda _, it, *__: Status(outcomes.get(it["Spec"]["Name"], READY), "")
        )
        output = await deploy(shop, 2, code=1)
    first = host.snapshots[0].job[:8]
    assert f"Made backup {first}" in output
    await deploy(shop, 3)  # its backup has what the failed migration has left
    assert f"Deployment 3 made backup {host.snapshots[0].job[:8]}" in await shop("rollback --dry-run")
    assert f"`swarm backup restore -p shop {first}`" in await shop("rollback --with-data --dry-run")
    for _ in range(2):
        await shop("volume backup shop_a")
    assert [it.id[:2] for it in host.snapshots] == ["04", "02", "01"]
    for version in range(4, 3 + KEPT):
        await deploy(shop, version)
    await shop("volume backup shop_a")
    assert [it.id[:2] for it in host.snapshots] == ["09", "08", "07", "06", "05", "02"]  # 02: `keep`, of the project


async def test_a_migration_that_fails_again_names_the_backup_before_its_first_attempt(shop, host, monkeypatch):
    await deploy(shop, 1)
    outcomes = {"shop_migrate": FAILED}
    monkeypatch.setattr(
        Readiness, "compute_status", lambda _, it, *__: Status(outcomes.get(it["Spec"]["Name"], READY), "")
    )
    assert "has failed earlier" not in await deploy(shop, 2, code=1)
    first = host.snapshots[0].job[:8]
    assert f"`swarm backup restore -p shop {first}` goes back to before that" in await deploy(shop, 3, code=1)


async def test_a_renamed_database_returns_to_its_old_image_together_with_its_data(shop, host):
    labels = {"swarm.backup.repository": "/mnt/backups", "swarm.backup.password": "key"}
    for name, image in (("db", "redis:3.0.6"), ("store", "redis:3.0.7")):
        shop.write(1, {name: {"image": image, "volumes": ["a:/data"], "labels": labels}})
        await shop("deploy --prune")
    assert "may have converted" in await shop("rollback --dry-run", code=1)
    assert "These volumes go back to backup" in await shop("rollback --with-data --dry-run")


def test_a_failure_names_all_volumes_that_have_its_cause():
    errors = {"shop_b": "/a is no folder", "shop_a": "/a is no folder", "shop_c": "host1 has failed: /a is no folder"}
    assert describe_failure(errors) == "volumes shop_a, shop_b: /a is no folder"


async def test_a_failed_backup_stops_the_deployment_and_the_next_one_may_mend_the_labels(shop, host):
    await deploy(shop, 1)
    host.error = "the disk is full"
    output = await deploy(shop, 2, code=1)
    assert "before migrate: volume shop_a: the disk is full" in output
    assert "left as they were: shop_migrate" in output
    assert migration(shop) == "app:1" and await shop.history("Backups") == [[], []]
    host.error = ""
    await deploy(shop, 2, repository="/mnt/other")
    assert "/mnt/other/shop_a" in json.dumps((await shop.door.call("GET", "/swarm-agent/v1/volumes/shop_a/backups"))[1])
    assert (host.seen, migration(shop)) == (["app:1"], "app:2")


async def test_a_first_deployment_backs_up_the_data_that_it_finds_on_a_host(shop, host, monkeypatch):
    monkeypatch.setattr(reading, "locate_volumes", lambda _, names: {name: [{"Volume": {}}] for name in names})
    refusal = await deploy(shop, 1, code=1, db_waits=True)
    assert "shop_a" in refusal and "labels first" in refusal
    await deploy(shop, 1)
    assert host.seen == [None]


async def test_a_service_that_waits_for_the_migration_needs_its_backup_labels_beforehand(shop, host):
    await deploy(shop, 1, db_waits=True, repository=None, password=None, keep=None, before=None)
    refusal = await deploy(shop, 2, code=1, db_waits=True)
    assert "shop_a" in refusal and "labels first" in refusal
    await deploy(shop, 1, db_waits=True)
    await deploy(shop, 2, db_waits=True, keep="3")
    assert host.seen == ["app:1"]


async def test_the_module_makes_the_backup_but_not_in_check_mode_or_for_a_stack_file(shop, host, module):
    async def declare(mode="compose", check=False):
        request = Request([str(shop.folder / "compose.yaml")], str(shop.folder), "shop", stack_file=mode == "stack")
        found = translate_project(load_project(request, Findings()))
        given = {"desired": found.desired, "contents": found.contents, "definition": {"x": 1}}
        return await module("swarm_stack", check=check, name="shop", mode=mode, **given)

    await deploy(shop, 1)
    write(shop, 2)
    checked = await declare(check=True)
    assert checked["actions"][0] == "backed up shop_a before migrate" and host.seen == []
    done = await declare()
    assert done["actions"] == checked["actions"]
    assert done["backups"] == [{"volume": "shop_a", "id": "01" * 32, "dump": False}]
    assert not (await declare())["changed"]
    db = {"image": "db:1", "deploy": {"labels": {"swarm.backup.before": "migrate"}}}
    (shop.folder / "compose.yaml").write_text(json.dumps({"services": {"db": db}}))
    assert "mode: compose" in (await declare("stack"))["msg"]


@pytest.mark.parametrize(
    ("labels", "error"),
    [
        ({"before": "migrat"}, "no service 'migrat'"),
        ({"before": ""}, "name the services that wait"),
        ({"repository": None, "password": None, "keep": None}, "label swarm.backup.repository"),
    ],
)
async def test_a_label_that_would_make_no_backup_is_refused(shop, labels, error):
    assert error in await deploy(shop, 1, code=1, **labels) and shop.count(Service) == 0


async def test_other_clients_cannot_use_the_label(shop, host):
    await deploy(shop, 1)
    spec = (await shop.door.call("GET", "/services/shop_db"))[1]["Spec"]
    del spec["Labels"]["swarm.task.compose"]
    status, answer = await shop.door.call("POST", "/services/create", {**spec, "Name": "other"})
    assert status >= 400 and "needs `swarm deploy`" in answer["message"]


async def test_a_stopped_service_starts_on_a_mix_only_with_consent(shop, host, monkeypatch):
    await deploy(shop, 1)
    await deploy(shop, 2)
    await shop("stop db")
    monkeypatch.setattr("swarm_agent.manager.backups.sets.describe_present_mix", lambda *_: "a mix")
    for line in ("start db", "scale db=1"):
        assert "--allow-mix" in await shop(line, code=1)
    await shop("start db --allow-mix")
