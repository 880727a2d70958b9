"""The disk thread runs calls in order, returns results and errors to the loop, and finishes its work on stop."""

import asyncio
import threading

import pytest

from swarm_agent.raft.writing import DiskThread


async def test_calls_run_in_order_in_one_separate_thread():
    worker, seen = DiskThread("w"), []
    done = asyncio.Event()
    for number in range(100):
        worker.submit(lambda number=number: seen.append((number, threading.current_thread().name)), lambda *_: None)
    worker.submit(lambda: None, lambda *_: done.set())
    async with asyncio.timeout(5):
        await done.wait()
    assert seen == [(number, "w") for number in range(100)]
    await worker.stop()


async def test_errors_reach_the_caller_and_do_not_end_the_thread():
    worker = DiskThread("w")
    with pytest.raises(ZeroDivisionError):
        await worker.run(lambda: 1 // 0)
    assert await worker.run(lambda: 7) == 7
    await worker.stop()


async def test_a_cancelled_caller_does_not_abort_the_call_and_stop_waits_for_it():
    worker, go, ran = DiskThread("w"), threading.Event(), []

    def slow():
        go.wait(5)
        ran.append(1)

    waiting = asyncio.ensure_future(worker.run(slow))
    await asyncio.sleep(0)
    waiting.cancel()
    stopping = asyncio.ensure_future(worker.stop())
    await asyncio.sleep(0)
    assert not stopping.done()
    go.set()
    await stopping
    assert ran == [1]


async def test_no_call_runs_after_stop():
    worker, ran = DiskThread("w"), []
    await worker.stop()
    worker.submit(lambda: ran.append(1), lambda *_: ran.append(2))
    with pytest.raises(asyncio.CancelledError):
        await worker.run(lambda: ran.append(3))
    assert ran == []
