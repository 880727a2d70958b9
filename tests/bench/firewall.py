"""What the host's firewall costs a packet: `python -m tests.bench.firewall`, as root.

Two hosts in network namespaces have the agent's rules. Two more have only the nat rules of an engine. One thread sends
a byte over a TCP connection and back, so no wake-up hides the cost of the kernel's path. Each figure is the CPU time of
a round trip, beside that of the engine's hosts at the same moment.
"""

from __future__ import annotations

import ctypes
import signal
import socket
import statistics
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.support.network_bed import Bed, run

SAMPLES, ROUND_TRIPS, CONNECTIONS = 150, 200, 20
ENGINE_RULES = (
    "PREROUTING -m addrtype --dst-type LOCAL -j RETURN",
    "OUTPUT -m addrtype --dst-type LOCAL -j RETURN",
    "POSTROUTING -s 172.17.0.0/16 -j MASQUERADE",
)
OWN_PACKETS = (
    "raw PREROUTING",
    "mangle PREROUTING",
    "mangle OUTPUT",
    "mangle POSTROUTING",
    "filter INPUT",
    "filter OUTPUT",
)
"""The chains with rules of the agent that every packet of the host passes."""

Connection = tuple[socket.socket, socket.socket]


def enter(namespace: Path) -> None:
    with namespace.open() as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0):
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")


def connection(client: str, server: str, address: str) -> Connection:
    """Both ends of a TCP connection between two namespaces. The thread stays in the client's namespace."""
    enter(Path("/run/netns", server))
    with socket.create_server((address, 0)) as listener:
        enter(Path("/run/netns", client))
        return socket.create_connection(listener.getsockname()), listener.accept()[0]


def round_trip(ends: Connection) -> float:
    """Microseconds of CPU time."""
    began = time.thread_time()
    for _ in range(ROUND_TRIPS):
        for sender, receiver in (ends, ends[::-1]):
            sender.send(b"x")
            receiver.recv(1)
    return 1e6 * (time.thread_time() - began) / ROUND_TRIPS


def connecting(client: str, server: str, address: str) -> Callable[[], float]:
    """A function that measures the CPU time of a new connection that carries one byte, in microseconds."""
    enter(Path("/run/netns", server))
    listener = socket.create_server((address, 0))

    def measure() -> float:
        enter(Path("/run/netns", client))
        began = time.thread_time()
        for _ in range(CONNECTIONS):
            with socket.create_connection(listener.getsockname()) as sender, listener.accept()[0] as receiver:
                sender.send(b"x")
                receiver.recv(1)
        return 1e6 * (time.thread_time() - began) / CONNECTIONS

    return measure


def show(name: str, measured: Callable[[], float], plain: Callable[[], float]) -> None:
    pairs = [(measured(), plain()) for _ in range(SAMPLES)]
    extra = statistics.median(ours - theirs for ours, theirs in pairs)
    ratio = statistics.median(ours / theirs for ours, theirs in pairs)
    print(f"| {name} | {extra:+.1f} µs | {ratio:.2f} |")


def bridge_netfilter(namespaces: list[str], *, on: bool) -> None:
    for namespace in namespaces:
        run(f"ip netns exec {namespace} sysctl -qw net.bridge.bridge-nf-call-iptables={on:d}")


def main() -> None:
    subprocess.run("modprobe br_netfilter", shell=True, capture_output=True)  # it may be built in
    with Bed(hosts=2) as bed:
        first, second = bed.hosts
        bed.update()
        tasks = [bed.container(first, "c1", 21, ["net1"]), bed.container(second, "c2", 22, ["net1"])]
        bed.rows += [("h1", bed.row("c1", 21, ["net1"], ())), ("h2", bed.row("c2", 22, ["net1"], ()))]
        bed.update()
        for host in bed.hosts:
            host.process.send_signal(signal.SIGSTOP)  # the agent would restore what is removed below
        engines = [bed.machine("e1", "10.99.0.51"), bed.machine("e2", "10.99.0.52")]
        for namespace in engines:
            for rule in ENGINE_RULES:
                run(f"ip netns exec {namespace} iptables -t nat -A {rule}")
        bridge_netfilter([f"{bed.prefix}switch"], on=False)

        ways = [
            (*engines, "10.99.0.52"),
            (first.namespace, second.namespace, second.address),
            (tasks[0].namespace, tasks[1].namespace, tasks[1].address),
        ]
        plain, hosts, overlay = (partial(round_trip, connection(*way)) for way in ways)
        new_plain, new_hosts, new_overlay = (connecting(*way) for way in ways)
        print("| Path | Extra CPU time | Ratio |\n| --- | ---: | ---: |")
        for on in (True, False):
            bridge_netfilter([first.namespace, second.namespace], on=on)
            show(f"task to task, bridge netfilter {'on' if on else 'off'}", overlay, plain)
        show("host to host", hosts, plain)
        show("task to task, new connection", new_overlay, new_plain)
        show("host to host, new connection", new_hosts, new_plain)
        for host in bed.hosts:
            for table, chain in map(str.split, OWN_PACKETS):
                host.run(f"iptables -t {table} -F {chain}")
        show("task to task, empty chains", overlay, plain)
        show("host to host, empty chains", hosts, plain)


if __name__ == "__main__":
    main()
