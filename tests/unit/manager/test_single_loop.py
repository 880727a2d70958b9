"""SingleLoop: what triggers a reconcile pass, and that no failure ends the loop."""

import asyncio

from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.errors import NoLeader
from swarm_agent.model.objects import Config, Secret
from swarm_agent.model.specs import ConfigSpec, SecretSpec
from tests.memory_store import memory_store


class Looks(SingleLoop):
    """Counts its reconcile passes and raises the errors in `failures`."""

    NAME = "looks"
    KINDS = (Config,)

    def __init__(self, store, **options):
        super().__init__(store, **options)
        self.looks = 0
        self.failures = []

    async def reconcile(self):
        self.looks += 1
        if self.failures:
            raise self.failures.pop(0)


async def settle():
    for _ in range(10):
        await asyncio.sleep(0)


async def until(keeper, looks):
    async with asyncio.timeout(5):
        while keeper.looks < looks:  # noqa: ASYNC110 (polls the test's own counter)
            await asyncio.sleep(0.001)


async def test_it_reconciles_at_the_start_on_changes_of_its_kinds_and_when_woken():
    store = memory_store()
    keeper = Looks(store)
    await keeper.start()
    await until(keeper, 1)
    await store.update(lambda tx: tx.create(Secret(id="s", spec=SecretSpec(name="s"))))
    await settle()
    assert keeper.looks == 1
    await store.update(lambda tx: tx.create(Config(id="c", spec=ConfigSpec(name="c"))))
    await until(keeper, 2)
    keeper.wake()
    await until(keeper, 3)
    await keeper.stop()
    keeper.wake()
    await settle()
    assert keeper.looks == 3


async def test_it_reconciles_periodically_and_after_any_failure():
    keeper = Looks(memory_store(), every=0.001, retry=0.001)
    keeper.failures = [NoLeader(), OSError("disk full"), KeyError("a defect")]
    await keeper.start()
    await until(keeper, 6)
    await keeper.stop()
