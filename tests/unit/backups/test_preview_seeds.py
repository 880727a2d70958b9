"""A preview's first data, with the real leader and played hosts."""

import pytest

from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.node.state_backup import give_up_hosts
from swarm_client.resources.previews import DEFAULTS, PATH, SETUPS, build_settings
from tests.unit.backups.bench import HOUR, V1
from tests.unit.backups.played_hosts import new_cluster


@pytest.fixture
async def cluster():
    cluster = await new_cluster("db", "wal")
    for name in ("db", "wal"):
        await cluster.change(Volume, name, labels={STACK: "seed"})
    await cluster.call("POST", f"{SETUPS}/shop", build_settings(DEFAULTS | {"domain": "p.test", "seed": "seed"}))
    yield cluster
    await cluster.store.close()


async def create(cluster, branch="a", status=200):
    return await cluster.call("POST", PATH, {"Project": "shop", "Branch": branch}, status)


async def seed(cluster, branch="a"):
    for _ in range(6):
        found = await cluster.call("POST", f"{PATH}/shop--{branch}/seed")
        if found["IsSeeded"] or found["Errors"]:
            break
        await cluster.work()
    return found


async def test_a_seed_without_backups_gives_no_empty_preview(cluster):
    assert "has no backup" in await create(cluster, status=409)


async def test_a_retry_completes_the_same_set_and_nothing_is_restored_later(cluster):
    first = await cluster.back_up()
    await create(cluster)
    cluster.failing = {"wal"}
    failed = await seed(cluster)
    assert list(failed["Errors"]) == ["wal"] and not failed["IsSeeded"]
    cluster.failing = set()
    await cluster.pass_time(HOUR)
    await cluster.back_up()
    done = await seed(cluster)
    assert done["IsSeeded"] and done["Seeded"] == {"shop--a_db": first.time, "shop--a_wal": first.time}
    assert done["Seed"] == "seed"
    copy = cluster.volume("shop--a_db")
    assert copy.labels == {STACK: "shop--a"} and cluster.store.view().get(BackupState, copy.id) is None
    await create(cluster)
    await seed(cluster)
    assert cluster.volume("shop--a_db") == copy and cluster.state().job is None and cluster.volume().generation == 1


async def test_previews_take_turns_and_a_removal_ends_its_restores(cluster):
    await cluster.back_up()
    cluster.slow = {"db", "wal"}
    for branch in "ab":
        await create(cluster, branch)
        waiting = await seed(cluster, branch)
        assert not waiting["IsSeeded"] and not waiting["Errors"]
    await cluster.call("DELETE", f"{PATH}/shop--a")
    cluster.slow = set()
    assert (await seed(cluster, "b"))["IsSeeded"]
    assert {it.name for it in cluster.store.view().all(Volume)} == {"db", "wal", "shop--b_db", "shop--b_wal"}


async def test_the_seeds_own_backups_go_first_and_its_health_stays(cluster):
    await cluster.update(schedule="@hourly")
    await cluster.back_up()
    await create(cluster)
    for start_backup in (cluster.back_up, lambda: cluster.pass_time(HOUR)):
        await cluster.call("POST", f"{PATH}/shop--a/seed")
        assert cluster.state().job.for_preview
        await start_backup()
    assert len(cluster.made) == 3
    health, cluster.failing = cluster.health(), {"db"}
    assert (await seed(cluster))["Errors"] and cluster.health() == health


async def test_a_lost_host_or_cluster_does_not_wait_for_a_previews_data(cluster):
    await cluster.back_up()
    await create(cluster)
    await seed(cluster)
    await cluster.power("host1", "down")
    plan = str(await cluster.call("GET", f"{V1}/recovery/host1"))
    assert "'wal'" in plan and "shop--a" not in plan
    await cluster.store.update(lambda tx: give_up_hosts(tx, "host2", "begun", b"key"))
    assert cluster.volume("shop--a_db").state == "removing" and cluster.volume().state == "ready"
