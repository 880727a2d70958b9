"""Every name that the manual of the last release shows still exists.

To remove a name, delete its line in tests/releases/public_names.txt, and give the upgrade step in the changelog.
"""

from __future__ import annotations

import re
from collections import Counter
from types import SimpleNamespace

import pytest

from swarm_agent.api import calls
from swarm_agent.node import metrics
from tests.releases import names
from tests.unit.node.whole_node import hosts, init_request

__all__ = ["hosts"]

RELEASED = names.PUBLIC_NAMES.read_text().splitlines()
KINDS = {
    names.variables: {"variable"},
    names.playbooks: {"playbook", "tag"},
    names.plugins: {"plugin", "option", "return"},
    names.commands: {"command", "argument"},
    names.labels: {"label", "environment"},
    names.settings: {"setting"},
    names.findings: {"finding"},
    names.targets: {"make"},
}


def released(*kinds):
    found = {line for line in RELEASED if line.split()[0] in kinds}
    assert found
    return found


def test_every_kind_of_name_has_a_test():
    assert {line.split()[0] for line in RELEASED} == {"route", "metric"}.union(*KINDS.values())


@pytest.mark.parametrize("reader", KINDS, ids=lambda reader: reader.__name__)
def test_no_name_has_disappeared(reader):
    assert sorted(released(*KINDS[reader]) - set(reader(names.ROOT))) == []


def test_the_agent_still_answers_every_route():
    offered = [line.replace("{id}", "x").replace("{path}", "x").split()[1:] for line in released("route")]
    assert sorted(call for call in offered if calls.find(*call) is None) == []


async def test_a_manager_still_serves_every_metric(hosts):
    node = await hosts.make()
    await node.init(init_request())
    text = await node.introspection.metrics()
    # This node has no data plane.
    network = SimpleNamespace(counters=Counter(), failures=[], applied_generation=0)
    text += "".join(metrics.gossip({}) + metrics.network(network))
    served = {f"metric {name}" for name in re.findall(r"^# TYPE (\w+)", text, re.MULTILINE)}
    assert sorted(released("metric") - served) == []
