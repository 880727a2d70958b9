"""The program of small_host.py: the agent's real backup jobs, in a process as large as a manager.

It plays the leader, because a whole cluster would be too slow on an emulated processor. A folder is the server.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import sys
import uuid
from pathlib import Path

from swarm_agent.backups.host import HostBackups
from swarm_agent.backups.restic_memory import AGENT_BYTES
from swarm_agent.model.backup.backup_messages import Access, BackupOrders, JobOrder, Mirroring, OffsiteOrder, Part
from swarm_agent.model.backup.backups import CLUSTER, BackupPlan, Job, JobAction
from swarm_agent.model.times import SECOND
from swarm_agent.system.engine import EngineHttp
from swarm_agent.worker.memory_kills import read_numbers

CGROUP = Path("/sys/fs/cgroup/system.slice/small-host.service")
FILES, FILE_BYTES = 4, 10 << 20  # of a volume: more than two of restic's packs


def measure_memory() -> int:
    """Return the unit's bytes that the kernel cannot reclaim."""
    return read_numbers(CGROUP / "memory.stat")["anon"]


class SmallHost:
    def __init__(self, home: Path, engine: EngineHttp) -> None:
        self.home, self.seen, self.results = home, {}, {}
        self.backups = HostBackups(engine, self, self.note_report, None, 0, None)

    async def root(self):
        return self.home

    async def data_of(self, volume_id, generation):
        return self.home / "data"

    def note_report(self, report):
        self.results |= {job.id: job.results[0] for job in report.jobs if job.results}

    def make_order(self, action, name, backup=None):
        job = Job(id=uuid.uuid4().hex, action=action, may_create=True, snapshot=backup and backup.snapshot)
        far = OffsiteOrder(access=Access(f"{self.home}/far/{job.id}", b"password"), writers=["cluster"])
        part = Part(
            volume_id=name, name=name, series=name, job=job, access=Access(CLUSTER, b"password"),
            plan=BackupPlan(repository=CLUSTER, keep={"last": 1}, max_pause=600 * SECOND),
            mirroring=Mirroring(identity=backup.identity if backup else ""),
            offsite=far if action is JobAction.OFFSITE else None,
        )  # fmt: skip
        return JobOrder(id=job.id, parts=[part])

    async def run_jobs(self, title, *orders):
        self.backups.order(BackupOrders(orders=list(orders)))
        peak = 0
        while not all(order.id in self.results for order in orders):
            peak = max(peak, measure_memory())
            await asyncio.sleep(0.2)
        results = [self.results[order.id] for order in orders]
        kills = read_numbers(CGROUP / "memory.events")["oom_kill"]
        self.seen[title] = {"errors": [it.error for it in results], "kills": kills, "peak MiB": peak >> 20}
        print(title, self.seen[title], flush=True)
        return results


async def exceed_limit(limit: int) -> None:
    """Fill the unit's memory for a moment, beside a restic. That one is stopped, or it could thrash for minutes."""
    while True:
        await asyncio.sleep(0.05)
        for pid in set(map(int, (CGROUP / "cgroup.procs").read_text().split())) - {os.getpid()}:
            if read_numbers(Path(f"/proc/{pid}/status")).get("RssAnon", 0) > 25 << 10:
                os.kill(pid, signal.SIGSTOP)
                _filling = b"x" * (limit - measure_memory() + (2 << 20))
                return


async def main(home: Path, limit: int) -> None:
    async with EngineHttp("/run/docker.sock") as engine:
        host = SmallHost(home, engine)
        _ballast = b"x" * (AGENT_BYTES - measure_memory())
        (first,) = await host.run_jobs("first", host.make_order(JobAction.BACKUP, "db"))
        copies = [host.make_order(JobAction.OFFSITE, "db", first) for _ in range(2)]
        backups = [host.make_order(JobAction.BACKUP, name) for name in ("wiki", "mail")]
        await host.run_jobs("crowd", *copies, *backups, host.make_order(JobAction.RESTORE, "db", first))
        await asyncio.gather(host.run_jobs("shortage", host.make_order(JobAction.BACKUP, "shop")), exceed_limit(limit))
        await host.run_jobs("afterwards", host.make_order(JobAction.BACKUP, "shop"))
        (home / "seen").write_text(json.dumps(host.seen))
        (home / "seen").rename(home / "seen.json")
        await asyncio.Event().wait()


if __name__ == "__main__":
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
    data = Path(sys.argv[1], "data")
    data.mkdir(parents=True, exist_ok=True)
    for number in range(FILES):
        (data / str(number)).write_bytes(os.urandom(FILE_BYTES))
    asyncio.run(main(data.parent, int((CGROUP / "memory.max").read_text())))
