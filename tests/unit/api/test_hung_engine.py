"""A manager whose engine hangs still answers about the cluster, and says in time what it cannot answer."""

import asyncio
import contextlib

import pytest

from swarm_agent.api import engine_queries
from swarm_agent.node.checks.engine import HUNG
from swarm_client.transport.endpoint import Endpoint
from swarm_client.transport.manager import connect_manager
from swarm_client.transport.target import Target
from tests.unit.api.kit import open_door, raw_engine


@pytest.fixture
async def hung(tmp_path, monkeypatch):
    monkeypatch.setattr(engine_queries, "PING_SECONDS", 0.2, raising=False)
    (folder := tmp_path / "hung").mkdir()
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(raw_engine(folder / "e.sock", lambda reader, writer: asyncio.sleep(3600)))
        async with asyncio.timeout(10):
            door = await stack.enter_async_context(open_door(folder, folder / "e.sock"))
        await door.call("POST", "/swarm/init", {})
        yield door


async def test_a_ping_ends_before_the_check_has_found_the_fault(hung):
    async with asyncio.timeout(10):
        status, answer = await hung.call("GET", "/_ping")
    assert status == 500 and "cannot reach the engine" in answer["message"]


@pytest.mark.parametrize("path", ["/version", "/info", "/networks"])
async def test_a_question_for_the_engine_fails_soon_once_the_fault_is_known(hung, path):
    hung.node.faults = [HUNG]
    async with asyncio.timeout(10):
        status, answer = await hung.call("GET", path)
    assert status == 503 and "cannot reach the engine" in answer["message"]


async def test_the_command_prefers_a_manager_whose_engine_answers(hung, swarm, tmp_path):
    def chosen(*paths):
        with connect_manager(Target(tuple(Endpoint(f"unix://{path}") for path in paths))) as manager:
            return manager.endpoint.url.removeprefix("unix://"), manager.client.get("/swarm")["ID"], manager.skipped

    path, _, skipped = await asyncio.to_thread(chosen, hung.path, swarm.path)
    assert path == str(swarm.path) and "cannot reach the engine" in skipped[0]
    for others in ((), (tmp_path / "none.sock",)):
        assert (await asyncio.to_thread(chosen, hung.path, *others))[0] == str(hung.path)
