"""A task has ended only when its processes have, whatever the engine lists. One real engine and worker.

With live-restore, an engine that starts with another image store or data root leaves its containers running.
"""

import asyncio
import errno
import os
import signal
import subprocess

import pytest
from msgspec.structs import replace

from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.pause import writers_of
from swarm_agent.model.objects import VolumeClaim
from swarm_agent.model.specs import Mount
from swarm_agent.model.states import TaskState
from swarm_agent.volumes import stamps
from swarm_agent.worker.task_state import FORGOTTEN
from tests.support.engine_choice import choose_engine
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.volume_hosts import VolumeHost, install_rsync
from tests.support.waiting import until
from tests.support.workerkit import Bench, make_task

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing() or "-"), pytest.mark.timeout(180)]
both_stores = pytest.mark.skipif(not choose_engine().has_both_stores, reason="this engine has one image store")

# It ends properly only on the image's stop signal, and needs a second for that.
WRITER = """
trap 'sleep 1; echo stopped >> /data/log; exit' INT; trap '' TERM
echo started >> /data/log; while :; do sleep 0.1; done
"""
OTHER_STORE = {"classic": "containerd", "containerd": "classic"}


class Server:
    def __init__(self, engine, folder):
        self.engine, self.folder = engine, folder
        self.host = VolumeHost("host1", engine, "127.0.0.1")
        self.pids = []

    async def start(self):
        await asyncio.to_thread(self.start_engine)
        await self.host.start()
        self.own = await self.host.create("data")
        self.bench = Bench(self.engine, self.folder, volumes=self.host.local_volumes)
        await self.bench.start()

    def start_engine(self):
        self.engine.start("--live-restore", "--bridge=none", "--iptables=false")
        self.engine.load_image(IMAGE, "STOPSIGNAL SIGINT")

    async def switch_store(self):
        await asyncio.to_thread(self.engine.stop)
        self.engine.store = OTHER_STORE[self.engine.store]
        self.start_engine()  # it blocks, so that the worker finds the image

    def copy_root(self, attributes):
        """Move the data root as most guides say: stop the engine, copy, and start it."""
        install_rsync()
        self.engine.stop()
        copy = self.engine.folder / "copy"
        subprocess.run(["rsync", attributes, "--one-file-system", f"{self.engine.data_root}/", copy], check=True)
        self.engine.data_root = self.host.root = copy
        self.start_engine()

    def make_writer(self, script=WRITER, **more):
        claim = VolumeClaim(name="data", id=self.own.id, generation=1)
        mount = Mount(type="volume", source="data", target="/data")
        more.setdefault("stop_grace_period", 20 * 10**9)
        return make_task("db", args=["sh", "-c", script], mounts=[mount], claims=[claim], **more)

    async def run(self, task):
        self.bench.change(task)
        self.pids.append((await self.bench.seen.state(task, TaskState.RUNNING)).container_status.pid)
        await until(lambda: self.read_log()[-1:] == ["started"])
        return task

    async def waits(self, task, words):
        self.bench.change(task)
        seen = self.bench.seen
        await seen.until(lambda: words in getattr(seen.statuses.get(task.id), "err", ""), words)

    def read_log(self):
        log = self.host.data("data") / "log"
        return log.read_text().split() if log.exists() else []

    async def close(self):
        await self.bench.stop()
        await self.host.stop()
        for pid in filter(is_writer, self.pids):
            os.kill(pid, signal.SIGKILL)


def is_writer(pid):
    try:
        with open(f"/proc/{pid}/cmdline") as file:
            return "/data/log" in file.read()
    except OSError:
        return False


@pytest.fixture
async def server(tmp_path, request):
    engine = PrivateEngine(getattr(request, "param", ""))
    server = Server(engine, tmp_path)
    try:
        await server.start()
        yield server
        await server.close()
    finally:
        engine.close()


@both_stores
@pytest.mark.parametrize("server", OTHER_STORE, indirect=True)
async def test_a_forgotten_task_fails_after_a_proper_stop_also_on_the_way_back(server):
    for _ in range(2):
        task = await server.run(server.make_writer())
        await server.switch_store()
        status = await server.bench.seen.state(task, TaskState.FAILED)
        assert not is_writer(server.pids[-1])
        assert status.err == FORGOTTEN and task.id not in server.bench.seen.rows
    assert server.read_log() == ["started", "stopped"] * 2


@both_stores
async def test_an_agent_that_missed_the_switch_stops_a_removed_task_before_its_successor_starts(server):
    task = await server.run(server.make_writer())
    await server.bench.stop()
    await server.switch_store()
    await server.bench.restart()
    server.bench.change(gone=(task.id,))
    await server.run(server.make_writer())
    assert server.read_log() == ["started", "stopped", "started"]


@both_stores
async def test_a_forgotten_task_that_ignores_its_signal_is_killed_after_its_grace_period(server):
    task = await server.run(server.make_writer(stop_signal="SIGTERM", stop_grace_period=10**9))
    await server.switch_store()
    await server.bench.seen.state(task, TaskState.FAILED)
    assert not is_writer(server.pids[-1]) and server.read_log() == ["started"]


@both_stores
async def test_somebody_elses_forgotten_writer_stays_and_blocks_the_volume(server):
    for name, mount in (("reader", "data:/data:ro"), ("writer", "data:/data")):
        server.engine.docker("run", "-d", "--name", name, "-v", mount, IMAGE, "sh", "-c", WRITER)
        server.pids.append(int(server.engine.docker("inspect", "-f", "{{.State.Pid}}", name)))
    await server.switch_store()
    task, writer = server.make_writer(), server.pids[-1]
    await server.waits(task, f"process {writer}")
    with pytest.raises(BackupError, match=f"process {writer}"):
        await writers_of(server.bench.client, ["data"])
    os.kill(writer, signal.SIGINT)
    await server.run(task)
    assert server.read_log() == ["started", "stopped", "started"]


@pytest.mark.parametrize("attributes", ["-aHAX", "-a"])
async def test_no_task_starts_on_a_data_root_that_was_copied_under_a_running_task(server, attributes):
    task, former = await server.run(server.make_writer()), server.engine.data_root
    await asyncio.to_thread(server.copy_root, attributes)
    found = await server.host.found("data", lambda it: "former data root" in it.doubt)
    server.host.order(own=[replace(server.own, stamp=found.stamp)])  # the leader remembers the highest count
    server.bench.change(gone=(task.id,))
    await server.waits(successor := server.make_writer(), "rsync -aHAX --delete")
    await until(lambda: not is_writer(server.pids[0]))
    command = ["rsync", "-aHAX", "--delete", f"{former}/volumes/data/", f"{server.host.root}/volumes/data/"]
    await asyncio.to_thread(subprocess.run, command, check=True)
    await server.run(successor)
    assert server.read_log() == ["started", "stopped", "started"]


async def test_a_copy_stays_outdated_if_its_task_ends_before_the_agent_may_write_there(server, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EROFS, "Read-only file system")

    task = await server.run(server.make_writer())
    monkeypatch.setattr(stamps, "mark_outdated", refuse)
    await asyncio.to_thread(server.copy_root, "-aHAX")
    await server.host.found("data", lambda it: "site.yml" in it.error)
    server.bench.change(gone=(task.id,))
    await server.waits(server.make_writer(), "site.yml")
    await until(lambda: not is_writer(server.pids[0]))
    await server.bench.stop()
    await server.host.restart()
    monkeypatch.undo()
    server.host.order(own=[server.own])
    await server.host.found("data", lambda it: "former data root" in it.doubt)
