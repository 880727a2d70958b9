"""How many of the agent's rules a packet passes, and that iptables prints their jumps as planned."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from swarm_agent.network.kernel.xtables import is_first, parse_save, restore_text
from swarm_agent.network.plan.diff import restores
from swarm_agent.network.plan.state import KernelState
from tests.support.network_bed import Bed
from tests.support.rule_counts import count_rules
from tests.support.waiting import PATIENCE
from tests.unit.network.test_rules import ON, plan_host

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.timeout(120 * PATIENCE),
]
MOST_RULES = {"host to host": 14, "task to task": 18, "VIP": 40, "published port": 76}


def test_a_round_trip_passes_few_rules() -> None:
    with Bed(hosts=2, balancer="iptables") as bed:
        counts = count_rules(bed)
    assert all(0 < counts[path] <= most for path, most in MOST_RULES.items()), counts


@pytest.mark.parametrize("balancer", ["iptables", "ipvs"])
@pytest.mark.parametrize("program", ["iptables-nft", "iptables-legacy"])
def test_iptables_prints_each_jump_as_planned(program: str, balancer: str) -> None:
    """Otherwise the agent would replace the jump at each check."""
    if not shutil.which(program) or subprocess.run(["unshare", "--net", program, "-t", "raw", "-S"]).returncode:
        pytest.skip(f"{program} does not work on this machine")
    jumps = plan_host(balancer, ON).jumps
    text = "".join(restore_text(change, {}) for change in restores(KernelState(), KernelState(jumps=jumps)))
    command = ["unshare", "--net", "sh", "-ec", f"{program}-restore -w 5 --noflush; {program}-save"]
    printed = parse_save(subprocess.check_output(command, input=text, text=True))
    assert [jump for jump in jumps if not is_first(printed, jump)] == []
