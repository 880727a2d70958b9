"""The modules and the command recover a volume: the real API and the leader's backup loop. The tests play the hosts."""

import asyncio
import base64
import json
import random
import re
import time

import pytest
from msgspec.structs import replace

from swarm_agent.manager.backups.loop import BackupLoop
from swarm_agent.manager.feeds import HostReports
from swarm_agent.model.backup.backup_messages import BackupReport, JobProgress, PartResult
from swarm_agent.model.backup.backups import BackupPlan, BackupState, Snapshot
from swarm_agent.model.errors import NoLeader
from swarm_agent.model.objects import NodeStatus
from swarm_agent.model.times import SECOND, rfc3339, seconds_between
from swarm_agent.model.volume.volume_messages import DataOrigin, Found, Marker, MarkerState, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeState
from swarm_cli.main import main
from swarm_client.api.client import Client
from tests.unit.api.kit import make_node

LOST, SPARE = "node00000000000000000000b", "node00000000000000000000c"
FILES = Snapshot(id="a" * 64, time=rfc3339(time.time_ns() - 7200 * SECOND), series="v", generation=1, job="j")


def install(tx):
    for volume in [it for it in tx.all(Volume) if it.state is VolumeState.ARRIVING]:
        tx.update(replace(volume, state=VolumeState.READY))
    ready = [it for it in tx.all(Volume) if it.node_id == SPARE]
    found = [Found(it.name, marker=Marker(it.id, it.generation, MarkerState.OPEN)) for it in ready]
    if found:
        tx.update(replace(tx.get(HostVolumes, SPARE), report=VolumeReport(volumes=found)))


@pytest.fixture
def read_errors():
    """Why the hosts cannot read the repository."""
    return []


@pytest.fixture
async def repository(upgraded, read_errors):
    """The backups of the volume `data`, whose owner is down. The store knows of none."""
    store, listed, reports = upgraded.store, [], HostReports()
    await upgraded.call("POST", "/secrets/create", {"Name": "key", "Data": base64.b64encode(b"hunter2").decode()})

    def fill(tx):
        tx.create(replace(make_node(LOST, "lost"), status=NodeStatus(state="down")))
        tx.create(make_node(SPARE, "spare"))
        tx.create(HostVolumes(id=SPARE))
        tx.create(Volume(id="v", name="data", state=VolumeState.READY, node_id=LOST, hostname="lost", generation=1))
        tx.create(BackupState(id="v", series="v", plan=BackupPlan(repository="cluster", password_secret="key")))

    async def play():
        loop = BackupLoop(store, reports, clock=time.time_ns, rng=random.Random(1))
        while True:
            if job := store.view().get(BackupState, "v").job:
                result = PartResult(volume_id="v", snapshots=listed, error="".join(read_errors))
                reports.add(job.node_id, BackupReport(jobs=[JobProgress(id=job.id, results=[result])]))
            await loop.reconcile()
            await store.update(install)
            await asyncio.sleep(0.02)

    await store.update(fill)
    hosts = asyncio.create_task(play())
    yield listed
    hosts.cancel()


@pytest.fixture
def recover(module):
    return lambda **options: module("swarm_volume", name="data", state="recovered", node="spare", **options)


async def test_allow_mix_belongs_to_a_recovery(repository, recover, module):
    repository.append(FILES)
    refusal = (await module("swarm_volume", name="data", allow_mix=True))["msg"]
    assert "allow_mix" in refusal and "state: recovered" in refusal
    assert (await recover(allow_mix=True))["volume"]["node"] == "spare"


def volume(door):
    return door.store.view().get(Volume, "v")


async def test_check_mode_gives_the_backup_and_its_age_and_a_run_restores_it_once(upgraded, repository, recover):
    repository.append(FILES)
    planned = await recover(check=True)
    assert planned["changed"] and volume(upgraded).node_id == LOST
    backup, age_now = planned["recovery"]["backup"], seconds_between(FILES.time, rfc3339(time.time_ns()))
    assert backup["id"] == FILES.id and 7200 <= backup["age"] <= age_now + 1
    done = await recover()
    assert (done["actions"], done["volume"]["node"], done["volume"]["state"]) == (planned["actions"], "spare", "ready")
    again = await recover(empty=True)
    assert (again["changed"], again["recovery"], volume(upgraded).origin) == (False, {}, DataOrigin.RESTORE)


@pytest.mark.parametrize("check", [True, False])
async def test_a_volume_without_a_backup_keeps_waiting(upgraded, repository, recover, check):
    message = (await recover(check=check))["msg"]
    assert message.index("the hosts' copies") < message.index("empty: true") < message.index("disasters.md")
    assert volume(upgraded).node_id == LOST


async def test_a_dump_needs_consent_and_goes_into_a_second_volume(upgraded, repository, recover):
    repository.append(replace(FILES, dump=True))
    refusal = (await recover())["msg"]
    assert "a dump" in refusal and "empty: true" in refusal
    done = await recover(empty=True)
    assert done["recovery"]["dump_volume"] == "data-dump-aaaaaaaa" and "EMPTY on spare" in done["actions"][0]
    origins = {it.name: it.origin for it in upgraded.store.view().all(Volume)}
    assert origins == {"data": DataOrigin.EMPTY, "data-dump-aaaaaaaa": DataOrigin.RESTORE}


