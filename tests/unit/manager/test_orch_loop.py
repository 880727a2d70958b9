"""The key loop that drives planners: marks, timers, retries and rest periods."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable

from swarm_agent.manager.reconcile.key_loop import WIDTH, KeyLoop
from swarm_agent.model.errors import NoLeader
from swarm_agent.model.times import SECOND
from tests.sim.virtual_time import clock, run


def driven(work: Callable[[str], Awaitable[None]], main: Callable[[KeyLoop], Awaitable[None]]) -> None:
    async def body() -> None:
        loop = KeyLoop("test", work, clock=clock)
        await loop.start()
        await main(loop)
        await loop.stop()

    run(body())


def test_marks_accumulate_while_a_plan_is_written() -> None:
    planned: list[str] = []

    async def work(key: str) -> None:
        planned.append(key)
        await asyncio.sleep(1)

    async def main(loop: KeyLoop) -> None:
        loop.mark("a")
        await asyncio.sleep(0.5)
        for _ in range(10):
            loop.mark("a")
        loop.mark("b")
        await asyncio.sleep(5)
        assert planned == ["a", "a", "b"]

    driven(work, main)


def test_a_key_is_never_planned_twice_at_once() -> None:
    running: set[str] = set()
    most: list[int] = []
    twice: list[str] = []

    async def work(key: str) -> None:
        if key in running:
            twice.append(key)  # the loop would catch a failed assertion
        running.add(key)
        most.append(len(running))
        await asyncio.sleep(0.01)
        running.remove(key)

    async def main(loop: KeyLoop) -> None:
        for _ in range(50):
            loop.mark_all(str(number) for number in range(2 * WIDTH))
            await asyncio.sleep(0.003)
        await asyncio.sleep(1)
        assert not twice
        assert max(most) == WIDTH and not running

    driven(work, main)


def test_a_key_is_planned_once_at_the_time_that_was_set_last() -> None:
    planned: list[float] = []

    async def work(_: str) -> None:
        planned.append(asyncio.get_running_loop().time())

    async def main(loop: KeyLoop) -> None:
        loop.wake_at("a", clock() + 5 * SECOND)
        loop.wake_at("a", clock() + 3 * SECOND)
        await asyncio.sleep(20)
        assert len(planned) == 1 and 3 <= planned[0] < 3.1

    driven(work, main)


def test_a_failed_plan_is_retried_with_exponential_backoff() -> None:
    tried: list[float] = []

    async def work(_: str) -> None:
        tried.append(asyncio.get_running_loop().time())
        if len(tried) < 8:
            raise NoLeader if len(tried) % 2 else ValueError("a bug")

    async def main(loop: KeyLoop) -> None:
        loop.mark("a")
        await asyncio.sleep(60)
        assert len(tried) == 8
        pauses = [round(later - earlier, 1) for earlier, later in itertools.pairwise(tried)]
        assert pauses == [0.1, 0.2, 0.4, 0.8, 1.6, 2.0, 2.0]

    driven(work, main)


def test_a_resting_key_waits_but_is_not_forgotten() -> None:
    planned: list[float] = []

    async def work(_: str) -> None:
        planned.append(asyncio.get_running_loop().time())

    async def main(loop: KeyLoop) -> None:
        loop.rest("a", clock() + 2 * SECOND)
        loop.mark("a")
        await asyncio.sleep(1)
        loop.mark("a")
        await asyncio.sleep(5)
        assert len(planned) == 1 and 2 <= planned[0] < 2.1

    driven(work, main)


def test_retries_continue_after_a_thousand_failures() -> None:
    attempts = itertools.count()

    async def work(_: str) -> None:
        next(attempts)
        raise NoLeader

    async def main(loop: KeyLoop) -> None:
        loop.mark("a")
        await asyncio.sleep(2400)
        assert next(attempts) > 1100

    driven(work, main)
