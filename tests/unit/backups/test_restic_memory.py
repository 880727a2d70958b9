"""restic's share of a host's memory, and the end of a job that keeps killing its agent."""

import asyncio
import contextlib
import shutil
from types import SimpleNamespace

import pytest

from swarm_agent.backups import host, restic_memory
from swarm_agent.backups.restic_memory import ResticPriority
from swarm_agent.backups.scratch import reads, run
from swarm_agent.model.backup.backup_messages import BackupOrders
from swarm_agent.system.background import end
from tests.support.waiting import until
from tests.unit.backups.bench import V1


@pytest.mark.parametrize(("mebibytes", "slots"), [(470, 3), (960, 3), (1960, 5), (3900, 11)])
def test_the_slots_follow_from_the_hosts_memory(mebibytes, slots):
    assert restic_memory.count_slots(mebibytes << 20) == slots


async def test_on_a_small_host_uploads_leave_room_for_a_backup_and_backups_for_a_restore(monkeypatch):
    monkeypatch.setattr(restic_memory, "read_host_memory", lambda: 960 << 20)
    running, waiting, tasks = [], {}, {}

    async def work(name, priority):
        restic_memory.set_priority(priority, lambda is_waiting: waiting.update({name: is_waiting}))
        async with restic_memory.take_slot():
            running.append(name)
            await asyncio.Event().wait()

    for priority in reversed(ResticPriority):
        for name in (f"{priority.name} 1", f"{priority.name} 2"):
            tasks[name] = asyncio.create_task(work(name, priority))
    await until(lambda: len(running) + len(waiting) == len(tasks))
    assert running == ["UPLOAD 1", "BACKUP 1", "URGENT 1"]
    await end(tasks["UPLOAD 1"])
    await until(lambda: running[3:] == ["URGENT 2"])
    await end(tasks["URGENT 1"])
    await until(lambda: running[4:] == ["BACKUP 2"])
    assert waiting == {"UPLOAD 2": True, "BACKUP 2": False, "URGENT 2": False}
    await end(*tasks.values())


async def test_proofs_and_reads_leave_a_slot_for_restores_and_a_read_says_that_it_waits(monkeypatch, tmp_path):
    monkeypatch.setattr(restic_memory, "read_host_memory", lambda: 960 << 20)
    begun, running, told = [], [], asyncio.Queue()

    async def use_restic(work):
        begun.append(work)
        async with restic_memory.take_slot():
            running.append(work)
            await asyncio.Event().wait()

    monkeypatch.setattr(run.headroom, "watch", lambda folder: asyncio.Event().wait())
    monkeypatch.setattr(run.ProofWork, "_prove", use_restic)
    monkeypatch.setattr(reads.ReadWork, "run", use_restic)
    tasks = [asyncio.create_task(run.ProofWork(None, None, None, tmp_path, None).run()) for _ in range(3)]
    await until(lambda: len(begun) == 3)
    reader = reads.HostReads(None, lambda: asyncio.sleep(0, tmp_path), tmp_path / "marker")
    tasks.append(asyncio.create_task(reader.read(SimpleNamespace(id="read"), lambda kind, text: told.put(text))))
    await until(lambda: len(begun) == 4)
    await asyncio.sleep(0)
    found = len(running), told.qsize()
    await end(*tasks)
    assert found == (2, 1) and b"waiting for memory" in told.get_nowait()


async def test_a_job_fails_after_three_deaths_of_its_agent_but_not_after_restarts(bench, engine, tmp_path):
    await bench.service("db")
    await bench.call("POST", f"{V1}/volumes/db/backups")

    @contextlib.asynccontextmanager
    async def run_agent(home):
        """Yield the job's results, or an empty list once it runs."""
        jobs, began = [], asyncio.Event()

        async def hang(*_):
            began.set()
            await asyncio.Event().wait()

        volumes = SimpleNamespace(root=lambda: asyncio.sleep(0, home), data_of=hang)
        backups = host.HostBackups(engine.client, volumes, lambda report: jobs.extend(report.jobs), None, 0, None)
        backups.order(BackupOrders(orders=bench.orders()))
        await until(lambda: began.is_set() or any(job.results for job in jobs))
        yield [result for job in jobs for result in job.results]
        await backups.stop()

    for _ in range(4):
        async with run_agent(tmp_path / "0") as results:
            assert not results
    for death in range(3):
        async with run_agent(tmp_path / str(death)) as results:
            assert not results
            shutil.copytree(tmp_path / str(death), tmp_path / str(death + 1))  # what a killed agent leaves
    async with run_agent(tmp_path / "3") as results:
        assert "3 times" in results[0].error and "journalctl -u swarm-agent" in results[0].error
