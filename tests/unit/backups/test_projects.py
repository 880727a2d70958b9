"""The backups of a whole project on two hosts. The leader is real; the hosts are played."""

import pytest

from swarm_agent.manager.backups import cluster_state, jobs
from swarm_agent.manager.control import levels
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.releases import Release, ReleasePhase
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.status.project_backups import find_problems
from swarm_client.resources import backup_jobs
from tests.unit.backups.bench import HOUR, V1, new_bench
from tests.unit.backups.played_hosts import PlayedCluster

BACKUPS = f"{V1}/stacks/shop/backups"
NIGHTLY = "0 3 * * *"  # the bench begins at 2:00


class Project(PlayedCluster):
    """The stack shop has `db` on host1, and `wal` on host2."""

    async def deploy(self, **schedules):
        await self.store.update(lambda tx: levels.raise_to(tx, CURRENT))
        await self.change(Volume, "wal", node_id="host2", hostname="host2")
        for name, schedule in schedules.items():
            await self.change(Volume, name, labels={STACK: "shop"})
            backup = {"repository": "/mnt/backups", "password": "password", "schedule": schedule}
            labels = {STACK: "shop", "swarm.volumes": "managed"} | {f"swarm.backup.{it}": backup[it] for it in backup}
            container = {"Image": "x", "Mounts": [{"Type": "volume", "Source": name, "Target": "/data"}]}
            spec = {"Name": f"shop_{name}", "Labels": labels, "TaskTemplate": {"ContainerSpec": container}}
            await self.call("POST", "/services/create", spec)

    async def list_backups(self):
        return (await self.call("GET", BACKUPS))["Backups"]

    def list_problems(self):
        view = self.store.view()
        return list(find_problems(view, cluster_state.list_coverages(view), self.now))


@pytest.fixture
async def shop(monkeypatch):
    monkeypatch.setattr(backup_jobs, "POLL", 0.001)
    shop = await new_bench(Project)
    yield shop
    await shop.store.close()


async def test_one_nightly_job_saves_the_volumes_of_all_hosts(shop):
    await shop.deploy(db=NIGHTLY, wal=NIGHTLY)
    await shop.pass_time(HOUR)
    await shop.pass_time(HOUR)
    [backup] = await shop.list_backups()
    assert (backup["Cause"], sorted(backup["Volumes"])) == ("scheduled", ["db", "wal"])
    assert [[it.job for it in found] for found in shop.snapshots.values()] == [[backup["ID"]]] * 2


async def test_a_backup_that_lacks_a_volume_is_neither_listed_nor_restored(shop):
    await shop.deploy(db=NIGHTLY, wal=NIGHTLY)
    shop.failing = {"wal"}
    started = await shop.call("POST", BACKUPS)
    await shop.work()
    assert shop.state().last.job == started["Job"] and await shop.list_backups() == []
    assert "no complete backup" in await shop.call("POST", f"{BACKUPS}/restore", {"Backup": started["Job"]}, 404)


async def test_a_failure_before_the_pause_ends_the_jobs_of_the_other_hosts(shop):
    await shop.deploy(db=NIGHTLY, wal=NIGHTLY)
    await shop.call("POST", BACKUPS)
    await shop.finish("host2", error="wrong password")
    await shop.loop.reconcile()
    assert shop.orders("host1") == [] and "volume wal failed: wrong password" in shop.health().problem


async def test_each_job_names_the_host_that_the_backup_waits_for(shop):
    await shop.deploy(db=NIGHTLY, wal=NIGHTLY)
    await shop.call("POST", BACKUPS)
    await shop.power("host2", "down")
    await shop.loop.reconcile()
    assert {it["Step"] for it in (await shop.call("GET", BACKUPS))["Volumes"]} == {"waiting for host2, which is down"}


