"""Counts the agent's iptables rules that the packets of an open connection pass, with the kernel's rule counters."""

from __future__ import annotations

import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_agent.model.network.rows import PortRow
from tests.bench.firewall import Connection, enter
from tests.support.network_bed import Bed, Host
from tests.support.waiting import PATIENCE

ROUND_TRIPS = 1000
PORT, PUBLISHED, VIP = 9000, 9100, "10.0.1.200"
COUNTER = "-m comment --comment counter"


def count_rules(bed: Bed) -> dict[str, int]:
    """Return the rules for one round trip on each path, summed over both hosts. The bed's agents stay stopped."""
    first, second = bed.hosts
    bed.update()
    client, server = bed.container(first, "c1", 21, ["net1"]), bed.container(second, "c2", 22, ["net1"])
    bed.rows.append(("h1", bed.row("c1", 21, ["net1"], ())))
    bed.rows.append(("h2", bed.row("c2", 22, ["net1"], [PortRow("tcp", PORT, PUBLISHED, "ingress")], {"net1": VIP})))
    bed.update()
    for host in bed.hosts:
        host.process.send_signal(signal.SIGSTOP)  # the agent would remove the counters
        host.run("sysctl -qew net.bridge.bridge-nf-call-iptables=0")
        _add_counters(host)
    paths = {
        "host to host": (first.namespace, second.namespace, (second.address, PORT)),
        "task to task": (client.namespace, server.namespace, (server.address, PORT)),
        "VIP": (client.namespace, server.namespace, (VIP, PORT)),
        "published port": (bed.client, server.namespace, (first.address, PUBLISHED)),
    }
    with ThreadPoolExecutor(1) as thread:  # only this thread changes its namespace
        return {name: _count_path(bed, thread.submit(_connect, *path).result()) for name, path in paths.items()}


def _add_counters(host: Host) -> None:
    """Put a rule that matches all packets before each of the agent's rules."""
    lines = []
    for line in host.run("iptables-save").splitlines():
        if line.startswith("-A ") and "SWARM-" in line:
            lines.append(f"-A {line.split()[1]} {COUNTER}")
        lines.append(line)
    command = ["ip", "netns", "exec", host.namespace, "iptables-restore"]
    subprocess.run(command, input="\n".join([*lines, ""]), text=True, check=True)


def _read_counters(bed: Bed) -> int:
    saved = "".join(host.run("iptables-save -c") for host in bed.hosts)
    return sum(int(line[1:].partition(":")[0]) for line in saved.splitlines() if COUNTER in line)


def _connect(client: str, server: str, target: tuple[str, int]) -> Connection:
    enter(Path("/run/netns", server))
    with socket.create_server(("", PORT)) as listener:
        enter(Path("/run/netns", client))
        return socket.create_connection(target, timeout=10 * PATIENCE), listener.accept()[0]


def _count_path(bed: Bed, ends: Connection) -> int:
    before = _read_counters(bed)
    with ends[0], ends[1]:
        for sender, receiver in (ends, ends[::-1]) * ROUND_TRIPS:
            sender.send(b"x")
            receiver.recv(1)
        return (_read_counters(bed) - before) // ROUND_TRIPS  # rounds off the few separate ACKs
