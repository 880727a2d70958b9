"""The web page's event stream, for a page that reads slowly."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from swarm_agent.api import ui
from tests.unit.api.kit import Door, make_node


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
