"""A published port leaves a host its ssh, whichever came first."""

from dataclasses import replace

import pytest

from swarm_agent.dataplane import ssh_ports
from swarm_agent.model.host.survey import BoundPort
from swarm_agent.model.network.rows import PortRow
from swarm_agent.network.plan.plan import plan
from swarm_agent.system.listeners import SocketOwner
from tests.unit.network.test_host_safety import FACTS, TABLES, row

OWN, SECOND = "192.168.7.1", "192.168.7.9"


def tcp(number, address=""):
    return BoundPort(number, "tcp", address)


@pytest.mark.parametrize(
    ("servers", "addresses", "exemption", "report"),
    [
        ([tcp(2222)], (), "-p tcp -m tcp --dport 2222 -j RETURN", "ssh keeps it"),
        ([tcp(2222, OWN)], (f"{OWN}/32",), f"-d {OWN}/32 -p tcp -m tcp --dport 2222 -j RETURN", "ssh keeps it"),
        ([tcp(22), tcp(2222)], (), None, "takes ssh's clients"),
        ([tcp(2222)], (f"{OWN}/32",), None, "takes ssh's clients"),
        ([tcp(2222)], (f"{SECOND}/32",), None, None),
        ([tcp(2200)], (), None, None),
    ],
)
def test_the_only_way_in_is_kept_and_each_clash_is_reported(servers, addresses, exemption, report):
    task = row(5, PortRow("tcp", 22, 2222, "ingress", addresses=addresses))
    state = plan(replace(TABLES, endpoints=[("other", task)]), replace(FACTS, held=ssh_ports.hold_ssh_ports(servers)))
    kept = [rule for rule in state.chains["nat", "SWARM-PUBLISH"] if rule.endswith("2222 -j RETURN")]
    assert kept == ([exemption] if exemption else [])
    faults = ssh_ports.find_clashes(servers, [task], OWN)
    assert [(fault.subject, report in fault.detail) for fault in faults] == ([("2222", True)] if report else [])


def test_only_the_hosts_own_server_counts():
    owners = {
        tcp(22): SocketOwner(7, "sshd", f"0::/system.slice/docker-{'a' * 64}.scope"),
        tcp(6010, "127.0.0.1"): SocketOwner(8, "sshd"),
        tcp(2222): SocketOwner(8, "sshd"),
        tcp(2223): SocketOwner(1, "systemd"),
        tcp(9090): SocketOwner(1, "systemd"),
    }
    assert ssh_ports.select_ssh_ports(owners, activated={2223}) == [tcp(2222), tcp(2223)]


def test_processes_are_searched_only_when_the_ports_change(monkeypatch):
    searches, watch = [], ssh_ports.SshPorts()
    monkeypatch.setattr(ssh_ports, "find_listeners", lambda ports: searches.append(ports) or {})
    for servers in ({(22, "")}, {(22, "")}, {(2222, "")}):
        monkeypatch.setattr(ssh_ports, "_list_servers", lambda servers=servers: servers)
        watch.refresh()
    assert searches == [{"22/tcp"}, {"2222/tcp"}]
