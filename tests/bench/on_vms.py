"""Compares web requests with Docker Swarm, on virtual machines with IPVS and WireGuard.

    python -m tests.bench.on_vms [--rounds 3]

Swarm's VIPs and published ports need IPVS, which the kernel of container hosts may lack. Each system has three virtual
machines, which pause while the other system is measured. So both figures of a ratio are only seconds apart. A round has
two turns, one in each order.

An emulated processor is so slow that an idle agent takes a large share of it. The tables with frozen agents show the
data path alone.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.support.apiclient import Api
from tests.support.labkit import ROOT

from . import report, systems, traffic
from .virtual_lab import VirtualLab, run_playbook, set_machines

FOLDERS = {systems.OURS: ROOT / ".cache" / "bench-vms", systems.SWARM: ROOT / ".cache" / "bench-vms-swarm"}


@dataclass
class Cluster:
    """One system with its running web servers."""

    lab: VirtualLab
    stage: systems.Stage
    probes: traffic.Probes


def install_system(system: systems.System, folder: Path) -> None:
    set_machines(folder, "present")
    if system is systems.OURS:
        run_playbook("-i", f"{folder}.yml", "site.yml", "--skip-tags", "cluster")
    else:
        systems.in_all(VirtualLab(folder), "modprobe ip_vs && systemctl start docker")
    VirtualLab(folder).pause()


@contextlib.asynccontextmanager
async def start_cluster(system: systems.System, folder: Path) -> AsyncIterator[Cluster]:
    """Form a cluster, start the web servers, and pause the machines."""
    lab = VirtualLab(folder)
    stage = systems.Stage(lab, system)
    async with contextlib.AsyncExitStack() as stack:
        with lab.resume():
            for host in lab:
                stack.enter_context(host.forward_sockets())
                stage.apis[host.name] = Api(partial(host.socket, system.socket), timeout=120)
                stack.push_async_callback(stage.apis[host.name].close)
            await stage.form()
            await traffic.create_network(stage)
            probes = await stack.enter_async_context(contextlib.asynccontextmanager(traffic.web_probes)(stage))
            for probe in probes.values():  # the emulator translates code at its first use
                with contextlib.suppress(RuntimeError):
                    probe()
        try:
            yield Cluster(lab, stage, probes)
        finally:
            with lab.resume():
                await stack.aclose()


def read_unit_time(cluster: Cluster) -> tuple[float, float]:
    """Return the CPU seconds of the system's systemd unit and the uptime, each summed over the hosts."""
    statistics = f"/sys/fs/cgroup/system.slice/{cluster.stage.system.unit}.service/cpu.stat"
    with cluster.lab.resume():
        outputs = [host.exec(f"cat /proc/uptime {statistics}").out.split() for host in cluster.lab]
    microseconds = sum(int(words[words.index("usage_usec") + 1]) for words in outputs)
    return microseconds / 1e6, sum(float(words[0]) for words in outputs)


def compare_clusters(clusters: Sequence[Cluster], turns: int) -> report.Figures:
    """Run each probe on one cluster directly after the other, in alternating order."""
    figures = report.Figures()
    at_start = [read_unit_time(cluster) for cluster in clusters]
    for turn in range(turns):
        for name in clusters[0].probes:
            for cluster in reversed(clusters) if turn % 2 else clusters:
                with cluster.lab.resume():
                    for case, value in cluster.probes[name]().items():
                        figures.recorder(cluster.stage.system.name)(case, value)
    for cluster, (used_before, uptime_before) in zip(clusters, at_start, strict=True):
        used, uptime = read_unit_time(cluster)
        share = (used - used_before) / (uptime - uptime_before)
        figures.add("processor share of the agent, or of dockerd", cluster.stage.system.name, 100 * share)
    return figures


async def set_encryption(cluster: Cluster, setting: str) -> None:
    api = cluster.stage.first

    async def is_settled() -> bool:
        state = await api.get("/swarm-agent/v1/encryption")
        return state["Settled"] and state["Setting"] == setting

    with cluster.lab.resume():
        current = await api.get("/swarm")
        spec = current["Spec"] | {"Labels": {"swarm.encryption": setting}}
        await api.post(f"/swarm/update?version={current['Version']['Index']}", spec)
        await systems.until(is_settled, timeout=300, every=2)


@contextlib.contextmanager
def freeze_agents(cluster: Cluster) -> Iterator[None]:
    freezer = "/sys/fs/cgroup/system.slice/swarm-agent.service/cgroup.freeze"
    with cluster.lab.resume():
        systems.in_all(cluster.lab, f"echo 1 > {freezer}")
    yield
    with cluster.lab.resume():
        systems.in_all(cluster.lab, f"echo 0 > {freezer}")


async def measure_variants(turns: int) -> dict[str, report.Figures]:
    """Return the figures of each variant of our cluster. Swarm's cluster is the same in all, without encryption."""
    async with contextlib.AsyncExitStack() as stack:
        clusters = [await stack.enter_async_context(start_cluster(*place)) for place in FOLDERS.items()]
        ours = clusters[0]
        variants = {"The agents run": compare_clusters(clusters, turns)}
        with freeze_agents(ours):
            variants["The agents are frozen"] = compare_clusters(clusters, turns)
        await set_encryption(ours, "on")
        with freeze_agents(ours):
            variants["The agents are frozen, and the kernel's WireGuard encrypts"] = compare_clusters(clusters, turns)
    return variants


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        for system, folder in FOLDERS.items():
            stack.callback(set_machines, folder, "absent")
            install_system(system, folder)
        for title, figures in asyncio.run(measure_variants(2 * options.rounds)).items():
            print(f"\n{title}\n\n{report.table(figures)}")


if __name__ == "__main__":
    main()
