"""What a restore's plan reads from a state, and what a restored cluster leaves alone."""

from unittest.mock import AsyncMock

from msgspec.structs import replace

from swarm_agent.backups import state_contents
from swarm_agent.backups.restic import Restic
from swarm_agent.model.backup import restoring
from swarm_agent.model.backup.offsite import OFFSITE, Offsite
from swarm_agent.model.objects import Cluster, Service, Task
from swarm_agent.model.states import TaskState
from tests.unit.backups.bench import V1


async def mark(bench, progress):
    [cluster] = bench.store.view().all(Cluster)
    await bench.change(Cluster, cluster.id, spec=replace(cluster.spec, labels={restoring.LABEL: progress}))


async def test_a_trial_writes_to_no_repository_of_the_original(bench):
    await bench.service("db")
    await mark(bench, "paused a b")
    assert "without --trial" in await bench.call("POST", f"{V1}/volumes/db/backups", status=409)
    await mark(bench, "resumed a b")
    assert (await bench.call("POST", f"{V1}/volumes/db/backups"))["Volumes"] == ["db"]


async def test_the_plan_chooses_as_the_recovery_will(bench, monkeypatch):
    await bench.backed_up("db", repository="cluster")
    await bench.store.update(lambda tx: tx.create(Offsite(id=OFFSITE, repository="/far", writers=["a"], paused=True)))
    own = bench.state().last
    foreign, emptied = replace(own, job="b", number=9), replace(own, job="c", series="db-7", generation=7)
    for other, writer, wanted in ((foreign, "unknown", own), (emptied, "a", emptied)):
        listed = {own: {"writer": "a"}, other: {"writer": writer}}
        monkeypatch.setattr(Restic, "tagged", AsyncMock(return_value=listed))
        planned, _ = await state_contents._volumes(bench.store.view(), "/far", b"")
        assert planned.snapshot.job == wanted.job


async def test_data_that_no_backup_has_is_listed(bench):
    mounts = [
        {"Type": "volume", "Source": "db", "Target": "/managed"},
        {"Type": "volume", "Source": "plain", "Target": "/plain"},
        {"Type": "bind", "Source": "/srv/uploads", "Target": "/uploads"},
        {"Type": "bind", "Source": "/etc/ssl", "Target": "/ssl", "ReadOnly": True},
        {"Type": "bind", "Source": "/run/docker.sock", "Target": "/socket"},
    ]
    spec = {"Name": "wiki", "TaskTemplate": {"ContainerSpec": {"Image": "x", "Mounts": mounts}}}
    await bench.call("POST", "/services/create", spec)
    service = bench.store.view().by_name(Service, "wiki")
    task = Task(id="t", service_id=service.id, spec=service.spec.task_template, desired_state=TaskState.RUNNING)
    await bench.store.update(lambda tx: tx.create(task))
    contents = state_contents.without_volumes(bench.store.view(), "/mnt/copy")
    assert contents.unmanaged == {"wiki": ["volume plain", "folder /srv/uploads"]}
    assert [host.hostname for host in contents.hosts] == ["host1", "host2", "host3"] and not contents.is_copy
