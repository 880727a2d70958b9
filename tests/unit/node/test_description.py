"""A node notifies its managers when its engine's resources, labels or plugins change."""

import asyncio
from types import SimpleNamespace

from swarm_agent.model.objects import NodeDescription
from swarm_agent.node.membership import Membership
from tests.sim.virtual_time import clock, run


def test_the_description_is_checked_every_20_seconds_and_changes_are_sent():
    answers = iter(["a", "a", "a", "b"])
    told: list[tuple[float, str]] = []

    async def describe() -> NodeDescription:
        return NodeDescription(hostname=next(answers))

    async def main() -> None:
        start = clock()
        node = SimpleNamespace(description=NodeDescription(hostname="a"), _describe=describe, host_uses=[])
        node._read_host_uses = lambda: asyncio.sleep(0, [])
        node.session = SimpleNamespace(
            description_changed=lambda: told.append(((clock() - start) / 1e9, node.description.hostname))
        )
        watching = asyncio.create_task(Membership._watch_description(node))  # type: ignore[arg-type]
        await asyncio.sleep(90)
        watching.cancel()

    run(main())
    assert told == [(80, "b")]
