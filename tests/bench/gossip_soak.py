"""Looks for false alarms under CPU load, then measures recovery from a power-off.

    python -m tests.bench.gossip_soak [--minutes 30] [--hogs 2] [--kills 5]

The lab has three hosts with default settings, one manager and twelve tasks. Each host runs `--hogs` busy loops for the
whole time, and a second service is deployed again and again. The script lists the nodes and problems every second. It
fails if a node is declared down, a check raises a problem, or one of the twelve tasks is replaced. At the end, it
prints each agent's gossip metrics.

Then, without the busy loops, it powers off one worker after another. It measures the time until all tasks are RUNNING
on other hosts. With LAB_DEPLOYED=1, the hosts keep the agent that they already have.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from collections import Counter
from typing import Any

from tests.support.alarms import of_checks, problems
from tests.support.clusterkit import cluster, nodes, outside, running, with_agents
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

TASKS = 12
COUNTERS = ("suspicions", "deaths", "deaths_averted", "refutations", "pauses")


def metrics(host: Host) -> dict[str, float]:
    """The agent's metrics by name, including those with labels."""
    text = host.exec("curl -s --unix-socket /run/swarm-agent/docker.sock http://agent/swarm-agent/metrics").out
    lines = (line.rpartition(" ") for line in text.splitlines() if line and not line.startswith("#"))
    return {name: float(value) for name, _, value in lines}


def hog(lab: Lab, count: int, seconds: float) -> None:
    """Start `count` busy loops on every host. They exit after `seconds`."""
    for host in lab:
        for _ in range(count):
            host.exec(f"timeout {seconds:.0f} sh -c 'while :; do :; done' > /dev/null 2>&1 &")


def deploy_again(manager: Host) -> bool:
    """Start an update of the service `deployed`, unless one is in progress."""
    service = manager.docker("service inspect deployed").json[0]
    if is_due := service.get("UpdateStatus", {}).get("State") != "updating":
        manager.docker("service update --detach --force deployed")
    return is_due


def soak(lab: Lab, manager: Host, minutes: float, hogs: int) -> list[str]:
    """Watch the cluster for `minutes` under CPU load, and print the results. Returns the false alarms."""
    manager.docker("service create --name deployed --replicas 3 --publish 8080:80 whoami", timeout=120)
    tasks, alarms, deployments = {task["id"] for task in running(manager, "soak")}, set[str](), 0
    before = {host.name: metrics(host) for host in lab}
    hog(lab, hogs, minutes * 60)
    end = time.monotonic() + minutes * 60
    looks, odd, down, last = 0, Counter[str](), 0, {}  # type: ignore[var-annotated]
    while time.monotonic() < end:
        for node in nodes(manager):
            name, state = node["Hostname"], node["Status"]
            if state != "Ready":
                odd[f"{name} {state}"] += 1
                if last.get(name) != state and state == "Down":
                    down += 1
                    print(f"{time.strftime('%H:%M:%S')} {name} is {state}", flush=True)
            last[name] = state
        alarms.update(problem["text"] for problem in of_checks(problems(manager)))
        deployments += deploy_again(manager)
        looks += 1
        time.sleep(1.0)
    print(f"{minutes:g} minutes, {hogs} hogs per host, {looks} looks, load {os.getloadavg()[0]:.1f}: "
          f"{down} false down" + (f"; looks that were not Ready: {dict(odd)}" if odd else ""))  # fmt: skip
    moved = tasks - {task["id"] for task in running(manager, "soak")}
    print(f"{deployments} deployments: {len(alarms)} problems of checks, {len(moved)} tasks replaced")
    manager.docker("service rm deployed")
    print("\n| host | " + " | ".join(COUNTERS) + " | worst loop lag, s | RSS, MiB |\n| --- |" + " --- |" * 7)
    for host in lab:
        now = metrics(host)
        grown = [
            now.get(f"swarm_gossip_{name}_total", 0) - before[host.name].get(f"swarm_gossip_{name}_total", 0)
            for name in COUNTERS
        ]
        rss = now["process_resident_memory_bytes"] / 2**20
        cells = [f"{value:.0f}" for value in grown] + [f"{now['swarm_loop_lag_seconds_worst']:.2f}", f"{rss:.0f}"]
        print(f"| {host.name} | " + " | ".join(cells) + " |")
    down_alarms = [f"a host was declared down {down} times"] if down else []
    return [*down_alarms, *sorted(alarms), *(f"task {task} was replaced" for task in sorted(moved))]


def replacements(lab: Lab, manager: Host, kills: int) -> list[float]:
    """Seconds from power-off of a worker to all tasks RUNNING elsewhere."""
    times = []
    workers = [host for host in lab if host is not manager]
    for number in range(kills):
        victim = workers[number % len(workers)]
        eventually(lambda: len(running(manager, "soak")) == TASKS, timeout=120)
        manager.docker("service update --detach --force soak")  # spread again over all hosts
        eventually(lambda v=victim: any(task["node"] == v.name for task in running(manager, "soak")), timeout=120)
        eventually(lambda: len(running(manager, "soak")) == TASKS, timeout=120)
        time.sleep(2.0)
        start = time.monotonic()
        victim.kill()
        eventually(lambda v=victim: len(elsewhere(manager, v)) == TASKS, timeout=120, every=0.05)
        times.append(time.monotonic() - start)
        victim.start()
        eventually(lambda: {node["Status"] for node in nodes(manager)} == {"Ready"}, timeout=120)
    return times


def elsewhere(manager: Host, victim: Host) -> list[dict[str, Any]]:
    return [task for task in running(manager, "soak") if task["node"] != victim.name]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=30.0)
    parser.add_argument("--hogs", type=int, default=2, help="per host")
    parser.add_argument("--kills", type=int, default=5)
    options = parser.parse_args()
    lab = with_agents(Lab.up(3))
    manager = cluster(lab)
    try:
        manager.docker(f"service create --name soak --replicas {TASKS} --restart-delay 0s whoami", timeout=120)
        eventually(lambda: len(running(manager, "soak")) == TASKS, timeout=120)
        alarms = soak(lab, manager, options.minutes, options.hogs) if options.minutes else []
        if options.kills:
            times = replacements(lab, manager, options.kills)
            print(f"\npower-off to all {TASKS} tasks RUNNING elsewhere: median {statistics.median(times):.2f} s, "
                  f"all {', '.join(f'{one:.2f}' for one in times)}; load {os.getloadavg()[0]:.1f}")  # fmt: skip
    finally:
        lab.restore()
        outside(lab)
    if alarms:
        sys.exit("false alarms:\n" + "\n".join(alarms))


if __name__ == "__main__":
    main()
