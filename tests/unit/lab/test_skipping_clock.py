"""Unit tests skip the waits for timers, but never the work of a thread or a program."""

import asyncio
import select
import time

import pytest

HOUR = 3600  # longer than a test's timeout


def test_a_sleep_moves_both_clocks():
    monotonic, wall = time.monotonic(), time.time()
    time.sleep(HOUR)
    assert time.monotonic() - monotonic >= HOUR and time.time() - wall > HOUR - 1


async def test_the_timers_of_threads_and_of_the_loop_fire_in_order():
    fired = []

    async def note(hours, wait):
        await wait
        fired.append(hours)

    in_threads = [note(hours, asyncio.to_thread(time.sleep, hours * HOUR)) for hours in (3, 1)]
    await asyncio.gather(note(2, asyncio.sleep(2 * HOUR)), *in_threads)
    assert fired == [1, 2, 3]


async def test_no_time_is_skipped_while_a_thread_or_a_program_works(skipping_clock):
    async with asyncio.timeout(HOUR):
        await asyncio.to_thread(select.select, [], [], [], 0.05)
        await (await asyncio.create_subprocess_exec("sleep", "0.05")).wait()
    assert skipping_clock.skipped == 0


@pytest.mark.real_time
def test_the_marker_keeps_the_real_clock():
    assert time.sleep.__module__ == time.monotonic.__module__ == "time"
