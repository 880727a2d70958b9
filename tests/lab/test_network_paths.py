"""Hosts find and name broken paths with real packets, and their balancers avoid them."""

import os
import signal
import time

import msgspec
import pytest

from swarm_agent.model.objects import Fault
from tests.support import path_faults
from tests.support.network_bed import HERE, SAMPLE, Bed
from tests.support.waiting import PATIENCE, eventually

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.timeout(120 * PATIENCE),
]

VIP = "10.0.1.100"
BOTH_WAYS = "between h1 (10.99.0.1) and h2 (10.99.0.2)"
ONE_WAY = "from h1 (10.99.0.1) to h2 (10.99.0.2), but not the other way"
VERDICT = 2.0  # seconds in which a broken path would be avoided several times over


class ProbingBed(Bed):
    PROGRAM = HERE / "path_host.py"


@pytest.fixture(scope="module")
def cluster():
    """The service has a task on h2 and on h3. Its client runs on h1."""
    with ProbingBed() as bed:
        bed.update()
        for host in bed.hosts:
            host.command("join")
        for host, name, number in ((bed.hosts[1], "c2", 2), (bed.hosts[2], "c3", 3)):
            bed.container(host, name, number, ("net1", "ingress"))
            bed.rows.append((host.name, bed.row(name, number, ("net1", "ingress"), vips={"net1": VIP})))
        bed.container(bed.hosts[0], "user", 4, ("net1",))
        bed.update()
        yield bed


@pytest.fixture
def hosts(cluster):
    yield cluster.hosts
    for host in cluster.hosts:
        path_faults.heal(host)
    eventually(lambda: not any(faults(host) or host.command("unreached") for host in cluster.hosts))


def faults(host):
    return msgspec.json.decode(host.command("faults"), type=list[Fault])


def said(host):
    return [(fault.check, fault.subject, fault.peer, fault.detail) for fault in faults(host)]


def answering(bed):
    """The tasks that answer h1's published port, and those that answer the VIP there."""
    published = bed.ask(bed.client, bed.hosts[0].address, 8080, count=SAMPLE)
    virtual = bed.ask(f"{bed.prefix}user", VIP, 80, count=SAMPLE)
    return [{answer.split()[0] for answer in answers} for answers in (published, virtual)]


@pytest.mark.parametrize("way", [BOTH_WAYS, ONE_WAY], ids=["both ways", "one way"])
@pytest.mark.parametrize(
    ("damage", "check", "subject", "seen"),
    [
        (path_faults.drop_all, "link", "", "UDP and TCP are lost"),
        (path_faults.close_port, "port", "4789", "TCP passes, and the tunnel's packets are lost"),
        (path_faults.lose_large_packets, "mtu", "", "small packets pass, and those of 1500 bytes are lost"),
    ],
    ids=["link", "port", "mtu"],
)
def test_both_ends_name_the_cause_and_balancers_avoid_the_path(cluster, hosts, damage, check, subject, seen, way):
    h1, h2, h3 = hosts
    assert answering(cluster) == [{"c2", "c3"}] * 2
    damage(h2, h1)
    if way == BOTH_WAYS:
        damage(h1, h2)
    eventually(lambda: said(h1) == [(check, subject, "h2", f"{seen} {way}")])
    eventually(lambda: said(h2) == [(check, subject, "h1", f"{seen} {way}")])
    assert answering(cluster) == [{"c3"}] * 2
    assert (faults(h3), h3.command("unreached")) == ([], "")


def test_a_host_avoids_a_peer_whose_large_answers_would_be_lost(cluster, hosts):
    h1, h2, _ = hosts
    path_faults.lose_large_packets(h1, h2)  # h1's own probes pass
    eventually(lambda: h1.command("unreached") == "10.0.0.2 10.0.1.2")
    answers = cluster.ask(cluster.client, h1.address, 8080, count=10, payload=20_000)
    assert set(answers) == {"c3 10.99.0.100 20000"}


def test_a_flow_of_udp_moves_to_a_task_that_is_reached(cluster, hosts):
    h1, h2, _ = hosts

    def task_for(source):
        return cluster.ask(cluster.client, h1.address, 5353, "udp", source=source)[0].split()[0]

    source = next(source for source in range(40000, 40000 + SAMPLE) if task_for(source) == "c2")
    path_faults.close_port(h2, h1)
    eventually(lambda: h1.command("unreached"))
    assert task_for(source) == "c3"


def test_a_host_that_reaches_no_task_keeps_trying_all(cluster, hosts):
    h1, h2, h3 = hosts
    for other in (h2, h3):
        path_faults.lose_large_packets(other, h1)
    eventually(lambda: len(faults(h1)) == 2)
    assert answering(cluster) == [{"c2", "c3"}] * 2


def test_the_kernel_answers_for_a_stopped_agent_behind_a_strict_firewall(hosts):
    h1, h2, _ = hosts
    settings = ["net.ipv4.icmp_echo_ignore_all", "net.ipv4.conf.all.arp_ignore", "net.ipv4.conf.all.rp_filter"]
    h2.process.send_signal(signal.SIGSTOP)
    try:
        h2.run("iptables -I INPUT -i swmesh -j DROP")
        h2.run(f"sysctl -qw {settings[0]}=1 {settings[1]}=2 {settings[2]}=1")
        time.sleep(VERDICT)
        assert (faults(h1), h1.command("unreached")) == ([], "")
    finally:
        h2.run("sysctl -qw " + " ".join(f"{name}=0" for name in settings))
        h2.run("iptables -D INPUT -i swmesh -j DROP")
        h2.process.send_signal(signal.SIGCONT)


def test_a_silent_host_is_avoided_but_its_path_is_not_blamed(hosts):
    h1, h2, _ = hosts
    h2.process.send_signal(signal.SIGSTOP)
    try:
        path_faults.drop_all(h2, h1)
        eventually(lambda: h1.command("unreached"))
        time.sleep(VERDICT)
        assert faults(h1) == []
    finally:
        h2.process.send_signal(signal.SIGCONT)


def test_probes_fit_the_host_with_the_lower_mtu_and_follow_a_new_link(hosts):
    h1, h2, _ = hosts
    h2.run("ip link set eth0 mtu 1400")
    try:
        eventually(lambda: "mtu 1350" in h2.run("ip link show swmesh", check=False))
        h1.run("ip link del swmesh")
        eventually(lambda: h1.run("ip link show swmesh", check=False))
        time.sleep(VERDICT)
        eventually(lambda: not any(faults(host) or host.command("unreached") for host in hosts))
    finally:
        h2.run("ip link set eth0 mtu 1500")
