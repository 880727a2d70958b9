"""Each additional host costs the controller only a few tasks, and none of them reads all other hosts."""

from __future__ import annotations

import re
from collections import Counter

import pytest

from tests.unit.playbooks.conftest import Fleet

COUNTED = '''

class Counted(FilterModule):
    """Notes each call."""

    def filters(self):
        def counted(name, function):
            def call(*arguments):
                with open("../filters", "a") as file:
                    file.write(name + "\\n")
                return function(*arguments)

            return call

        return {name: counted(name, function) for name, function in super().filters().items()}


FilterModule = Counted
'''


def tasks(text: str) -> dict[str, int]:
    """Count the tasks that Ansible ran or skipped on each host. It starts a process in both cases."""
    counts = re.findall(r"(\S+) : ok=(\d+) .*? skipped=(\d+)", text)
    return {host: int(done) + int(skipped) for host, done, skipped in counts}


@pytest.fixture
def hosts(fleet: Fleet) -> Fleet:
    """Six nodes of a cluster that need no change."""
    for number in range(6):
        fleet.add(f"node{number}", "managers" if number < 3 else "workers", member=True)
    return fleet


def test_a_host_that_needs_no_change_costs_seven_tasks(hosts: Fleet) -> None:
    """Ansible counts run_once tasks on the first hosts, so the test checks the last hosts."""
    done = hosts.play("site.yml")
    assert done.code == 0, done.text
    assert [tasks(done.text)[f"node{number}"] for number in (3, 4, 5)] == [7, 7, 7]


def test_plans_for_all_hosts_are_made_once(hosts: Fleet) -> None:
    """A variable that needs the facts of all hosts must not be computed for each host."""
    filters = hosts.folder / "project/collections/ansible_collections/swarm/cluster/plugins/filter/planning.py"
    filters.write_text(filters.read_text() + COUNTED)
    hosts.add("node6", "workers")
    done = hosts.play("site.yml")
    assert done.code == 0, done.text
    calls = Counter((hosts.folder / "filters").read_text().split())
    assert calls["membership_plan"] == 1, calls
    assert max(calls.values()) <= 3, calls


def test_only_nodes_that_differ_from_the_inventory_are_changed(hosts: Fleet) -> None:
    hosts.groups["workers"]["node4"] = {"swarm_cluster_node_labels": {"disk": "ssd"}}
    hosts.add("node6", "workers")
    done = hosts.play("site.yml")
    assert done.code == 0, done.text
    changed = {call["arguments"]["name"]: call["arguments"].get("labels") for call in hosts.calls("swarm_node")}
    assert changed == {"id-node4": {"disk": "ssd"}, "id-node6": {}}
