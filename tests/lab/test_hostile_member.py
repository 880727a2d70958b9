"""A member sends thousands of malformed and forged messages of every kind, and the other nodes keep working.

MESSAGES=200000 SEED=7 .venv/bin/pytest -s tests/lab/test_hostile_member.py
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time

import pytest

from tests.support.clusterkit import BRIEFLY, cluster, http, nodes, running
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

MESSAGES, SEED = int(os.environ.get("MESSAGES", "20000")), int(os.environ.get("SEED", "1"))
LISTS = ("node ls", "service ls", "network ls", "secret ls", "config ls", "service ps honest")
MOST_MEMORY = 64 * 2**20  # bytes that an agent's memory may grow by
MOST_LOG = 2_000  # lines that a host's agent may write

pytestmark = pytest.mark.timeout(900)


def memory(host: Host) -> int:
    return (
        int(host.exec("systemctl show -P MainPID swarm-agent | xargs -I{} grep VmRSS /proc/{}/status").out.split()[1])
        * 1024
    )


def log_lines(host: Host) -> int:
    return int(host.exec("journalctl -u swarm-agent -o cat | wc -l").out)


def all_ready(manager: Host, lab: Lab) -> bool:
    """Whether all honest nodes are ready. The hostile node is ignored, because it changes its name."""
    return {node["Hostname"] for node in nodes(manager) if node["Status"] == "Ready"} >= set(lab.hosts)


def test_a_hostile_member_does_not_disrupt_the_cluster(lab: Lab) -> None:
    first = cluster(lab)
    first.docker("node promote host2 host3")
    first.docker(f"service create {BRIEFLY} --name honest --replicas 3 --publish 8080:80 whoami", timeout=120)
    honest = {task["id"] for task in running(first, "honest")}
    before = {host.name: (memory(host), log_lines(host)) for host in lab}
    token = first.docker("swarm join-token -q worker").out
    manager = ["--manager", f"{first.address}:2377", "--token", token, "--address", lab.machine_address]
    volume = ["--messages", str(MESSAGES), "--seed", str(SEED)]
    starts = []
    with subprocess.Popen(
        [sys.executable, "-m", "tests.support.hostile", *manager, *volume], stdout=subprocess.PIPE, text=True
    ) as attack:
        while attack.poll() is None:
            begun = time.monotonic()
            place = "--constraint node.hostname!=hostile"
            first.docker(f"service create --name new{len(starts)} --detach {place} whoami")
            eventually(lambda: running(first, f"new{len(starts)}"), timeout=30)
            starts.append(time.monotonic() - begun)
            for command in LISTS:
                first.docker(command)
        assert attack.stdout and attack.returncode == 0
        sent = json.loads(attack.stdout.read())
    print(f"sent {sent}; new services ran after {', '.join(f'{seconds:.1f}' for seconds in sorted(starts))} s")
    assert "image tickets refused" in sent and "images stolen" not in sent
    assert starts and sum(sent[kind] for kind in ("gossip packets", "session messages", "requests")) >= MESSAGES * 0.9

    assert {task["id"] for task in running(first, "honest")} == honest
    eventually(lambda: all_ready(first, lab))
    for host in lab:
        eventually(lambda host=host: http(host, 8080))
        grown, written = memory(host) - before[host.name][0], log_lines(host) - before[host.name][1]
        print(f"{host.name}: {grown / 2**20:.0f} MiB more memory, {written} lines of log")
        assert grown < MOST_MEMORY and written < MOST_LOG

    first.exec("systemctl stop swarm-agent")
    second = lab.host("host2")
    eventually(lambda: second.docker("node ls", check=False).code == 0, timeout=60)
    second.docker("service scale honest=4", timeout=120)
    first.exec("systemctl start swarm-agent")
    eventually(lambda: all_ready(second, lab))