async def test_the_owners_disk_goes_before_any_backup(upgraded, repository, recover):
    repository.append(FILES)
    report = VolumeReport(volumes=[Found("data", marker=Marker("v", 1, MarkerState.OPEN))])
    await upgraded.store.update(lambda tx: tx.update(replace(tx.get(HostVolumes, SPARE), report=report)))
    assert (await recover())["recovery"]["action"] == "adopt"
    assert (volume(upgraded).node_id, volume(upgraded).origin) == (SPARE, DataOrigin.ADOPT)


async def test_a_planned_move_names_the_backups_that_would_stay(upgraded, repository, module):
    def keep_on_disk(tx):
        tx.update(replace(tx.get(Volume, "v"), node_id=SPARE, hostname="spare"))
        state = tx.get(BackupState, "v")
        plan = replace(state.plan, repository="/mnt/backups")
        tx.update(replace(state, plan=plan, snapshots=[replace(FILES, hostname="spare")]))
        install(tx)

    await upgraded.store.update(keep_on_disk)
    planned = await module("swarm_volume", name="data", node="lost", check=True)
    assert re.search(r"1 backup .*/mnt/backups/data .*spare", planned["volume"]["move_warning"])
    assert planned["volume"]["move_warning"] in str(planned["warnings"])


async def test_options_of_another_state_are_refused(module, recover):
    refusal = (await module("swarm_volume", name="data", empty=True))["msg"]
    assert "empty" in refusal and "state: recovered" in refusal
    refusal = (await recover(adopt=True))["msg"]
    assert "adopt" in refusal and "no effect" in refusal


@pytest.fixture
def recover_by(upgraded, module, recover, capsys):
    """Returns one front end's error, or "". `host replace` and `recover` run swarm_recovery."""

    async def run(front_end, empty=False):
        if front_end == "swarm_volume":
            return (await recover(empty=empty)).get("msg", "")
        if front_end == "swarm_recovery":
            return (await module("swarm_recovery", nodes=[LOST], wait_timeout=20)).get("msg", "")
        words = ["--host", f"unix://{upgraded.path}", "volume", "recover", "lost", "--node", "spare", "--yes"]
        code = await asyncio.to_thread(main, words + ["--empty"] * empty)
        return "".join(capsys.readouterr()) if code else ""

    return run


def intercept_posts(monkeypatch, intercept):
    """`intercept` gets the path of each POST. It may return a response in place of the agent's."""
    exchange = Client.exchange

    def intercepted(client, method, target, *rest):
        return (method == "POST" and intercept(target)) or exchange(client, method, target, *rest)

    monkeypatch.setattr(Client, "exchange", intercepted)


@pytest.mark.parametrize("front_end", ["command", "swarm_volume", "swarm_recovery"])
@pytest.mark.parametrize("read_errors", [[], ["connection refused"]])
async def test_a_running_hosts_data_is_adopted_whatever_the_repository_says(
    upgraded, repository, recover_by, front_end
):
    report = VolumeReport(volumes=[Found("data", marker=Marker("v", 1, MarkerState.OPEN))])
    await upgraded.store.update(lambda tx: tx.update(replace(tx.get(HostVolumes, SPARE), report=report)))
    assert await recover_by(front_end) == ""
    assert (volume(upgraded).node_id, volume(upgraded).origin) == (SPARE, DataOrigin.ADOPT)


async def test_an_adoption_announces_no_loss(upgraded, repository, capsys):
    report = VolumeReport(volumes=[Found("data", marker=Marker("v", 1, MarkerState.OPEN))])
    await upgraded.store.update(lambda tx: tx.update(replace(tx.get(HostVolumes, SPARE), report=report)))
    await asyncio.to_thread(main, ["--host", f"unix://{upgraded.path}", "volume", "recover", "lost", "--yes"])
    said = capsys.readouterr().out
    assert "data: recovered on spare" in said and "are lost" not in said


@pytest.mark.parametrize("front_end", ["command", "swarm_volume", "swarm_recovery"])
@pytest.mark.parametrize(
    ("status", "body"),
    [
        pytest.param(500, NoLeader().answer(), id="election"),
        pytest.param(409, {"message": "in other words", "kind": "busy"}, id="busy"),
    ],
)
async def test_a_restore_starts_after_a_temporary_refusal(
    upgraded, repository, recover_by, monkeypatch, front_end, status, body
):
    repository.append(FILES)
    refusals = [(status, json.dumps(body).encode())]
    intercept_posts(monkeypatch, lambda path: path.endswith("/restore") and refusals and refusals.pop())
    assert await recover_by(front_end) == ""
    assert not refusals and volume(upgraded).origin is DataOrigin.RESTORE


@pytest.mark.parametrize("front_end", ["command", "swarm_volume"])
async def test_the_consent_to_start_empty_does_not_cover_data_that_came_since(
    upgraded, repository, recover_by, monkeypatch, front_end
):
    loop = asyncio.get_running_loop()

    def restore_meanwhile(path):
        if path.endswith("/adopt"):
            restored = replace(volume(upgraded), node_id=SPARE, generation=2, origin=DataOrigin.RESTORE)
            asyncio.run_coroutine_threadsafe(upgraded.store.update(lambda tx: tx.update(restored)), loop).result()

    intercept_posts(monkeypatch, restore_meanwhile)
    assert "changed since" in await recover_by(front_end, empty=True)
    assert (volume(upgraded).generation, volume(upgraded).origin) == (2, DataOrigin.RESTORE)
