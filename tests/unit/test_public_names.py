"""Every public name of a release still exists. tests/releases/names.py writes the lists; never remove a line."""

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

RELEASED = {line for path in names.HERE.glob("*.txt") for line in path.read_text().splitlines()}
NEVER_REPORTED = {"finding rerun"}  # warnings whose cause is gone; no option could name them
KINDS = {
    names.variables: {"variable"},
    names.playbooks: {"playbook", "role", "tag"},
    names.plugins: {"module", "filter", "inventory", "callback", "become", "lookup", "option", "return"},
    names.commands: {"command", "flag"},
    names.labels: {"label", "environment"},
    names.settings: {"setting"},
    names.findings: {"finding"},
    names.targets: {"make"},
    names.stored_fields: {"stored"},
}


def released(*kinds):
    found = {line for line in RELEASED if line.split()[0] in kinds}
    assert found
    return found


def test_every_kind_of_name_has_a_test():
    assert {line.split()[0] for line in RELEASED} == {"route", "metric"}.union(*KINDS.values())


@pytest.mark.parametrize("reader", KINDS, ids=lambda reader: reader.__name__)
def test_no_name_has_disappeared(reader):
    assert sorted(released(*KINDS[reader]) - set(reader(names.ROOT)) - NEVER_REPORTED) == []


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
