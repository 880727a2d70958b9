"""A service without `restart` that exits with code 0 has done its work: the real command against the real leader."""

import asyncio
import json

import pytest

from tests.sim.users.project import STACK, Project
from tests.sim.users.search import check
from tests.sim.users.steps import Step, step
from tests.sim.users.user import TIMEOUT

SEED, WORKER = {"image": "app:1-0", "command": "seed"}, {"image": "app:1-0", "command": "worker"}


class Shop:
    def __init__(self, user):
        self.user, self.programs = user, user.cluster.programs

    async def type(self, line, code=0):
        result = await self.user.terminal.type(line)
        assert result.code == code, result.text
        await asyncio.sleep(60)
        return result.text

    async def deploy(self, code=0, **services):
        self.user.terminal.write("compose.yaml", {"name": STACK, "services": services})
        return await self.type(f"deploy --timeout {TIMEOUT}", code)

    async def drain_and_reboot(self, host):
        for availability in ("drain", "active"):
            result = await self.user.terminal.play("swarm_node", name=host.name, availability=availability)
            assert result.code == 0, result.text
        for action in (host.power_off, host.mend):
            action()
            await asyncio.sleep(60)

    def list_runs(self, program):
        return [it.version.number for it in self.programs.started if it.program == program]

    def find_host(self, program):
        last = [it for it in self.programs.started if it.program == program][-1]
        return self.user.cluster.by_id(last.task.node_id)


def tell(story):
    @step
    class Story(Step):
        hurries: bool = True

        async def run(self, user):
            await story(Shop(user))

    check(Project(), Story())


@pytest.mark.parametrize("mode", ["replicated", "global"])
def test_a_seed_runs_once_and_again_only_if_it_changes_or_is_named(mode):
    async def story(shop):
        seed, copies = SEED | {"deploy": {"mode": mode}}, 3 if mode == "global" else 1
        assert "exited with code 0" in await shop.deploy(seed=seed, worker=WORKER)
        await shop.deploy(seed=seed, worker=WORKER)
        await shop.deploy(seed=seed, worker=WORKER | {"image": "app:2-0"})
        await shop.deploy(seed=seed, worker=WORKER | {"image": "app:3-0-worker"}, code=1)
        for line in ("rollback 1 --yes", "restart", "stop", "start"):
            await shop.type(line)
        problems = json.loads(await shop.type("status --json"))["Problems"]
        assert not [it for it in problems if it["kind"] == "service"]
        await shop.drain_and_reboot(shop.find_host("seed"))
        assert shop.list_runs("seed") == [1] * copies
        await shop.type("restart seed")
        await shop.deploy(seed=seed | {"image": "app:2-0"}, worker=WORKER)
        assert shop.list_runs("seed") == [1] * 2 * copies + [2] * copies

    tell(story)


@pytest.mark.parametrize("restart", ["always", "unless-stopped"])
def test_only_the_key_restart_decides_whether_a_finished_task_runs_again(restart):
    async def story(shop):
        batch = SEED | {"command": "batch"}
        await shop.deploy(batch=batch | {"restart": restart})  # the spec is that of release 0.10 without the key too
        assert len(shop.list_runs("batch")) >= 3
        await shop.user.cluster.until(lambda: any(10 < it.age < 15 for it in shop.programs.select(STACK, "batch")))
        runs = len(shop.list_runs("batch"))
        await shop.deploy(batch=batch)
        await shop.type("rollback --yes")
        assert len(shop.list_runs("batch")) == runs
        await shop.deploy(batch=batch | {"restart": restart})
        assert len(shop.list_runs("batch")) >= runs + 3

    tell(story)


def test_a_worker_without_restart_outlives_its_host():
    async def story(shop):
        await shop.deploy(worker=WORKER)
        await shop.drain_and_reboot(shop.find_host("worker"))
        shop.find_host("worker").power_off()
        await asyncio.sleep(60)
        assert len(shop.programs.select(STACK, "worker")) == 1

    tell(story)


def test_a_rollback_restores_a_worker_that_is_never_restarted():
    async def story(shop):
        for image in ("app:1-0", "app:2-0"):
            await shop.deploy(worker=WORKER | {"image": image, "restart": "no"})
        await shop.type("rollback --yes")
        assert [it.version.number for it in shop.programs.select(STACK, "worker")] == [1]

    tell(story)


def test_the_failure_of_a_new_seed_does_not_run_the_old_one():
    async def story(shop):
        await shop.deploy(seed=SEED, worker=WORKER)
        for _attempt in range(3):
            await shop.deploy(seed=SEED | {"image": "app:2-0-crash"}, worker=WORKER, code=1)
        await shop.type("rollback --yes")
        assert shop.list_runs("seed").count(1) == 1

    tell(story)


@pytest.mark.parametrize("restart", [{}, {"restart": "on-failure"}], ids=["unset", "on-failure"])
def test_a_worker_whose_new_version_exits_at_once_goes_back(restart):
    async def story(shop):
        await shop.deploy(worker=WORKER | restart)
        assert "unlike its old version" in await shop.deploy(worker=SEED | restart, code=1)
        assert len(shop.programs.select(STACK, "worker")) == 1

    tell(story)
