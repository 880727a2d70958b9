"""Measures what each part of a manager costs when eight clients create and remove services. It needs no lab.

    python -m tests.bench.write_path

Each row is an agent on loopback, without an engine or a data plane. It lacks one more part than the row before it. The
agents take turns, so that a busy machine affects all alike. Their state is in TMPDIR.
"""

from __future__ import annotations

import asyncio
import logging
import multiprocessing
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from unittest.mock import AsyncMock, patch

from swarm_agent import daemon
from swarm_agent.identity.settings import Settings
from swarm_agent.system.journal import JournalHandler
from tests.support.waiting import until
from tests.unit.ports import free_port

from . import rate

CLIENTS, SERVICES, ROUNDS = 8, 400, 9

PARTS = {
    "the whole agent": [],
    "without the orchestrator and the allocator": [
        "manager.orchestrator.loop.Orchestrator._changed",
        "manager.reconcile.core_loop.CoreLoop._changed",
    ],
    "and without the audit log": ["audit.record"],
    "and without disk writes": ["raft.storage.Storage.write"],
}
"""The functions that each row replaces with one that does nothing."""

DATA_PLANE = "dataplane.data_plane.DataPlane.welcome"


def serve(folder: Path, removed: list[str]) -> None:
    """Run an agent without the functions in `removed`."""
    for name in (DATA_PLANE, *removed):
        patch(f"swarm_agent.{name}", lambda *_, **__: None).start()
    patch("swarm_agent.worker.engine_calls.Engine.network_subnets", AsyncMock(return_value=[])).start()
    logging.basicConfig(handlers=[JournalHandler((folder / "log").open("w"))])
    settings = Settings(
        socket=folder / "api", engine_socket=folder / "none", state_dir=folder / "state", run_dir=folder, dns_port=0
    )
    asyncio.run(daemon.run(settings))


def cpu_time(pid: int) -> float:
    """The CPU time of all threads of a process, in microseconds."""
    return sum(int(file.read_text().split()[0]) for file in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1000


async def measure(agents: dict[str, tuple[int, Path]]) -> None:
    for _, socket in agents.values():
        await until(socket.exists, every=0.1)
        await rate.post(socket, "/swarm/init", {"ListenAddr": f"127.0.0.1:{free_port()}"})
    rounds = defaultdict(list)
    for _ in range(ROUNDS):
        for title, (pid, socket) in agents.items():
            start = cpu_time(pid)
            creates, names = await rate.creates_per_second(socket, "rate", CLIENTS, SERVICES)
            middle = cpu_time(pid)
            removals = await rate.remove_all(socket, names, CLIENTS)
            rounds[title].append((creates, (middle - start) / SERVICES, removals, (cpu_time(pid) - middle) / SERVICES))
    print("| | Creates/s | CPU µs each | Removals/s | CPU µs each |\n| --- | ---: | ---: | ---: | ---: |")
    for title, figures in rounds.items():
        print("|", title, *(f"| {median(column):,.0f}" for column in zip(*figures, strict=True)), "|")


def main() -> None:
    agents: dict[str, tuple[int, Path]] = {}
    removed: list[str] = []
    with ExitStack() as stack:
        for title, functions in PARTS.items():
            removed = [*removed, *functions]
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            process = multiprocessing.Process(target=serve, args=(folder, removed))
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            assert process.pid is not None
            agents[title] = process.pid, folder / "api"
        asyncio.run(measure(agents))


if __name__ == "__main__":
    main()
