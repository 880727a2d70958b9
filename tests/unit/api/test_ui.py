"""The web page's event stream, for a page that reads slowly and on a host that stalls."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import time

import pytest

from swarm_agent.api import ui
from tests.unit.api.kit import Door, make_node


@pytest.fixture(autouse=True)
def without_garbage_collection():
    """A collection of the test process's large heap would count as the CPU time of an update."""
    gc.disable()
    yield
    gc.enable()


@pytest.mark.parametrize(("missed", "kinds"), [(2, [b"change", b"change"]), (3, [b"state"])])
async def test_a_slow_page_gets_the_missed_changes_or_the_full_state(
    swarm: Door, monkeypatch: pytest.MonkeyPatch, missed: int, kinds: list[bytes]
) -> None:
    monkeypatch.setattr(ui, "MAX_BEHIND", 2)
    monkeypatch.setattr(ui, "DEBOUNCE", 0)
    async with asyncio.timeout(20), contextlib.aclosing(ui._stream(swarm.node.manager(), swarm.node)) as parts:
        assert await anext(parts) == b""
        assert (await anext(parts)).startswith(b"event: state")
        for number in range(missed):
            published = ui._feeds[swarm.store].next_change
            await swarm.store.update(lambda tx, name=f"extra{number}": tx.create(make_node(name, name)))
            await published.wait()
        part = await anext(parts)
    assert [line.removeprefix(b"event: ") for line in part.splitlines() if line.startswith(b"event: ")] == kinds
    assert all(b"extra%d" % number in part for number in range(missed))
    assert not ui._feeds, "the feed stops with its last page"


async def test_a_stall_of_the_host_does_not_lengthen_the_pause_between_updates(swarm, monkeypatch):
    update, stalls = ui.OverviewFeed._update, [1.0]

    def update_with_stall(feed, manager):
        update(feed, manager)
        if stalls:
            time.sleep(stalls.pop())

    monkeypatch.setattr(ui.OverviewFeed, "_update", update_with_stall)
    stream = ui._stream(swarm.node.manager(), swarm.node)
    async with asyncio.timeout(ui.PAUSE_FACTOR / 2), contextlib.aclosing(stream) as parts:
        await anext(parts)
        await anext(parts)
        for name in ("host-before", "host-after"):
            await swarm.store.update(lambda tx, name=name: tx.create(make_node(name, name)))
            while name.encode() not in (part := await anext(parts)):
                assert part.startswith(b"event: change"), "the page got a keep-alive comment before the change"
