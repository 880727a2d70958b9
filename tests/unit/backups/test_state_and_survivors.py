"""The leader's side of state backups, and what it says of a host's loss. The tests play the hosts."""

import base64
import re

import pytest
from msgspec.structs import replace

from swarm_agent.images.references import image_reference
from swarm_agent.manager.backups import jobs, survivors
from swarm_agent.model.backup.backups import STATE
from swarm_agent.model.image.image_copies import LOCAL, ImageRecord, key_of
from swarm_agent.model.objects import ManagerStatus, Node
from swarm_agent.model.volume.volume_messages import DataOrigin
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.status.volumes import VolumeRows
from tests.unit.backups.bench import HOUR, MINUTE, V1


async def secret(bench, name, data):
    await bench.call("POST", "/secrets/create", {"Name": name, "Data": base64.b64encode(data).decode()})


@pytest.fixture
async def current(bench):
    """Level 4, with host2 and host3 as managers."""
    await secret(bench, "key", b"long enough")
    for host in ("host2", "host3"):
        await bench.change(Node, host, manager_status=ManagerStatus())
    bench.snapshots[STATE] = []
    return bench


@pytest.mark.parametrize(
    ("labels", "error"),
    [
        ({"password": "password"}, r"secret password .* 8 bytes"),
        ({"password": "absent"}, r"\.password .*not exist"),
        ({"command": "true"}, r"\.command .*no effect"),
        ({"keys": "key"}, r"\.keys .*no effect"),
        ({"repository": "cluster/state"}, r"\.repository: .*absolute"),
        ({"schedule": "often"}, "swarm.backup.schedule"),
    ],
)
async def test_a_bad_plan_is_refused(current, labels, error):
    assert re.search(error, await current.plan_state(400, **labels))
    assert current.state(STATE) is None


async def test_only_managers_get_the_password_and_a_failure_is_a_problem(current):
    await current.plan_state(repository="/mnt/shared", schedule="@hourly")
    assert re.search(r"'key'.*swarm state --help", await current.call("DELETE", "/secrets/key", status=400))
    assert re.search(
        r"manager .*secrets",
        await current.call("POST", f"{V1}/volumes/{STATE}/backups/refresh", {"Node": "host1"}, 400),
    )
    assert STATE in await current.restore(STATE, 404, To="stolen", Node="host1")
    await current.wait(HOUR)
    await current.finish("host2", error="the disk is full")
    rows = VolumeRows()
    rows.refresh(current.store.view(), [], [], current.now)
    assert ["the disk is full" in it.reason for it in rows.problems() if it.id == STATE] == [True]
    await current.power("host2", "down")
    current.new_leader()
    await current.wait(6 * MINUTE)
    assert current.orders("host1") == []
    await current.finish("host3")
    assert survivors.find_volume_backup(current.store.view(), STATE, "host3").series == "cluster"
    await current.call("POST", f"{V1}/state-backups")
    await current.call("DELETE", "/secrets/key")
    assert survivors.find_volume_backup(current.store.view(), STATE, "host3") is None


@pytest.mark.parametrize(
    ("backup", "on_host", "survives"),
    [({}, True, False), ({}, False, True), ({"repository": "s3:example.test/bucket", "keys": "s3"}, False, True)],
)
async def test_only_a_folder_on_the_own_disk_is_lost_with_its_host(current, backup, on_host, survives):
    await secret(current, "s3", b"AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b")
    await current.service("db", **backup)
    await current.call("POST", f"{V1}/volumes/db/backups")
    await current.finish(on_host=on_host)
    assert bool(survivors.find_volume_backup(current.store.view(), "db", "host1")) == survives
    assert survivors.find_volume_backup(current.store.view(), "db", "host2") == current.state().last


async def test_a_recovery_names_an_image_that_was_only_on_the_lost_host(current):
    await current.backed_up("db")
    image = ImageRecord(id=key_of(image_reference("x")), reference="x", origin=LOCAL, spares=["host1"])
    await current.store.update(lambda tx: tx.create(image))
    await current.power("host1", "down")
    db, wal = await current.call("GET", f"{V1}/recovery/host1")
    assert "service app cannot start" in db["MissingImages"][0] and "MissingImages" not in wal


async def test_new_backups_outrank_those_that_a_restored_state_had_not_seen(current):
    await current.backed_up("db")
    current.snapshots["db"].insert(0, replace(current.state().last, id="f" * 64, generation=5))
    await current.call("POST", f"{V1}/volumes/db/backups/refresh")
    await current.finish()
    await current.restore(ReplaceGeneration=1)
    await current.finish()
    await current.change(Volume, "db", state=VolumeState.READY, origin=DataOrigin.NONE)
    await current.wait(HOUR)
    await current.call("POST", f"{V1}/volumes/db/backups")
    await current.finish()
    assert jobs.find_newest_backup(current.state()) == current.state().last
