"""The leader backs the state up soon after a change that a restore must not undo."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.backups.state_saver import LONGEST_WAIT, QUIET, StateSaver
from swarm_agent.model.backup.backups import STATE, BackupCause
from swarm_agent.model.objects import Cluster, JoinTokens, ManagerStatus, Node, Service, UpdateStatus
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.times import SECOND
from tests.unit.backups.bench import V1, Bench, new_bench
from tests.unit.backups.test_restored_state import mark
from tests.unit.backups.test_state_and_survivors import secret


class Saving(Bench):
    def new_leader(self):
        super().new_leader()
        self.saver = StateSaver(self.store, clock=lambda: self.now)

    async def starts_backup(self, seconds=QUIET):
        await self.saver.reconcile()
        self.now += int(seconds * SECOND)
        await self.saver.reconcile()
        await self.loop.reconcile()
        return self.state(STATE).job is not None

    async def set_variable(self, value):
        await self.call("POST", f"{V1}/variables/shop", {"Set": {"PASSWORD": {"Data": value}}})


async def start_saving():
    bench = await new_bench(Saving)
    await bench.store.update(lambda tx: tx.create(AccessKey(id="key", name="anna")))
    await secret(bench, "key", b"long enough")
    await bench.service("db")
    await bench.change(Node, "host1", manager_status=ManagerStatus())
    bench.snapshots[STATE] = []
    await bench.plan_state(repository="/mnt/state", schedule="@hourly")
    await bench.call("POST", f"{V1}/volumes/{STATE}/backups")
    await bench.finish()
    return bench


@pytest.fixture
async def saved():
    return await start_saving()


async def relabel_service(bench):
    [service] = bench.store.view().all(Service)
    await bench.change(Service, service.id, spec=replace(service.spec, labels={**service.spec.labels, "a": "b"}))


CHANGES = {
    "removed key": lambda it: it.store.update(lambda tx: tx.delete(AccessKey, "key")),
    "removed host": lambda it: it.store.update(lambda tx: tx.delete(Node, "host3")),
    "variable": lambda it: it.set_variable("new"),
    "secret": lambda it: secret(it, "other", b"data"),
    "deployment": lambda it: it.store.update(lambda tx: tx.create(Deployment(id="one", stack="shop"))),
    "maintenance": lambda it: it.store.update(lambda tx: tx.create(Maintenance(id="shop"))),
    "service": relabel_service,
    "join token": lambda it: it.change(Cluster, "cluster", join_tokens=JoinTokens(worker="new")),
}


@pytest.mark.parametrize("change", CHANGES)
async def test_a_change_gets_one_backup_also_from_a_new_leader(saved, change):
    woken = []
    saved.store.subscribe(lambda changes: woken.extend(map(saved.saver.concerns, changes)))
    assert not await saved.starts_backup()
    await CHANGES[change](saved)
    saved.new_leader()
    assert any(woken) and await saved.starts_backup()
    assert saved.state(STATE).job.cause is BackupCause.AUTOMATIC
    await saved.finish()
    assert not await saved.starts_backup(LONGEST_WAIT) and saved.saver.every is None


async def test_a_purge_of_earlier_values_gets_a_backup(saved):
    for value in ("leaked", "new"):
        await saved.set_variable(value)
    await saved.starts_backup()
    await saved.finish()
    await saved.call("POST", f"{V1}/variables/shop/history/purge", {"Names": ["PASSWORD"]})
    assert await saved.starts_backup()


async def test_the_leaders_own_writes_get_no_backup(saved):
    [service] = saved.store.view().all(Service)
    await saved.change(Service, service.id, update_status=UpdateStatus(message="done"))
    await saved.change(Cluster, "cluster", gossip_step=1)
    await saved.power("host3", "down")
    assert not await saved.starts_backup()


async def test_changes_without_a_pause_share_a_backup_and_cannot_postpone_it(saved):
    started = []
    for value in range(int(LONGEST_WAIT / 5)):
        await saved.set_variable(str(value))
        started.append(await saved.starts_backup(5))
    assert started[-1] and not any(started[:-1])


async def test_a_change_during_a_backup_gets_the_next_one(saved):
    await saved.call("POST", f"{V1}/volumes/{STATE}/backups")
    await saved.set_variable("new")
    await saved.starts_backup()
    await saved.finish()
    assert await saved.starts_backup()


async def test_a_failed_backup_is_repeated_after_the_usual_pause(saved):
    await saved.set_variable("new")
    await saved.starts_backup()
    await saved.finish(error="the disk is full")
    assert not await saved.starts_backup(LONGEST_WAIT)
    assert await saved.starts_backup(300)


async def test_an_unfinished_restore_is_not_saved(saved):
    await mark(saved, "paused a b")
    await saved.set_variable("new")
    assert not await saved.starts_backup() and saved.state(STATE).failure is None
