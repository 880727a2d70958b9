"""What happens to a real host's networks when its addresses or MTU change, and when it leaves without a manager."""

from __future__ import annotations

import pytest

from tests.support.clusterkit import cluster, create, running, task_containers
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

SUBNET, INSIDE = "10.58.7.0/24", "10.58.7.200/32"


@pytest.fixture(scope="module")
def third(lab: Lab) -> Host:
    """host3, with the only task of the service `pinned` on the network `near`."""
    first = cluster(lab)
    first.docker(f"network create --driver overlay --subnet {SUBNET} near")
    options = ("--network", "near", "--publish", "8123:80", "--restart-delay", "1s")
    create(first, "pinned", *options, "--constraint", "node.hostname==host3")
    return lab.host("host3")


def mtu_of_task(host: Host) -> set[str]:
    [container] = task_containers(host, "pinned")
    return set(host.engine("exec", container, "sh", "-c", "cat /sys/class/net/eth*/mtu").lines)


def test_running_and_new_tasks_follow_a_lower_mtu(lab: Lab, third: Host) -> None:
    usual = int(third.exec("cat /sys/class/net/eth0/mtu").out)
    third.exec("ip link set eth0 mtu 1380")
    try:
        eventually(lambda: mtu_of_task(third) == {"1330"})
        lab.host("host1").docker("service update --force --update-monitor 1ms pinned", timeout=120)
        eventually(lambda: mtu_of_task(third) == {"1330"})
    finally:
        third.exec(f"ip link set eth0 mtu {usual}")
    eventually(lambda: mtu_of_task(third) == {str(usual - 50)})


def test_a_host_removes_a_network_that_covers_its_address_and_the_task_says_why(lab: Lab, third: Host) -> None:
    first = lab.host("host1")
    third.exec(f"ip addr add {INSIDE} dev eth0")
    try:
        told = f"network near is not available on this host: its subnet {SUBNET} covers the address 10.58.7.200 (eth0)"
        eventually(lambda: told in first.docker("service ps --no-trunc pinned").out, timeout=60)
        assert SUBNET not in third.exec("ip route").out and not task_containers(third, "pinned")
    finally:
        third.exec(f"ip addr del {INSIDE} dev eth0")
    eventually(lambda: running(first, "pinned"), timeout=60)


def test_systemd_networkd_keeps_our_routing_rules(third: Host) -> None:
    """The agent is frozen meanwhile, so it cannot restore them."""
    before, file = third.exec("ip rule").out, "/run/systemd/network/trial.network"
    third.exec("ip link add trial0 type bridge && ip rule add priority 900 fwmark 1 lookup 100")
    third.exec(f"mkdir -p /run/systemd/network && printf '[Match]\\nName=trial0\\n' > {file}")
    third.exec("systemctl kill --signal STOP swarm-agent")
    try:
        third.exec("systemctl start systemd-networkd")
        eventually(lambda: "lookup 100" not in third.exec("ip rule").out)
        assert third.exec("ip rule").out == before
    finally:
        third.exec("systemctl kill --signal CONT swarm-agent")
        third.exec(f"systemctl stop 'systemd-networkd*'; rm {file}; ip link del trial0")
        third.exec("ip rule del priority 900", check=False)


@pytest.mark.ends_lab
def test_a_host_that_reaches_no_manager_frees_itself_and_leaves_nothing_behind(lab: Lab, third: Host) -> None:
    eventually(lambda: SUBNET in third.exec("ip route").out)
    lab.cut("host3")
    third.exec("systemctl stop swarm-agent")
    third.exec(f"ip addr add {INSIDE} dev eth0")
    try:
        third.exec("systemctl start swarm-agent")
        eventually(lambda: SUBNET not in third.exec("ip route").out)
    finally:
        third.exec(f"ip addr del {INSIDE} dev eth0")
    assert "swmesh" in third.exec("ip link").out
    third.docker("swarm leave", timeout=120)
    state = third.exec("ip -o link; ip rule; iptables-save; ip6tables-save").out
    assert not [word for word in ("swb-", "swv-", "swmesh", "SWARM-", "lookup 1937") if word in state]