async def test_the_last_attempt_saves_each_volume_alone_and_status_says_so(shop):
    await shop.deploy(db=NIGHTLY, wal=NIGHTLY)
    await shop.power("host2", "down")
    await shop.pass_time(HOUR)
    for _ in range(jobs.ATTEMPTS - 1):
        assert shop.made == [] and shop.list_problems() == []
        await shop.pass_time(jobs.RETRY_AFTER)
    assert len(shop.made) == 1 and await shop.list_backups() == []
    [problem] = shop.list_problems()
    assert (problem.name, problem.text) == ("stack shop", "its volumes were not backed up at one instant")
    assert "host2, is down" in problem.reason
    await shop.power("host2", "ready")
    await shop.call("POST", BACKUPS)
    await shop.work()
    assert len(await shop.list_backups()) == 1 and shop.list_problems() == []


@pytest.mark.parametrize("hourly", ["db", "wal"])
async def test_an_hourly_volume_pauses_the_nightly_one_only_at_night(shop, hourly):
    await shop.deploy(**{"db": NIGHTLY, "wal": NIGHTLY, hourly: "@hourly"})
    for _ in range(4):
        await shop.pass_time(HOUR)
        await shop.work()
    counts = {name: len(found) for name, found in shop.snapshots.items()}
    [nightly] = set(counts) - {hourly}
    assert counts[nightly] == 1 and counts[hourly] >= 4
    assert [it["Time"][11:16] for it in await shop.list_backups()] == ["03:00"]


@pytest.mark.parametrize("schedule", ["off", "@monthly"])
async def test_a_volume_with_a_rare_schedule_or_none_is_only_in_the_manual_backups(shop, schedule):
    await shop.deploy(db=NIGHTLY, wal=schedule)
    await shop.pass_time(HOUR)
    await shop.call("POST", BACKUPS)
    await shop.work()
    listed = [(it["Cause"], sorted(it["Volumes"])) for it in await shop.list_backups()]
    assert listed == [("manual", ["db", "wal"]), ("scheduled", ["db"])]


async def test_a_scheduled_backup_waits_for_the_end_of_a_release(shop):
    await shop.deploy(db=NIGHTLY, wal=NIGHTLY)
    await shop.store.update(lambda tx: tx.create(Release(id="r", stack="shop", phase=ReleasePhase.CHANGING)))
    await shop.pass_time(HOUR)
    assert shop.made == [] and shop.state().failure is None
    await shop.change(Release, "r", phase=ReleasePhase.ENDED)
    await shop.work()
    assert len(await shop.list_backups()) == 1


async def make_backups(shop):
    """Back up the project, and later each volume alone. Returns the project's job."""
    await shop.deploy(db="off", wal="off")
    joint = await shop.call("POST", BACKUPS)
    for name in ("db", "wal"):
        await shop.pass_time(HOUR)
        await shop.call("POST", f"{V1}/volumes/{name}/backups")
        await shop.work()
    return joint["Job"]


@pytest.mark.parametrize("hosts", [("host1", "host2"), ("host2", "host1")])
async def test_the_lost_volumes_of_two_hosts_come_back_at_one_instant(shop, hosts):
    job = await make_backups(shop)
    for host in hosts:
        await shop.power(host, "down")
    for host in hosts:
        assert "is skipped" in await shop.type(f"recover {host} --yes")
    assert [shop.state(name).restored_from for name in ("db", "wal")] == [job, job]


async def test_a_host_that_has_come_back_is_later_recovered_from_its_newest_backup(shop):
    await make_backups(shop)
    for host in ("host1", "host2"):
        await shop.power(host, "down")
    await shop.type("recover host1 --yes")
    await shop.power("host2", "ready")
    later = await shop.call("POST", f"{V1}/volumes/wal/backups")
    await shop.work()
    await shop.power("host2", "down")
    await shop.type("recover host2 --yes")
    assert shop.state("wal").restored_from == later["Job"]


async def test_the_only_lost_volume_gets_its_newest_backup_with_a_warning(shop):
    await make_backups(shop)
    await shop.power("host1", "down")
    assert "other volumes keep their present data: wal" in await shop.type("recover host1 --yes")
    assert shop.state().restored_from == shop.made[-1].job
