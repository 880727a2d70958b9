"""Another program changes iptables while the agent writes its own rules."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

START = """
import os
from swarm_agent.network.kernel import firewall
from swarm_agent.network.plan.diff import Restore
from swarm_agent.network.plan.state import KernelState
ours = firewall.Firewall()
def write(table):
    ours.restore(Restore(table, (("SWARM-A", ("-j ACCEPT",)),)))
write("raw")
known = ours.observe(KernelState())
"""
FLUSHES = {
    "before a write": """
os.system("iptables -t raw -F")
write("nat")
""",
    "between a write and its print": """
run = firewall.run_command
def run_and_flush(*command, text=None):
    result = run(*command, text=text)
    if text:
        os.system("iptables -t raw -F")
    return result
firewall.run_command = run_and_flush
write("raw")
""",
}
NOTICED = """
assert not ours.undisturbed(known)
assert ours.observe(KernelState()).chains["raw", "SWARM-A"] == firewall.DAMAGED
"""


@pytest.mark.parametrize("when", FLUSHES)
def test_a_flush_is_noticed(when: str) -> None:
    subprocess.run(["unshare", "--net", sys.executable, "-c", START + FLUSHES[when] + NOTICED], check=True)


def test_the_engines_rule_for_a_network_is_a_disturbance_but_not_that_for_a_container() -> None:
    script = """
os.system("iptables -t raw -A PREROUTING -d 172.17.0.2 ! -i docker0 -j DROP")
assert ours.undisturbed(known)
os.system("iptables -A FORWARD -i docker0 -j ACCEPT")
assert not ours.undisturbed(known)
"""
    subprocess.run(["unshare", "--net", sys.executable, "-c", START + script], check=True)
