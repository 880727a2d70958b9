"""What a host keeps, for how long, and what it says about the rest. tests/engines has the real engines."""

import asyncio
import errno
import os
import shutil
import time
from types import SimpleNamespace

import pytest

from swarm_agent.logs import segments
from swarm_agent.logs.keeper import DAY, LogKeeper
from swarm_agent.logs.layout import LiveLog
from swarm_agent.model.objects import Task
from swarm_agent.model.stack.logs import KeptRequest, LogOrders
from tests.support.waiting import until

from .kit import Container


async def rotate(container):
    container.rotate()
    await until(lambda: container.file.stat().st_nlink == 2)


def noise(size=50_000):
    return [os.urandom(500).hex() for _ in range(size // 500)]


async def test_each_line_appears_once_after_rotations_restarts_and_the_removal(host):
    container, lines = await host.run("a"), [f"line {number}" for number in range(1600)]
    for start in range(0, len(lines), 200):
        container.say(*lines[start : start + 200])
        await rotate(container)
        if start % 600 == 0:
            await host.restart()
    assert await host.texts() == lines and host.sources["Kept"] == ["a"]
    container.remove()
    await until(lambda: len(host.files("*.gz")) == 8 and not host.files("*.json") and not host.files("live/*"))
    assert await host.texts() == lines and not host.notices and "Kept" not in host.sources


async def test_files_that_pass_while_the_agent_is_away_are_a_named_gap(host):
    container = await host.run("a")
    await host.stop()
    for number in range(5):
        container.say(number)
        container.rotate()
    host.start()
    await until(lambda: host.files("*.gap"))
    assert await host.texts() == ["0", "3", "4"]
    assert "rotated" in host.notices[0]


async def test_a_single_file_that_the_engine_replaces_is_no_gap(host):
    container = await host.run("a", options={"max-size": "1m"})
    container.say("old")
    assert await host.texts() == ["old"] and not host.notices
    container.file.unlink()
    container.say("new")
    assert await host.texts() == ["old", "new"] and not host.notices


async def test_a_flood_evicts_only_its_own_oldest_lines(host):
    await host.restart(budget=300_000)
    quiet, flood = await host.run("a", "db"), await host.run("b")
    quiet.say("the oldest line")
    quiet.remove()
    for number in range(12):
        flood.say(f"round {number}", *noise())
        await rotate(flood)
    await until(lambda: not host.files("*_b_*.json") and len(host.files("*.gz")) <= 5)
    kept = await host.texts(grep="round|oldest")
    assert kept[0] == "the oldest line" and kept[-1] == "round 11" and "round 0" not in kept
    [notice] = host.notices
    assert "shop_web" in notice and "log_megabytes" in notice
    assert await host.texts(services=("shop_db",)) and not host.notices


async def test_a_full_disk_lowers_the_budget_to_its_floor(host, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    monkeypatch.setattr(segments, "LEAST_BUDGET", 2 * segments.LEAST_CHARGE)
    for name in "abcd":
        container = await host.run(name)
        container.say(name)
        container.remove()
    await until(lambda: not host.files("live/*") and len(host.files("*.json")) == 2)
    assert await host.texts() == ["c", "d"]


async def test_lines_expire_after_the_days(host):
    for name, days in (("old", 7.1), ("young", 6.9)):
        container = await host.run(name, name)
        container.say(name, at=time.time_ns() - int(days * DAY))
        container.remove()
    await host.restart()
    await until(lambda: not (host.root / "shop/shop_old").exists())
    assert await host.texts() == ["young"] and host.sources["Services"] == ["shop_young"]


async def test_an_idle_host_does_no_work_for_lines_or_health_checks(host, monkeypatch):
    container = await host.run("a")
    with container.file.open("ab", buffering=0) as file:
        await host.texts()
        calls = []
        monkeypatch.setattr(LogKeeper, "follow_rotations", lambda keeper: calls.append(keeper.watches.take_fired()))
        file.write(b"{}\n")
        container.file.with_name("config.v2.json").write_text("{}")
        await asyncio.sleep(0.2)
        assert not calls
    container.rotate()
    await until(lambda: calls)


async def test_a_purge_erases_one_stack_once_also_in_the_engines_files(host):
    running, ended, other = await host.run("a"), await host.run("b"), await host.run("c", stack="blog")
    for container in (running, ended, other):
        container.say("hunter2")
    ended.remove()
    await rotate(running)
    running.say("hunter2")
    size = running.file.stat().st_size
    await host.logs.add_requests("shop", "shop_web", [KeptRequest(time.time_ns(), "500 GET /hunter2")])
    assert await host.texts(purge="first") == [] and not host.notices
    holders = [path for path in host.folder.rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]
    assert holders and all(path.samefile(other.file) for path in holders) and running.file.stat().st_size == size
    running.say("later")
    await host.restart()
    host.logs.order(LogOrders(purges={"shop": "first"}))
    assert await host.texts(purge="first") == ["later"]
    host.logs.order(LogOrders(purges={"shop": "second"}))
    await until(lambda: b"later" not in running.file.read_bytes())


async def test_a_host_that_cannot_link_says_so_and_leaves_the_task_to_its_engine(host, monkeypatch):
    def refuse(*_, **__):
        raise OSError(errno.EXDEV, "Invalid cross-device link")

    monkeypatch.setattr(os, "link", refuse)
    (await host.run("a")).say("line")
    assert await host.texts() == [] and "Kept" not in host.sources and "cross-device" in host.notices[0]


async def test_a_stacks_name_is_no_path(host):
    (await host.run("a")).say("of shop")
    for name in ("", ".", "blog/../shop", "SHOP"):
        assert await host.texts(name) == []


async def test_a_host_that_leaves_deletes_its_logs(host):
    (await host.run("a")).say("line")
    await host.stop(leave=True)
    assert not host.root.parent.exists()
    host.start()


def fail_for_space(*_, **__):
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_purge_on_a_full_disk_erases_all_and_is_not_repeated(host, monkeypatch):
    with monkeypatch.context() as full_disk:
        full_disk.setattr(os, "link", fail_for_space)
        full_disk.setattr(LogKeeper, "_save_purges", fail_for_space)
        container = await host.run("a")
        container.say("hunter2")
        await host.texts(purge="token")
        assert b"hunter2" not in container.file.read_bytes()
    container.say("later")
    await host.texts(purge="token")
    await host.restart()
    await until(lambda: container.file.stat().st_nlink == 2)
    assert await host.texts(purge="token") == ["later"]


async def test_files_that_the_engine_has_compressed_before_the_upgrade_are_a_named_gap(host):
    container = Container(host.folder / "containers/a")
    container.file.with_suffix(".log.1.gz").touch()
    await host.logs.keep(Task(id="a", service_name="web"), container.file, {}, has_ended=True)
    assert await host.texts("") == [] and "missing" in host.notices[0]


async def test_the_budget_waits_for_the_compression_of_a_removed_container(host):
    await host.restart(budget=100_000)
    earlier = await host.run("a")
    earlier.say("five days ago")
    earlier.remove()
    container = await host.run("b")
    for number in range(3):
        container.say(*["x" * 1000] * 200)
        if number < 2:
            await rotate(container)
    container.remove()
    await until(lambda: len(host.files("*.gz")) == 3 or host.files("*.gap"))
    assert await host.texts(grep="five") == ["five days ago"] and not host.notices


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_file_counts_in_full_if_its_compression_fails_or_falls_behind(tmp_path, monkeypatch, has_failed):
    store, container = segments.SegmentStore(tmp_path, 100_000), Container(tmp_path / "web")
    container.say(*["x" * 1000] * 200)
    store.add(LiveLog(tmp_path / "web", 1, "a"), container.file)
    store.enforce_budget()
    [segment] = store.uncompressed
    if has_failed:
        store.uncompressed.popitem()
    else:
        monkeypatch.setattr(segments, "COMPRESSION_SECONDS", 0)
    store.enforce_budget()
    assert not segment.exists()
