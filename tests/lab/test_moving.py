"""Hosts change their addresses in a running cluster, without leaving, rejoining or a manual restart.

host1 and host2 are managers, and the quorum needs both. So they must find each other after a move before a leader can
record the new address. host3 is a worker.
"""

from __future__ import annotations

import pytest

from tests.support.clusterkit import BRIEFLY, cluster, http, nodes
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.ends_lab, pytest.mark.timeout(600)]


def elsewhere(host: Host) -> str:
    """An address that the host does not have."""
    prefix, last = host.address.rsplit(".", 1)
    return f"{prefix}.{int(last) + 50}"


def readdress(host: Host, address: str) -> None:
    """Replace all IPv4 addresses of the host's link with this one."""
    host.exec(f"ip -4 addr flush dev eth0 && ip addr add {address}/24 dev eth0")


@pytest.fixture
def first(lab: Lab) -> Host:
    first = cluster(lab)
    first.docker("node promote host2")
    settled(first)
    return first


def settled(asked: Host, **moved: str) -> None:
    """Wait until `asked` reports all hosts as ready, both managers, and the new addresses of the moved hosts."""

    def told() -> bool:
        listed = {node["Hostname"]: node for node in nodes(asked)}
        assert {node["Status"] for node in listed.values()} == {"Ready"}, listed
        assert {name for name in ("host1", "host2") if listed[name]["ManagerStatus"]} == {"host1", "host2"}
        for name, address in moved.items():
            node = asked.docker("node", "inspect", name).json[0]
            assert node["Status"]["Addr"] == address
            if "ManagerStatus" in node:
                assert node["ManagerStatus"]["Addr"] == f"{address}:2377"
                assert node["ManagerStatus"]["Reachability"] == "reachable"
        return True

    eventually(told, timeout=60)


def known_managers(host: Host) -> set[str]:
    return {peer["Addr"] for peer in host.docker("info", "--format", "{{json .Swarm.RemoteManagers}}").json}


def test_the_cluster_keeps_working_when_managers_and_workers_change_address(lab: Lab, first: Host):
    second, third = lab.host("host2"), lab.host("host3")

    # A manager, while it runs.
    readdress(second, elsewhere(second))
    settled(first, host2=elsewhere(second))
    first.docker("config create one -", stdin="x")
    assert second.docker("config ls --format {{.Name}}").lines == ["one"]
    for host in lab:
        eventually(lambda host=host: known_managers(host) == {f"{first.address}:2377", f"{elsewhere(second)}:2377"})

    # The other manager, while its agent is stopped. The agent detects the new address when it starts.
    first.exec("systemctl stop swarm-agent")
    readdress(first, elsewhere(first))
    first.exec("systemctl start swarm-agent")
    settled(second, host1=elsewhere(first), host2=elsewhere(second))
    assert first.docker("info --format {{.Swarm.NodeAddr}}").out == elsewhere(first)
    second.docker("config create two -", stdin="x")
    assert sorted(first.docker("config ls --format {{.Name}}").lines) == ["one", "two"]

    # A worker.
    readdress(third, elsewhere(third))
    settled(second, host3=elsewhere(third))


@pytest.fixture
def floating(lab: Lab) -> dict[str, str]:
    """An address for host1 and one for host2 that only the other host reaches, like floating IPs of a cloud."""
    given = {"host1": "198.51.100.1", "host2": "198.51.100.2"}
    ways = [
        (lab.host(name), f"-t nat {{}} OUTPUT -d {given[other]} -j DNAT --to-destination {lab.host(other).address}")
        for name, other in (("host1", "host2"), ("host2", "host1"))
    ]
    for host, rule in ways:
        host.exec(f"ip route replace 198.51.100.0/24 dev eth0 && iptables {rule.format('-I')}")
    return given


def test_hosts_behind_nat_form_a_cluster_and_reach_each_others_tasks(lab: Lab, floating: dict[str, str]):
    first, second = lab.host("host1"), lab.host("host2")
    first.docker("swarm", "init", "--advertise-addr", floating["host1"])
    token = first.docker("swarm join-token -q manager").out
    manager = f"{floating['host1']}:2377"
    second.docker("swarm", "join", "--advertise-addr", floating["host2"], "--token", token, manager)
    eventually(lambda: [node["Status"] for node in nodes(first)] == ["Ready", "Ready"])
    for number, name in enumerate(floating):
        place = f"--constraint node.hostname=={name} --publish {8090 + number}:80"
        first.docker(f"service create {BRIEFLY} --name on-{name} {place} whoami", timeout=120)
        for host in (first, second):
            eventually(lambda host=host, port=8090 + number: http(host, port))
