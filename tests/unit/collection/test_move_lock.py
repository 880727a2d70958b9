"""One move of a Compose project into a stack runs at a time. The lock is taken at the agent's API."""

import asyncio
import contextlib
import os

import pytest

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.deploy.moving import lock
from tests.support.waiting import until


@pytest.fixture
async def take(swarm, monkeypatch):
    """`await take()` returns a lock and the function that releases it. `take.told` has the messages about waiting."""
    monkeypatch.setattr(lock, "POLL", 0.01)

    async def run(stack="shop", timeout=60):
        held = contextlib.ExitStack()
        opened.callback(held.close)
        taking = lock.hold_lock(Client(str(swarm.path)), stack, timeout, run.told.append)
        return await asyncio.to_thread(held.enter_context, taking), lambda: asyncio.to_thread(held.close)

    opened, run.told = contextlib.ExitStack(), []
    yield run
    await asyncio.to_thread(opened.close)


async def test_a_second_run_of_the_same_user_says_who_has_the_lock_and_waits(take):
    _, release = await take()
    await take("blog")
    second = asyncio.create_task(take())
    [message] = await until(lambda: take.told)
    assert (
        message.startswith(f"{lock.identify_user()} (process {os.getpid()}) has been moving shop from Compose since 2")
        and not second.done()
    )
    await release()
    await second


async def test_a_live_holder_keeps_the_lock_past_its_expiry(take, monkeypatch):
    monkeypatch.setattr(lock, "RENEWAL", 0.01)
    monkeypatch.setattr(lock, "EXPIRY", 0.5)
    first, _ = await take()
    with pytest.raises(ClientError, match="not finished"):
        await take(timeout=2)
    assert await asyncio.to_thread(first.confirm)


async def test_a_silent_holder_loses_the_lock_and_cannot_release_its_successors(take, monkeypatch):
    monkeypatch.setattr(lock, "RENEWAL", 3600)
    monkeypatch.setattr(lock, "EXPIRY", 0.05)
    (first, release), (second, _) = await take(), await take()
    with pytest.raises(ClientError, match=r"lost .*lock"):
        await asyncio.to_thread(first.confirm)
    await release()
    assert await asyncio.to_thread(second.confirm)
