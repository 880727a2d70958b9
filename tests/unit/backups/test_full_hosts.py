"""A job that may choose its host avoids a full one. Any other job's error names the host."""

import re
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from swarm_agent.manager.backups import cluster_state, findings, replication
from swarm_agent.model.backup.backups import STATE, BackupState, Job, RepositoryCopy
from swarm_agent.model.objects import DiskShortage, ManagerStatus, Node
from swarm_cli.cluster import disk
from swarm_client.api.errors import ClientError
from tests.unit.backups.bench import V1
from tests.unit.backups.test_offsite import copied, hosts  # noqa: F401

NO_ROOM = "the host needs 268 MB free in /var/lib/docker, but has 0 B"


@pytest.fixture
def site(copied):  # noqa: F811
    return copied


async def fill(bench, host, *, full=True):
    description = bench.store.view().get(Node, host).description
    await bench.change(Node, host, description=replace(description, short_disks=[DiskShortage("/", "space", full)]))


def list_copies(*names):
    return [RepositoryCopy(node_id=name, hostname=name, snapshots=["0" * RepositoryCopy.SHORT]) for name in names]


@pytest.mark.parametrize("full", [False, True])
async def test_state_backups_and_offsite_copies_leave_a_manager_that_lacks_room(site, bench, full):
    await bench.change(Node, "host2", manager_status=ManagerStatus())
    for name in ("db", STATE):
        await bench.change(BackupState, name, copies=list_copies("host1", "host2"))
    await fill(bench, "host2", full=full)
    site.stuck = {"db"}
    await site.back_up()
    state_host = cluster_state.get_subject(bench.store.view(), STATE).node_id
    assert (state_host, bench.state().offsite.job.node_id) == ("host3", "host3")


async def test_a_copy_job_and_a_new_volume_avoid_a_full_owner(site, bench):
    await bench.change(BackupState, "db", copies=list_copies("host1", "host3"))
    await fill(bench, "host1")
    await fill(bench, "host3", full=False)
    source = replication.choose_source(bench.store.view(), bench.state(), bench.volume())
    assert (source, (await bench.restore(To="copy"))["Hostname"]) == ("host3", "host3")


async def test_an_error_names_the_full_host_and_does_not_blame_the_backup(site, bench):
    await bench.restore(ReplaceGeneration=1)
    await bench.finish(error=NO_ROOM)
    assert bench.state().outcomes[0].error == f"on host1: {NO_ROOM}; see swarm disk usage host1"
    site.error = NO_ROOM
    await site.back_up()
    assert bench.state().offsite.error.startswith("on host3: ")


async def test_the_advice_after_a_failed_restore_of_a_set_restores_the_set(site, bench):
    job = Job(node_id="host1", snapshot=bench.state().last, partner_jobs={"wal": "other"})
    assert "--together" in findings.suggest_other_backup(bench.store.view(), bench.state(), bench.volume(), job)


@pytest.mark.parametrize(("full", "cause"), [(False, "no full disk"), (True, "no reserve")])
async def test_a_release_that_frees_nothing_says_why(bench, monkeypatch, full, cause):
    await fill(bench, "host1", full=full)
    answers = {"/nodes/host1": await bench.call("GET", "/nodes/host1")}
    monkeypatch.setattr(disk.disks, "release_reserve", lambda client, node: 0)
    with pytest.raises(ClientError, match=cause):
        disk.release_reserve(SimpleNamespace(get=answers.get), None, "host1")


async def test_a_lost_volume_without_backups_is_not_said_to_be_restorable(bench):
    await bench.store.update(lambda tx: tx.delete(Node, "host1"))
    problem = (await bench.call("GET", f"{V1}/volumes/db"))["Problem"]
    assert "swarm volume rm db" in problem and "--empty" in problem
    assert not re.search("swarm volume (restore|recover)", problem)
