"""status.yml names the hosts whose agent is behind or refused."""

from __future__ import annotations

import re

import pytest
from ansible_collections.swarm.cluster.plugins.plugin_utils.agents import agent_problems

from swarm_agent.model.levels import too_old
from swarm_client.resources.cluster import node_summary


def node(name, version="", level=0):
    description = {"Hostname": name, "Agent": {"Version": version, "FeatureLevel": level}}
    about = {"Description": description, "Status": {"State": "ready"}}
    return node_summary({"ID": name, **about})


@pytest.mark.parametrize(("older", "newer"), [("0.10.9", "0.10.10"), ("0.10.0-dev0", "0.10.0")])
def test_only_the_older_agent_is_behind(older, newer):
    [problem] = agent_problems([node("a", older, 8), node("b", newer, 8), node("c", newer, 8), node("joining")])
    assert problem.startswith("node a ") and re.search(rf"\bb .*{newer} .*level 8", problem)


def test_the_playbook_lists_hosts_that_are_behind_or_refused(fleet):
    fleet.add("node1", member=True, advice=[{"text": "it is lopsided", "remedy": "rebalance it"}])
    text = fleet.play("playbooks/status.yml").text
    assert "All nodes are ready" in text and "it is lopsided; rebalance it" in text
    hung = {"name": "node2", "text": "its engine does not answer", "reason": "restart it"}
    fleet.add("node2", "workers", member=True, summary={"agent": "0.10.0-dev0"}, problems=[hung])
    fleet.add("node3", "workers", member=True, summary={"state": "down", "message": too_old(7, 8)})
    text = fleet.play("playbooks/status.yml").text
    assert re.search(r"node node2 runs agent 0\.10\.0-dev0 [^.]*level 8", text), text
    assert "node2: its engine does not answer: restart it" in text
    assert re.search(r"node node3: [^.]*too old", text) and "All nodes are ready" not in text
