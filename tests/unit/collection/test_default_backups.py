"""`swarm backup` and swarm_default_backups against the agent's API. tests/lab/test_updates.py makes real backups."""

import json

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import backup_plans, default_plans
from swarm_agent.model.backup.backups import BackupPlan, BackupState, Snapshot
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.objects import Node, Secret, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_client.rules.keep_rules import describe_keep
from tests.unit.api.keyed_kit import API, open_keyed, service
from tests.unit.api.kit import NODE_ID
from tests.unit.status import kit

from .test_history import shop  # noqa: F401

SECRET, PASSWORD = "swarm-backup-password", "a long password"
OWN = {"repository": "cluster", "password": "own"}


def describe(name, volume="", **labels):
    spec = service("shop", name)
    spec["Labels"] |= {"swarm.volumes": "managed", **{f"swarm.backup.{key}": text for key, text in labels.items()}}
    mount = {"Type": "volume", "Source": f"shop_{volume or name}", "Target": "/data"}
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = [mount | {"VolumeOptions": {"Labels": {STACK: "shop"}}}]
    return spec


@pytest.fixture
async def add(upgraded):
    """`await add(name, **labels)` creates a service with a managed volume, and returns the API's error."""
    await upgraded.call("POST", "/secrets/create", {"Name": "own", "Data": "b3duIHBhc3N3b3Jk"})

    async def create(name, volume="", **labels):
        if not volume:
            node = upgraded.store.view().get(Node, NODE_ID)
            await upgraded.store.update(lambda tx: tx.create(kit.volume(f"shop_{name}", node, labels={STACK: "shop"})))
        return (await upgraded.call("POST", "/services/create", describe(name, volume, **labels)))[1].get("message")

    return create


def read_plans(door):
    return {name.removeprefix("shop_"): use.plan for name, use in backup_plans.uses(door.store.view()).items()}


async def test_one_setting_covers_each_volume_without_labels_and_changes_no_service(upgraded, add, module):
    errors = [await add("db"), await add("own", **OWN), await add("cache", default="false"), await add("shared")]
    assert errors == [None] * 4 and not await add("reader", "shared", default="false")
    services = upgraded.store.view().all(Service)
    assert (await module("swarm_default_backups", password=PASSWORD, check=True))["changed"]
    assert set(read_plans(upgraded)) == {"own"} and not upgraded.store.view().by_name(Secret, SECRET)
    told = await module("swarm_default_backups", password=PASSWORD, timezone="Europe/Berlin")
    assert {it["name"]: bool(it["schedule"]) for it in told["volumes"]} == {
        "shop_db": True,
        "shop_cache": False,
        "shop_shared": False,
    }
    plans = read_plans(upgraded)
    assert {name: plan.password_secret for name, plan in plans.items()} == {"db": SECRET, "own": "own"}
    assert plans["db"].repository == "cluster" and plans["db"].schedule.startswith("CRON_TZ=Europe/Berlin ")
    assert upgraded.store.view().all(Service) == services
    assert not (await module("swarm_default_backups", password=PASSWORD))["changed"]
    assert (await module("swarm_default_backups", state="absent"))["changed"] and set(read_plans(upgraded)) == {"own"}


def test_the_backups_are_spread_over_the_night():
    times = [default_plans.make_schedule(DefaultBackups(), f"project{it}_db.1").split()[:2] for it in range(40)]
    assert {hour for _, hour in times} == {"1", "2", "3", "4"} and len(set(map(tuple, times))) > 30


async def test_a_single_label_adjusts_the_default_and_needs_it(upgraded, add, module):
    assert "swarm backup on" in await add("early", keep="30")
    await module("swarm_default_backups", password=PASSWORD)
    assert not await add("db", keep="30", command="dump")
    plan = read_plans(upgraded)["db"]
    assert (plan.password_secret, plan.command, plan.keep) == (SECRET, "dump", {"last": 30})
    assert "no effect" in await add("odd", default="false", keep="30")
    assert "swarm.backup.default" in await add("typo", default="of")


async def test_removed_labels_lose_neither_the_password_nor_the_older_backups(upgraded, add, module):
    await add("db")
    former = BackupPlan(repository="cluster", password_secret="own")  # it keeps all
    state = BackupState(id="shop_db-id", plan=former, last=Snapshot(id="b", time="2026-01-01T00:00:00Z"))
    await upgraded.store.update(lambda tx: tx.create(state))
    [volume] = (await module("swarm_default_backups", password=PASSWORD))["volumes"]
    plan = read_plans(upgraded)["db"]
    assert (plan.password_secret, plan.keep) == ("own", former.keep) and describe_keep(plan.keep) in volume["note"]
    assert "in use by the default backups" in (await upgraded.call("DELETE", "/secrets/own"))[1]["message"]


async def test_nothing_locks_existing_default_backups_out(upgraded, add, module):
    await add("db")
    await module("swarm_default_backups", password=PASSWORD)
    state = BackupState(
        id="shop_db-id", plan=read_plans(upgraded)["db"], last=Snapshot(id="b", time="2026-01-01T00:00:00Z")
    )
    await upgraded.store.update(lambda tx: tx.create(state))
    assert "another password" in (await module("swarm_default_backups", password="something else"))["msg"]
    assert "another password cannot open" in await add("twin", "db", **OWN)
    assert (await upgraded.call("DELETE", f"/secrets/{SECRET}"))[0] == 400


