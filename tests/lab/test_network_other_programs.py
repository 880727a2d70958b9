"""The data plane beside VPNs and network managers, and beside the agent's previous release."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.lab.test_network_mesh import HELD, say
from tests.support.mesh_fixtures import BALANCERS, call
from tests.support.network_bed import SERVER, Bed, Host, previous_release
from tests.support.network_others import TAILSCALE_MARK, WG_QUICK_MARK, tailscale, wg_quick
from tests.support.waiting import PATIENCE, eventually

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.timeout(180 * PATIENCE),
    pytest.mark.parametrize("balancer", BALANCERS),
]
VIP, CLIENT = "10.0.1.200", "10.99.0.100"
FIRST = 7  # so the second host is x.x.0.8, whose number in the upper half of a mark is Tailscale's mark

MARKED = """
import socket
for kind, port in ((socket.SOCK_STREAM, 80), (socket.SOCK_DGRAM, 53)):
    link = socket.socket(type=kind); link.settimeout({patience})
    link.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, {mark}); link.connect(("{address}", port))
    for _ in range(2):
        link.send(b"x"); assert link.recv(100)
"""
TWO_DATAGRAMS = """
import socket
link = socket.socket(type=socket.SOCK_DGRAM); link.settimeout({patience}); link.connect(("{address}", {port}))
for _ in range(2):
    link.send(b"x"); assert link.recv(100).startswith(b"c2 ")
"""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as made:
        yield made


def start(stack: ExitStack, namespace: str, *arguments: str) -> subprocess.Popen[str]:
    command = ["ip", "netns", "exec", namespace, sys.executable, "-c", *arguments]
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    return process


def deploy(bed: Bed) -> None:
    """The task c2 on h2 with published ports and a VIP, and its clients d1 and d2 on h1 and h2."""
    bed.update()
    for host, name, number in ((0, "d1", 61), (1, "d2", 62)):
        bed.container(bed.hosts[host], name, number, ["net1"])
        bed.rows.append((bed.hosts[host].name, bed.row(name, number, ["net1"], ())))
    bed.container(bed.hosts[1], "c2", 22, ["net1"])
    bed.rows.append(("h2", bed.row("c2", 22, ["net1"], vips={"net1": VIP})))
    bed.update()


def assert_reachable(bed: Bed) -> None:
    ways = [("client", host.address, 8080, 5353) for host in bed.hosts]
    ways += [(name, VIP, 80, 53) for name in ("d1", "d2", "h3")]
    for source, address, tcp, udp in ways:
        [answer] = call(bed, bed.prefix + source, address, tcp, payload=20_000)
        assert answer.startswith(f"c2 {CLIENT} " if source == "client" else "c2 "), f"{source} to {address}: {answer}"
        bed.inside(source, TWO_DATAGRAMS.format(address=address, port=udp, patience=5 * PATIENCE))


def ways_out(host: Host) -> list[str]:
    """The links by which the VPNs' own packets and the host's other packets leave."""
    questions = [
        f"{to} mark {mark}" for to in ("192.0.2.1", "100.64.0.9") for mark in (0, TAILSCALE_MARK, WG_QUICK_MARK)
    ]
    return [host.run(f"ip route get {question}").partition(" dev ")[2].split()[0] for question in questions]


def is_before_wg_quick(host: Host) -> bool:
    rules = host.run("ip rule")
    return -1 < rules.rfind(" nop") < rules.find("suppress_prefixlength")


def test_tailscale_wg_quick_and_the_cluster_leave_each_others_packets_alone(balancer: str, stack: ExitStack) -> None:
    bed = stack.enter_context(Bed(balancer=balancer, first=FIRST))
    early, late, only_tailscale = bed.hosts
    for host, path_filter in zip(bed.hosts, (2, 1, 0), strict=True):
        host.run("ip route add default via 10.99.0.254")
        host.run(f"sysctl -qw net.ipv4.conf.all.rp_filter={path_filter}")
        tailscale(host)
    wg_quick(early, nft=False)
    expected = [ways_out(early), ways_out(early), ways_out(only_tailscale)]
    deploy(bed)
    wg_quick(late, nft=True)
    eventually(lambda: is_before_wg_quick(late))
    bed.update()

    assert [ways_out(host) for host in bed.hosts] == expected
    assert_reachable(bed)
    assert say(start(stack, bed.client, SERVER, "peer"), None) == "ready"
    for host in bed.hosts:
        for mark in (TAILSCALE_MARK, WG_QUICK_MARK):
            bed.inside(host.name, MARKED.format(address=CLIENT, mark=mark, patience=5 * PATIENCE))
    # systemd-networkd deletes the rules of other programs, unless they have this origin.
    assert all("proto kernel" in rule for rule in late.run("ip -d rule").splitlines() if "lookup 1937" in rule)


def test_connections_survive_the_upgrade_of_each_host_in_turn(balancer: str, stack: ExitStack) -> None:
    bed = stack.enter_context(Bed(balancer=balancer, first=FIRST, tree=previous_release()))
    deploy(bed)
    assert "SWARM-UPGRADE" in bed.hosts[0].run("iptables-save")
    guards = bed.hosts[1].run("iptables -t raw -S PREROUTING")
    ends = [(bed.client, host.address, "8080") for host in bed.hosts] + [(bed.prefix + "d1", VIP, "80")]
    held = [start(stack, namespace, HELD, address, port) for namespace, address, port in ends]
    assert all(say(link, None).startswith("c2 ") for link in held)
    bed.tree = None
    for host in (bed.hosts[0], bed.hosts[1], bed.hosts[2]):
        bed.restart_agent(host)
        bed.update()
        assert "SWARM-UPGRADE" not in host.run("iptables-save")
        assert [say(link, host.name) for link in held] == [host.name] * len(held)
        if host is not bed.hosts[2]:  # a new entry host with an old task host, and the reverse
            assert_reachable(bed)
    bed.tree = previous_release()  # an operator may go back
    bed.restart_agent(bed.hosts[1])
    bed.update()
    assert bed.hosts[1].run("iptables -t raw -S PREROUTING") == guards
    assert_reachable(bed)
