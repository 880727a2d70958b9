"""SingleLoop: what triggers a reconcile pass, and that no failure ends the loop."""

import asyncio

from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.errors import NoLeader
from swarm_agent.model.objects import Config, Secret
from swarm_agent.model.specs import ConfigSpec, SecretSpec
from tests.memory_store import memory_store
from tests.support.waiting import until


class CountingLoop(SingleLoop):
    """Counts its reconcile passes and raises the errors in `failures`."""

    NAME = "counting"
    KINDS = (Config,)

    def __init__(self, store, **options):
        super().__init__(store, **options)
        self.rounds = 0
        self.failures = []

    async def reconcile(self):
        self.rounds += 1
        if self.failures:
            raise self.failures.pop(0)


async def settle():
    for _ in range(10):
        await asyncio.sleep(0)


async def test_it_reconciles_at_the_start_on_changes_of_its_kinds_and_when_woken():
    store = memory_store()
    control = CountingLoop(store)
    await control.start()
    await until(lambda: control.rounds >= 1)
    await store.update(lambda tx: tx.create(Secret(id="s", spec=SecretSpec(name="s"))))
    await settle()
    assert control.rounds == 1
    await store.update(lambda tx: tx.create(Config(id="c", spec=ConfigSpec(name="c"))))
    await until(lambda: control.rounds >= 2)
    control.wake()
    await until(lambda: control.rounds >= 3)
    await control.stop()
    control.wake()
    await settle()
    assert control.rounds == 3


async def test_it_reconciles_periodically_and_after_any_failure():
    control = CountingLoop(memory_store(), every=0.001, retry=0.001)
    control.failures = [NoLeader(), OSError("disk full"), KeyError("a defect")]
    await control.start()
    await until(lambda: control.rounds >= 6)
    await control.stop()