@pytest.mark.parametrize(
    ("options", "error"),
    [({}, "need a password"), ({"password": "short"}, "at least 8"), ({"password": PASSWORD, "keep": "often"}, "often"),
     ({"password": PASSWORD, "timezone": "Mars/Base"}, "Mars/Base")],
)  # fmt: skip
async def test_bad_settings_store_nothing(upgraded, module, options, error):
    assert error in (await module("swarm_default_backups", **options))["msg"]
    assert not upgraded.store.view().all(DefaultBackups) and not upgraded.store.view().all(Secret)


async def test_the_command_shows_the_volumes_first_and_writes_the_password_to_a_file(shop, add):  # noqa: F811
    await add("db")
    assert "shop_db" in await shop("backup on --dry-run --password-file new.key")
    assert not (shop.folder / "new.key").exists() and "are off" in await shop("backup status")
    told, file = await shop("backup on --password-file new.key"), shop.folder / "new.key"
    assert file.read_text().strip() not in told and file.stat().st_mode & 0o077 == 0
    assert "on already" in await shop("backup on") and json.loads(await shop("backup status --json"))["IsOn"]


async def test_a_key_can_neither_read_nor_use_the_password(upgraded, add, module):
    await module("swarm_default_backups", password=PASSWORD)
    secret = upgraded.store.view().by_name(Secret, SECRET)
    mounting = service("shop", "mounting")
    file = {"Name": "p", "UID": "0", "GID": "0", "Mode": 0o444}
    mounting["TaskTemplate"]["ContainerSpec"]["Secrets"] = [{"SecretID": secret.id, "SecretName": SECRET, "File": file}]
    async with open_keyed(upgraded) as keyed:
        assert (await keyed.call("POST", "/services/create", describe("plain", keep="daily=30,weekly=8")))[0] == 201
        for spec in (mounting, describe("naming", repository="cluster", password=SECRET)):
            assert (await keyed.call("POST", "/services/create", spec))[0] == 403
        assert (await keyed.call("GET", f"/secrets/{secret.id}"))[0] == 404
        assert (await keyed.call("DELETE", f"/secrets/{secret.id}"))[0] in (403, 404)
        assert (await keyed.call("GET", f"{API}/default-backups"))[0] == 403


async def test_a_key_cannot_shorten_the_retention_of_default_backups(upgraded, add, module):
    await module("swarm_default_backups", password=PASSWORD)
    await add("db")
    state = BackupState(id="shop_db-id", plan=read_plans(upgraded)["db"])
    await upgraded.store.update(
        lambda tx: tx.create(replace(state, last=Snapshot(id="b", time="2026-01-01T00:00:00Z")))
    )
    async with open_keyed(upgraded) as keyed:
        status, refusal = await keyed.call("POST", "/services/create", describe("twin", "db", keep="1"))
        assert status == 403 and "retention=shop_db" in refusal["message"]


async def test_the_module_switches_the_daily_check(upgraded, module):
    await module("swarm_image_checks", enabled=False)
    runs = [await module("swarm_image_checks", enabled=True, check=check) for check in (True, False, False)]
    assert [it["changed"] for it in runs] == [True, True, False]


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("--min-age 3d", "together with pull"),
        ("--pull --min-age 3", "needs a unit"),
        ("--pull --min-age soon", "not valid"),
    ],
)
async def test_a_bad_minimum_age_is_refused(shop, words, error):  # noqa: F811
    shop.write(1)
    assert error in await shop(f"deploy {words}", code=1)


async def test_a_deployment_without_changes_spoils_no_printed_number(shop):  # noqa: F811
    for version in (1, 1, 1, 2):
        await shop.deploy(version)
    await shop("rollback 1 --yes")
    assert shop.key() == "key 1"


@pytest.mark.parametrize("name", ["web", "renamed"])
@pytest.mark.parametrize("is_down", [False, True])
async def test_another_image_gets_existing_data_only_after_a_backup(shop, module, name, is_down):  # noqa: F811
    await module("swarm_default_backups", password=PASSWORD)
    await shop.deploy(1, volumes=["a:/data"])
    volume = kit.volume("shop_a", shop.door.store.view().get(Node, NODE_ID), labels={STACK: "shop"})
    await shop.door.store.update(lambda tx: tx.create(volume))
    await shop.door.store.update(
        lambda tx: tx.create(BackupState(id=volume.id, plan=read_plans(shop.door)["a"], covered_to=tx.now))
    )
    if is_down:
        await shop("down --yes")
    services = {name: {"image": "web:2", "volumes": ["a:/data"]}}
    (shop.folder / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"a": None}}))
    assert f"+ backup of shop_a (before {name})" in await shop("deploy --prune --dry-run")
    assert "backup of" not in await shop("deploy --prune --dry-run --no-backup")
