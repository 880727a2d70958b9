"""The events of plain containers share one list of all containers. Those of Compose get one at once."""

import asyncio

from swarm_agent.volumes.foreign import watch


async def test_many_plain_containers_cost_one_look(monkeypatch):
    watcher, looks = watch.ForeignWatch(None, set, None, None, None, set), []
    monkeypatch.setattr(watcher, "wake", lambda: looks.append(1))
    for number in range(100):
        await watcher._handle_event("start", f"plain{number}", {})
    await asyncio.sleep(watch.GATHER + 0.1)
    assert len(looks) == 1
    await watcher._handle_event("die", "plain0", {})
    await watcher._handle_event("start", "shop-db-1", {watch.PROJECT: "shop"})
    assert len(looks) == 2
    await asyncio.sleep(watch.GATHER + 0.1)
    assert len(looks) == 3
