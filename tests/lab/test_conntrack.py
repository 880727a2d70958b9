"""Conntrack entries are deleted by selector, even on kernels that do not support filtered deletion."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from swarm_agent.network.kernel.conntrack import drop, drop_each
from swarm_agent.network.plan.state import RepliesFrom, SentTo

NAMESPACE = f"ct{os.getpid()}"
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
CODE = """
import socket, sys
from swarm_agent.network.kernel.conntrack import *
from swarm_agent.network.plan.state import RepliesFrom, SentTo
for port in (5001, 5002):
    socket.socket(type=socket.SOCK_DGRAM).sendto(b"x", ("127.0.0.2", port))
    socket.socket(socket.AF_INET6, socket.SOCK_DGRAM).sendto(b"x", (f"fd00::{port}", 80))
print(eval(sys.argv[1]))
"""


@pytest.fixture
def namespace() -> Iterator[str]:
    rule = "iptables -A OUTPUT -m conntrack --ctstate NEW -j ACCEPT"
    for command in (f"ip netns add {NAMESPACE}", *(f"ip netns exec {NAMESPACE} {part}" for part in (
        "ip link set lo up", "ip addr add fd00::5001 dev lo nodad", "ip addr add fd00::5002 dev lo nodad",
        rule.replace("iptables", "ip6tables"), "ip6tables -A OUTPUT -p icmpv6 -j DROP", rule,
        "iptables -A OUTPUT -p icmp -j DROP",
    ))):  # fmt: skip
        subprocess.run(command.split(), check=True)
    yield NAMESPACE
    subprocess.run(["ip", "netns", "del", NAMESPACE], check=True)


@pytest.mark.parametrize(
    ("call", "left"),
    [
        (f"{function}({selection})", left)
        for function, wrap in ((drop_each.__name__, "{}"), (drop.__name__, "[{}]"))
        for selection, left in (
            (wrap.format(SentTo("udp", 5001)), {"5002"}),
            (wrap.format(SentTo("udp", ip="127.0.0.2")), set()),
            (wrap.format(RepliesFrom("127.0.0.2", "udp")), set()),
            (wrap.format(RepliesFrom("127.0.0.3")), {"5001", "5002"}),
        )
    ],
)
def test_only_the_selected_entries_are_deleted(namespace: str, call: str, left: set[str]) -> None:
    run = ["ip", "netns", "exec", namespace]
    answer = subprocess.run([*run, sys.executable, "-c", CODE, call], capture_output=True, text=True, check=True).stdout
    assert answer.strip() in ("None", "[]")
    entries = subprocess.run([*run, "cat", "/proc/net/nf_conntrack"], capture_output=True, text=True, check=True).stdout
    assert {port for port in ("5001", "5002") if f"dport={port}" in entries} == left


@pytest.mark.parametrize(
    ("selection", "left"),
    [
        (SentTo("udp", ip="fd00::5001"), {"5002"}),
        (RepliesFrom("fd00::5001"), {"5002"}),
        (RepliesFrom("fd00::5001", "udp"), {"5002"}),
        (RepliesFrom("fd00::5001", "tcp"), {"5001", "5002"}),
        (RepliesFrom("fd00::3"), {"5001", "5002"}),
    ],
)
def test_ipv6_selectors_delete_only_the_selected_ipv6_entries(
    namespace: str, selection: object, left: set[str]
) -> None:
    run = ["ip", "netns", "exec", namespace]
    subprocess.run([*run, sys.executable, "-c", CODE, f"drop([{selection}])"], check=True)
    entries = subprocess.run([*run, "cat", "/proc/net/nf_conntrack"], capture_output=True, text=True, check=True).stdout
    assert {port for port in ("5001", "5002") if f"dst=fd00:0000:0000:0000:0000:0000:0000:{port}" in entries} == left
    assert all(f"dport={port}" in entries for port in ("5001", "5002"))


REUSE = """
import os, socket
from swarm_agent.network.kernel import conntrack
from swarm_agent.network.plan.state import RepliesFrom
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])  # the kernel reuses an entry's memory on the same processor
server = socket.create_server(("", 80))
def connect(task):
    os.system(f"iptables -t nat -I OUTPUT -d 127.0.0.9 -j DNAT --to {task}")
    clients = [socket.create_connection(("127.0.0.9", 80), 5, ("", port)) for port in range(5000, 5050)]
    return clients, [server.accept()[0] for _ in clients]
for client, accepted in zip(*connect("127.0.0.2")):
    accepted.close(), client.recv(1), client.close()
with conntrack.NetfilterSocket() as link:
    listed = list(link.dump(conntrack._GET, conntrack.selected(RepliesFrom("127.0.0.2"))))
    kept = connect("127.0.0.3")
    link.send([conntrack.deletion(entry) for entry in listed])
print(len(listed), open("/proc/net/nf_conntrack").read().count("ESTABLISHED"))
"""


def test_deleting_a_stale_entry_keeps_a_new_connection_from_the_same_port(namespace: str) -> None:
    command = ["ip", "netns", "exec", namespace, sys.executable, "-c", REUSE]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.split() == ["50", "50"]
