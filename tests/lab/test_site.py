"""site.yml and the modules on real hosts: runs are idempotent, check mode is accurate, failed rollouts are reported."""

from __future__ import annotations

import json
import re

import pytest

from tests.support.clusterkit import cluster, outside, running
from tests.support.labkit import Lab, run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]  # playbooks are slow beside three other labs


def archive(lab: Lab) -> str:
    """The variable that pins the archive that the hosts run, so that source edits during the test have no effect."""
    version = lab.host("host1").exec("basename $(readlink /opt/swarm-agent/current)").out
    return f"swarm_agent_archive=.cache/{version}.tar.gz"


def service(lab: Lab, check: bool = True, **arguments: object) -> tuple[int, str]:
    """Exit code and output of swarm_service on host1."""
    done = run(
        [".venv/bin/ansible", "-i", str(lab.home.inventory), "host1", "--diff", "-m", "swarm.cluster.swarm_service",
         "-a", json.dumps(arguments)],
        check=check, timeout=300,
    )  # fmt: skip
    return done.code, done.out


def test_a_cluster_is_created_once_and_later_runs_change_nothing(lab: Lab) -> None:
    outside(lab)
    pinned = archive(lab)
    told = play("site.yml", "-e", pinned, "--check", "--diff")
    assert told.changed["host1"] > 0 and "Swarm: inactive" in lab.host("host1").docker("info").out
    done = play("site.yml", "-e", pinned)
    assert done.changed == {host.name: 1 for host in lab}, done.stdout
    assert re.search(r"host1\s+10\.\S+\s+leader\s+ready\s+active", done.stdout), done.stdout
    again = play("site.yml", "-e", pinned, "--diff")
    assert set(again.changed.values()) == {0}, again.stdout
    assert set(play("site.yml", "-e", pinned, "--check", "--diff").changed.values()) == {0}
    assert 0 < again.tasks <= 12, again.stdout


def test_the_agent_runs_in_a_sandbox(lab: Lab) -> None:
    said = lab.host("host1").exec("systemd-analyze security --no-pager swarm-agent | tail -1").out
    found = re.search(r"exposure level for swarm-agent.service: ([0-9.]+)", said)
    assert found and float(found[1]) <= 4.7, said  # of 10; without a sandbox it is 9.6


def test_labels_availability_and_the_web_page_from_the_inventory(lab: Lab) -> None:
    first, second = cluster(lab), lab.host("host2")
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
    cluster(lab)
    lab.host("host1").docker("swarm leave --force", timeout=120)
    done = play("site.yml", "-e", archive(lab), check=False)
    assert done.returncode != 0 and "This run includes no manager of the cluster" in done.stdout, done.stdout


def test_a_service_from_creation_to_removal(lab: Lab) -> None:
    first = cluster(lab)
    declared = {"name": "web", "image": "redis:3.0.6", "replicas": 3, "update_config": {"monitor": "2s"}}
    declared["restart_config"] = {"delay": "1s"}
    code, output = service(lab, **declared)
    assert "CHANGED" in output and len(running(first, "web")) == 3
    code, output = service(lab, **declared)
    assert "SUCCESS" in output

    code, output = service(lab, check=False, name="web", image="redis:broken")
    assert code != 0 and "the update was paused" in output, output
    # A working image fixes the service. The paused update must not fail the module once the spec is good.
    code, output = service(lab, name="web", image="redis:3.0.7")
    assert "CHANGED" in output
    assert {task["image"].split("@")[0] for task in running(first, "web")} == {"redis:3.0.7"}

    code, output = service(
        lab, check=False, name="web", image="redis:broken", update_config={"failure_action": "rollback"}
    )
    assert code != 0 and "rolled back" in output, output
    assert len(running(first, "web")) == 3

    code, output = service(lab, name="web", state="absent")
    assert "CHANGED" in output and first.docker("service ls -q").out == ""


def test_a_missing_image_is_reported_with_the_hosts_error(lab: Lab) -> None:
    cluster(lab)
    code, output = service(lab, check=False, name="ghost", image="ghost:1", wait_timeout=5)
    assert code != 0 and "0 of 1 tasks running" in output and "No such image: ghost:1" in output, output


def test_the_node_module_returns_only_after_the_drain_is_complete(lab: Lab) -> None:
    first = cluster(lab)
    # `sleep` ignores SIGTERM as the first process of a container, so each task takes 3 s to stop.
    slow = {"stop_signal": "SIGTERM", "stop_grace_period": "3s", "update_config": {"monitor": "1s"}}
    service(lab, name="web", image="alpine", args=["sleep", "1000"], replicas=4, **slow)
    run(
        [".venv/bin/ansible", "-i", str(lab.home.inventory), "host1", "-m", "swarm.cluster.swarm_node",
         "-a", "name=host2 availability=drain"],
        timeout=120,
    )  # fmt: skip
    assert lab.host("host2").engine("ps -q --filter label=com.docker.swarm.task.id").out == ""
    assert {task["node"] for task in running(first, "web")} <= {"host1", "host3"}
