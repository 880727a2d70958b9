"""Preflight finds programs whose marks or ports collide with the cluster's."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import preflight

from tests.unit.collection.test_plans import GOOD, PORTS

PROBE = """
import json, socket, subprocess, sys
sys.path[:] = json.loads(sys.argv[1])
from ansible_collections.swarm.cluster.plugins.module_utils import hostfacts
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
own, other = socket.socket(), socket.socket(type=socket.SOCK_DGRAM)
own.bind(("127.0.0.1", 7953))
own.listen()
before = hostfacts.other_software()
other.bind(("0.0.0.0", 7953))
subprocess.run(["iptables", "-t", "nat", "-N", "KUBE-MARK-MASQ"], check=True)
print(json.dumps([open("/proc/self/comm").read().strip(), before, hostfacts.other_software()]))
"""


def test_kube_proxy_and_a_server_on_our_dns_port_are_found_and_refused():
    command = ["unshare", "--net", sys.executable, "-c", PROBE, json.dumps(sys.path)]
    program, before, after = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    new_host = {**GOOD, "agent": False}
    assert preflight.host_findings(new_host | before, PORTS) == []
    kubernetes, port = preflight.host_findings(new_host | after, PORTS)
    assert kubernetes["check"] == "kubernetes" and "packet marks" in kubernetes["found"]
    assert port["check"] == "port" and port["found"].startswith("7953/udp ") and f" {program} " in port["found"]


@pytest.mark.parametrize(
    ("facts", "told"),
    [
        ({"kube_proxy": True}, ["kube-proxy"]),
        ({"wireguard_marks": {"wg0": 51820, "wg1": 0x4321}}, ["wg1 uses the packet mark 0x4321"]),
        ({"firewalld_without_command": True}, ["firewall-cmd"]),
        ({"engine_log_driver": "journald"}, ["log driver is journald"]),
        ({"engine_log_driver": "local"}, []),
        ({}, []),
    ],
)
def test_what_must_not_stop_a_member_is_a_warning(facts, told):
    assert preflight.host_findings(GOOD | facts, PORTS) == []
    warnings = preflight.software_warnings(GOOD | facts)
    assert len(warnings) == len(told) and all(part in text for part, text in zip(told, warnings, strict=True))
