"""Creates and removes services continuously, to show resource leaks in the agents.

    python -m tests.bench.churn [--minutes 60]

Each round creates an overlay network and a service with 8 tasks and a published port, scales and updates the service,
and removes both. The run ends with an error at the first command that fails.
"""

from __future__ import annotations

import argparse
import asyncio

from tests.support.clusterkit import with_agents
from tests.support.labkit import Host, Lab

from . import systems
from .cases import usage
from .services import NEXT_IMAGE, change, now, remove, runs, spec, tasks
from .systems import Stage, until

SAMPLES = 6
GAUGES = {
    "state and raft log, KiB": "du -sk /var/lib/swarm-agent | cut -f1",
    "descriptors": "ls /proc/$(systemctl show --property MainPID --value swarm-agent)/fd | wc -l",
    "rules": "iptables-save | grep -c '^-A'",
    "links": "ip -o link | wc -l",
}


async def one_round(stage: Stage, name: str) -> None:
    await stage.first.post("/networks/create", {"Name": name, "Driver": "overlay"})
    options = {"EndpointSpec": {"Ports": [{"TargetPort": 6379}]}, "UpdateConfig": {"Parallelism": 0}}
    await stage.first.post("/services/create", spec(name, 8, network=name, **options))
    await runs(stage, name, 8, every=0.2)
    await change(stage, name, lambda wanted: wanted["Mode"]["Replicated"].update(Replicas=4))
    await runs(stage, name, 4, every=0.2)
    await change(stage, name, lambda wanted: wanted["TaskTemplate"]["ContainerSpec"].update(Image=NEXT_IMAGE))

    async def updated() -> bool:
        return [task["Spec"]["ContainerSpec"]["Image"] for task in await tasks(stage, name)] == [NEXT_IMAGE] * 4

    await until(updated, every=0.2)
    await remove(stage, name)
    await stage.first.delete(f"/networks/{name}")


async def at_rest(stage: Stage) -> None:
    """Wait until the last round's network is gone, so that all samples see the same state."""

    async def gone() -> bool:
        networks = [network for engine in stage.engines.values() for network in await engine.get("/networks")]
        return not any(network["Name"].startswith("churn") for network in networks)

    await until(gone, every=0.5)


def counters(stage: Stage, host: Host) -> tuple[float, float, int]:
    """The agent's CPU seconds, its MiB, and the bytes of its log so far."""
    return *usage(stage, host.name), int(host.exec("journalctl -u swarm-agent -o cat | wc -c").out)


async def soak(stage: Stage, minutes: float) -> None:
    columns = ["minute", "rounds", "host", "MiB", "CPU s a round", "log KiB a round", *GAUGES]
    print("|", " | ".join(columns), "|\n" + "| ---: " * len(columns) + "|")
    async with stage:
        await stage.form()
        last = {host: counters(stage, host) for host in stage.hosts}
        began, total = now(), 0
        for sample in range(1, SAMPLES + 1):
            rounds = 0
            while not rounds or now() - began < 60 * minutes * sample / SAMPLES:
                rounds, total = rounds + 1, total + 1
                await one_round(stage, f"churn{total}")
            await at_rest(stage)
            for host, (cpu_before, _, log_before) in last.items():
                cpu, memory, log = last[host] = counters(stage, host)
                cells = [f"{(now() - began) / 60:.0f}", str(total), host.name, f"{memory:.1f}"]
                cells += [f"{(cpu - cpu_before) / rounds:.2f}", f"{(log - log_before) / rounds / 1024:.1f}"]
                print("|", " | ".join(cells + host.exec("; ".join(GAUGES.values())).lines), "|", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60)
    options = parser.parse_args()
    lab = with_agents(Lab.up(3))
    systems.depart(lab)
    try:
        asyncio.run(soak(Stage(lab, systems.OURS), options.minutes))
    finally:
        systems.restore(lab)


if __name__ == "__main__":
    main()
