"""The data plane repairs external damage, survives a restart of its agent, and leaves a host as it found it."""

from __future__ import annotations

import os

import pytest

from tests.support.mesh_fixtures import LACKING, call, made, remote
from tests.support.network_bed import SAMPLE, Bed, Container, Host
from tests.support.waiting import PATIENCE, eventually

__all__ = ["made", "remote"]

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.timeout(120 * PATIENCE),
]

ROUTES = "ip route show table 1937178624"
DAMAGES = {
    "iptables flushed": ["iptables -t nat -F", "iptables -t mangle -F", "iptables -t raw -F", "iptables -F"],
    "our chains emptied": ["iptables -t {published} -F SWARM-PUBLISH", "iptables -t mangle -F SWARM-MARKED"],
    "a rule put before ours": ["iptables -I FORWARD 1 -d 10.0.0.0/8 -j DROP"],
    "mesh link deleted": ["ip link del swmesh"],
    "mesh link down": ["ip link set swmesh down"],
    "neighbours lost": ["ip neigh flush dev swmesh nud permanent"],
    "routes lost": ["ip route flush table 1937178624"],
    "rules lost": [f"ip rule del priority {priority}" for priority in (1074, 1075, 1077, 1077, 1078, 32800)],
    "vxlan deleted": ["ip link del swv-ingress"],
    "reverse path filter set": ["sysctl -qw net.ipv4.conf.swmesh.rp_filter=1"],
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_damage_is_repaired(bed: Bed, remote: Container, damage: str) -> None:
    published = "mangle" if bed.balancer == "ipvs" else "nat"  # the table that has the chain
    # The task's own host may have no route in that table.
    damaged = [host for host in bed.hosts if damage != "routes lost" or host.run(ROUTES, check=False)]
    assert damaged
    for host in damaged:
        for command in DAMAGES[damage]:
            host.run(command.format(published=published))
    try:
        assert eventually(lambda: all(call(bed, bed.client, host.address) == ["c2 10.99.0.100"] for host in bed.hosts))
        assert eventually(lambda: all(not missing_parts(host) for host in bed.hosts))
    finally:
        for host in bed.hosts:
            host.run("iptables -D FORWARD -d 10.0.0.0/8 -j DROP", check=False)


def test_damage_is_repaired_during_continuous_updates(bed: Bed, remote: Container) -> None:
    host = bed.hosts[0]
    bed.update([host])
    host.run("iptables -t raw -F")

    def repaired() -> bool:
        bed.update([host])
        return "SWARM-OWN-LINKS" in host.run("iptables -t raw -S PREROUTING")

    assert eventually(repaired)


@pytest.mark.parametrize(
    "damage", ["iptables -t raw -F SWARM-OWN-LINKS", "ip neigh flush dev swmesh nud permanent", "true"]
)
def test_a_repair_is_reported_when_new_tables_arrive_before_the_check(bed: Bed, damage: str) -> None:
    host = bed.hosts[0]
    complete = host.own
    try:
        # The agent reads everything when a network is removed, and when one is added.
        for host.own in ({name: own for name, own in complete.items() if name != "net1"}, complete):
            before = int(host.command("repairs"))
            host.run(damage)
            bed.update([host])
            assert eventually(lambda n=before: (int(host.command("repairs")) > n) == (damage != "true"), timeout=5)
    finally:
        host.own = complete


def missing_parts(host: Host) -> list[str]:
    state = host.run("ip link") + host.run("ip rule") + host.run("iptables-save") + host.run("ip neigh show dev swmesh")
    wanted = [
        "swv-ingress",
        "swv-net1",
        "swmesh",
        "0x8000/0xff00c000 lookup 1937178624",
        "from all lookup 1937178624",
        ":SWARM-PUBLISH",
        "PERMANENT",
    ]
    return [part for part in wanted if part not in state]


def test_a_deleted_bridge_is_recreated_and_its_containers_are_reattached(bed: Bed, remote: Container) -> None:
    bed.hosts[1].run("ip link del swb-ingress")
    assert eventually(lambda: call(bed, bed.client, "10.99.0.1") == ["c2 10.99.0.100"])
    assert "swb-ingress" in bed.hosts[1].run("ip link show c2-0")


def test_a_restarted_agent_keeps_forwarding_until_it_learns_about_other_hosts(bed: Bed, remote: Container) -> None:
    bed.container(bed.hosts[0], "c1", 21)
    bed.rows.append(("h1", bed.row("c1", 21)))
    bed.update()
    first = bed.hosts[0]
    before = first.run("ip -o link show swmesh").split(":")[0]
    bed.restart_agent(first)
    everything, bed.rows = bed.rows, [item for item in bed.rows if item[0] == "h1"]
    bed.update(hosts=[first], alive=[first])  # a restarted agent knows only its own host
    answers = set(call(bed, bed.client, first.address, count=SAMPLE))
    assert answers == {"c1 10.99.0.100", "c2 10.99.0.100"}
    assert first.run("ip -o link show swmesh").split(":")[0] == before  # the same link, not a new one
    bed.rows = everything
    bed.update()
    bed.rows = [item for item in everything if item[0] == "h1"]
    bed.update()  # h2 is known again and has no task now
    assert set(call(bed, bed.client, first.address, count=10)) == {"c1 10.99.0.100"}


@pytest.mark.parametrize("balancer", [name for name, why in LACKING.items() if not why])
def test_removal_restores_the_original_host_state(balancer: str) -> None:
    with Bed(hosts=2, balancer=balancer) as bed:
        host = bed.hosts[0]
        host.run("iptables -A FORWARD -s 192.0.2.0/24 -j ACCEPT")
        host.run("ip rule add fwmark 0x1 lookup 100 priority 900")
        before = picture(host)
        bed.update()
        bed.container(bed.hosts[1], "c2", 22)
        bed.rows.append(("h2", bed.row("c2", 22)))
        bed.update()
        assert picture(host) != before
        assert host.command("remove") == "removed"
        assert picture(host) == before


def picture(host: Host) -> list[str]:
    """Links, rules, routes and firewall of a host, without counters. Empty tables are the same as none."""
    firewall = [line for line in host.run("iptables-save").splitlines() if line.startswith(("-A", ":SWARM"))]
    routes = host.run("ip -4 route show table all").splitlines()
    links = [line.split()[1] for line in host.run("ip -o link").splitlines()]
    return [*links, *host.run("ip rule").splitlines(), *routes, *firewall]
