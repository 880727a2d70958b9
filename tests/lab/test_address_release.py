"""A router gives up its floating address for a reboot, in network namespaces of the real kernel. It needs no lab."""

import os
import subprocess
import sys

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import reboot

ADDRESS = "192.0.2.200"
CONNECT = f"import socket; socket.create_connection(('{ADDRESS}', 80), 0.3)"


def inside(namespace, *command):
    return subprocess.run(["ip", "netns", "exec", namespace, *command], capture_output=True, text=True, check=False)


@pytest.fixture
def neighbours():
    router, visitor = (f"release-{name}-{os.getpid()}" for name in ("router", "visitor"))
    script = f"""
        ip netns add {router}; ip netns add {visitor}
        ip -n {router} link add lan up type veth peer lan netns {visitor}; ip -n {visitor} link set lan up
        ip -n {router} address add 192.0.2.1/24 dev lan; ip -n {router} address add {ADDRESS}/32 dev lan
        ip -n {visitor} address add 192.0.2.2/24 dev lan
        ip netns exec {router} sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
    """
    try:
        subprocess.run(["sh", "-ec", script], check=True)
        yield router, visitor
    finally:
        for namespace in (router, visitor):
            subprocess.run(["ip", "netns", "delete", namespace], check=False)


def test_the_old_holder_queues_no_connection_for_the_first_router_that_claims_the_address(neighbours, monkeypatch):
    router, visitor = neighbours
    monkeypatch.setattr(reboot.signal, "signal", lambda *_: None)
    attempts = []

    def run(command):
        if command[0] != "systemctl":
            done = inside(router, *command)
            return done.returncode, done.stdout, done.stderr
        attempts.append(inside(visitor, sys.executable, "-c", CONNECT).stderr)
        inside(router, "ip", "address", "delete", f"{ADDRESS}/32", "dev", "lan").check_returncode()
        attempts.append(inside(visitor, sys.executable, "-c", CONNECT).stderr)
        return 0, "", ""

    reboot.release_address(ADDRESS, run)
    assert ["TimeoutError" in attempt for attempt in attempts] == [True, True]
    assert inside(router, "ip", "neighbour", "show", ADDRESS).stdout == ""
    assert ADDRESS not in inside(router, "iptables-save").stdout
