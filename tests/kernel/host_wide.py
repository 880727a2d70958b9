"""What only a machine of its own can show. `make test-kernel` runs these tests in its virtual machine.

They change the machine's own network, so the file's name keeps other runs from collecting them.
"""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from swarm_agent.network.kernel.host import HostKernel, read_sysctls
from swarm_agent.network.plan.state import KernelState, Vxlan
from tests.lab.test_network_mesh import HELD, say
from tests.support.mesh_fixtures import BALANCERS, call
from tests.support.network_bed import Bed, Host
from tests.support.network_others import firewall_cmd, firewalld
from tests.support.waiting import eventually

VIP = "10.0.1.200"
# The operator trusts the other hosts, and the engine puts its bridges into a zone that accepts everything.
TRUSTED = '<source address="10.99.0.0/30"/><interface name="swb-net1"/>'


def table(host: Host) -> str:
    return host.run("nft list table inet firewalld", check=False)


def is_trusted(host: Host) -> bool:
    return "swmesh" in table(host)


@pytest.mark.parametrize("balancer", BALANCERS)
def test_published_ports_need_no_rule_in_firewalld(balancer: str) -> None:
    with Bed(hosts=2, balancer=balancer) as bed, ExitStack() as stack:
        bed.update()
        source = bed.container(bed.hosts[0], "d1", 61, ["net1"])
        bed.container(bed.hosts[1], "c2", 22, ["net1"])
        bed.rows += [("h1", bed.row("d1", 61, ["net1"], ())), ("h2", bed.row("c2", 22, ["net1"], vips={"net1": VIP}))]
        bed.update()
        command = ["ip", "netns", "exec", bed.client, sys.executable, "-c", HELD, "10.99.0.1", "8080"]
        held = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        stack.callback(held.kill)
        assert say(held, None) == "c2 10.99.0.100"

        for host in bed.hosts:
            stack.enter_context(firewalld(host, TRUSTED))
        eventually(lambda: all(map(is_trusted, bed.hosts)))
        bed.update()

        for host in bed.hosts:
            assert call(bed, bed.client, host.address, payload=20_000) == ["c2 10.99.0.100 20000"]
            assert call(bed, bed.client, host.address, 5353, kind="udp") == ["c2 10.99.0.100"]
            assert call(bed, host, "127.0.0.1")[0].startswith("c2 ")
        assert call(bed, source, VIP, 80) == ["c2 10.0.1.11"]
        assert say(held, "still there") == "still there"
        assert "No route to host" in call(bed, bed.client, "10.99.0.1", 8081)[0]  # firewalld rejects other ports
        # A reload forgets what the agent has added. An emulated processor finishes it after the command gives up.
        firewall_cmd(bed.hosts[1], "--add-port=8081/tcp", check=False)
        eventually(lambda: "dport 8081" in table(bed.hosts[1]))
        firewall_cmd(bed.hosts[1], "--reload", check=False)
        eventually(lambda: "dport 8081" not in (rules := table(bed.hosts[1])) and "swmesh" in rules)
        eventually(lambda: call(bed, bed.client, "10.99.0.1") == ["c2 10.99.0.100"])
        bed.hosts[0].command("remove")
        eventually(lambda: not is_trusted(bed.hosts[0]))


def test_the_neighbour_tables_limits_are_raised_and_never_lowered() -> None:
    """These settings exist only in the machine's own network namespace."""
    limits = [f"net/ipv4/neigh/default/gc_thresh{number}" for number in (1, 2, 3)]
    before = read_sysctls(limits)
    kernel = HostKernel()
    try:
        Path("/proc/sys", limits[2]).write_text("100000")
        kernel.apply(KernelState(vxlans={"swmesh": Vxlan(4096, 4789, "", 1450)}), {}, None)
        assert list(read_sysctls(limits).values()) == ["8192", "49152", "100000"]
    finally:
        kernel.apply(KernelState(), {}, None)
        kernel.close()
        for path, value in before.items():
            Path("/proc/sys", path).write_text(value)
