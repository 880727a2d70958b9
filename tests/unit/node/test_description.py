"""A node notifies its managers when its engine's resources, labels or plugins change."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

from swarm_agent import __version__
from swarm_agent.dataplane.host_use import host_uses
from swarm_agent.model.objects import NodeDescription
from swarm_agent.model.report.host_use import NETWORK, HostUse
from swarm_agent.node.description import Describer
from swarm_agent.system.engine import EngineGone
from tests.sim.virtual_time import clock, run


def test_the_description_is_checked_every_20_seconds_and_changes_are_sent():
    answers = iter(["a", "a", "a", "a", "b"])
    told: list[tuple[float, str]] = []

    class Scripted(Describer):
        async def _read(self, patience):
            return NodeDescription(hostname=next(answers)), []

    async def main() -> None:
        start = clock()
        node = SimpleNamespace(certificates=SimpleNamespace(current=SimpleNamespace(tls_info=None)))
        work = SimpleNamespace(data_plane=SimpleNamespace(encryption=None))
        describer = Scripted(node, work, lambda: told.append(((clock() - start) / 1e9, describer.description.hostname)))
        await describer.refresh()
        assert describer.description.engine.labels == {"swarm.agent.version": __version__}
        watching = asyncio.create_task(describer.watch())
        await asyncio.sleep(90)
        watching.cancel()

    run(main())
    assert told == [(80, "b")]


async def test_a_silent_engine_keeps_its_networks():
    engine = SimpleNamespace(get=AsyncMock(side_effect=EngineGone("no answer")))
    network = HostUse(NETWORK, "172.30.0.0/16", "site_default")
    assert network in await host_uses(engine, before=[network])
