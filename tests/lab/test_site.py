"""site.yml on real hosts: runs are idempotent, check mode is accurate, and a wrong run changes nothing."""

from __future__ import annotations

import json
import re

import pytest

from tests.support.labkit import Lab, run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(900)]


def archive(lab: Lab) -> str:
    """The variable that pins the archive that the hosts run, so that source edits during the test have no effect."""
    version = lab.host("host1").exec("basename $(readlink /opt/swarm-agent/current)").out
    return f"swarm_agent_archive=.cache/{version}.tar.gz"


def test_a_cluster_is_created_once_and_later_runs_change_nothing(lab: Lab) -> None:
    pinned = archive(lab)
    told = play("site.yml", "-e", pinned, "--check", "--diff")
    assert told.changed["host1"] > 0 and "Swarm: inactive" in lab.host("host1").docker("info").out
    done = play("site.yml", "-e", pinned)
    assert done.changed == {host.name: 1 for host in lab} | {"host1": 2}, done.stdout  # it also declines backups
    assert re.search(r"host1\s+10\.\S+\s+leader\s+ready\s+active", done.stdout), done.stdout
    again = play("site.yml", "-e", pinned, "--diff")
    assert set(again.changed.values()) == {0}, again.stdout
    assert set(play("site.yml", "-e", pinned, "--check", "--diff").changed.values()) == {0}
    assert 0 < again.tasks <= 13, again.stdout


def test_the_agent_runs_in_a_sandbox(lab: Lab) -> None:
    said = lab.host("host1").exec("systemd-analyze security --no-pager swarm-agent | tail -1").out
    found = re.search(r"exposure level for swarm-agent.service: ([0-9.]+)", said)
    assert found and float(found[1]) <= 4.7, said  # of 10; without a sandbox it is 9.6


def test_labels_availability_and_the_web_page_from_the_inventory(lab: Lab) -> None:
    first, second = lab.host("host1"), lab.host("host2")
    extra = json.dumps(
        {
            "swarm_cluster_node_labels": {"disk": "ssd"},
            "swarm_cluster_node_availability": "pause",
            "swarm_agent_page": ":8443",
        }
    )
    play("site.yml", "-e", archive(lab), "--limit", "host2", "-e", extra)
    page = ["curl", "--insecure", "--silent", f"https://{second.address}:8443/session"]
    assert "sign in first" in eventually(lambda: run(page, check=False).out)
    node = first.docker("node", "inspect", "host2").json[0]["Spec"]
    assert node["Labels"] == {"disk": "ssd"} and node["Availability"] == "pause"


def test_preflight_stops_before_any_change(lab: Lab) -> None:
    extra = json.dumps({"swarm_cluster_address": "203.0.113.9"})
    done = play("site.yml", "-e", extra, check=False)
    assert done.returncode != 0 and "swarm_cluster_address is 203.0.113.9" in done.stdout
    assert set(done.changed.values()) == {0}


def test_a_second_cluster_is_refused(lab: Lab) -> None:
    lab.host("host1").docker("swarm leave --force", timeout=120)
    done = play("site.yml", "-e", archive(lab), check=False)
    assert done.returncode != 0 and "This run includes no manager of the cluster" in done.stdout, done.stdout
