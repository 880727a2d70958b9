"""Every playbook with --limit, a wrong inventory and the strategy free: it does its work, or it fails."""

import json

import pytest

from tests.unit.collection.test_playbook_rules import ENTRIES, ON_A_WORKER

RESET = ("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")
SWARMCTL = '#!/bin/sh\nfor last; do :; done\n[ "$1" != state ] || echo saved > "$last"\n'


@pytest.fixture
def hosts(fleet, monkeypatch):
    """A manager, a worker, and a host that is not the cluster's."""
    monkeypatch.setenv("ANSIBLE_STRATEGY", "free")
    monkeypatch.setenv("ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED", "false")  # Ansible's default
    fleet.groups["others"] = {"ctl": {}}
    fleet.add("m1", member=True, inventory=fleet.install_swarmctl(SWARMCTL))
    fleet.add("w1", "workers", member=True, facts={"has_router": False, "address_finding": None})
    return fleet


def play(fleet, name, *options, **more):
    (fleet.folder / "key").write_text("MARKER-backup")
    variables = {
        "swarm_node": "w1", "swarm_reset_confirm": True, "swarm_reboot_hosts": "m1", "swarm_adopt_file": "export",
        "swarm_backup_key_file": str(fleet.folder / "key"), "swarm_snapshot_folder": str(fleet.folder),
        "swarm_backup_repository": "s3:bucket",
    }  # fmt: skip
    return fleet.play(f"playbooks/{name}.yml", "-e", json.dumps(variables), *options, **more)


@pytest.mark.parametrize("name", ENTRIES)
def test_a_limit_to_a_worker_does_the_work_or_is_refused(hosts, name):
    if name == "add_nodes":
        hosts.add("w1", "workers")
    done = play(hosts, name, "--limit", "w1", "--diff")
    assert "MARKER" not in done.text
    if ON_A_WORKER[name] is None:
        assert done.code != 0 and "--limit" in done.text and not hosts.calls("swarm_cluster"), done.text
        return
    module, host = ON_A_WORKER[name]
    assert done.code == 0 and host in [call["host"] for call in hosts.calls(module)], done.text[-1500:]
    assert name != "backup" or list((hosts.folder / "project" / "backups").glob("c1-*"))


@pytest.mark.parametrize("name", ENTRIES)
def test_a_run_that_reaches_no_host_of_the_cluster_fails(hosts, name):
    beside, mistyped = play(hosts, name, "--limit", "ctl"), play(hosts, name, "--limit", "m1", inventory="hots.yml")
    assert beside.code != 0 and "--limit" in beside.text, beside.text
    assert mistyped.code != 0 and "after -i" in mistyped.text, mistyped.text


def test_a_limit_may_be_meant_for_the_users_own_plays(hosts):
    plays = [{"import_playbook": f"playbooks/{name}.yml"} for name in ("site", "services", "backup", "remove_node")]
    plays.append({"hosts": "others", "gather_facts": False, "tasks": [{"debug": {"msg": "own play"}}]})
    (hosts.folder / "project" / "own.yml").write_text(json.dumps(plays))
    done = hosts.play("own.yml", "--limit", "ctl")
    assert done.code == 0 and "own play" in done.text and "are skipped" in done.text, done.text


@pytest.mark.parametrize("limit", ["m1", "m2"])
def test_a_manager_is_removed_by_another_whichever_is_in_the_limit(hosts, limit):
    hosts.add("m2", member=True)
    done = hosts.play("playbooks/remove_node.yml", "-e", "swarm_node=m2", "--limit", limit)
    steps = [(call["host"], call["arguments"].get("state")) for call in hosts.calls("swarm_node")]
    assert done.code == 0 and steps == [("m1", None)] * 3 + [("m2", "left"), ("m1", "absent")], done.text[-1500:]


@pytest.mark.parametrize("limit", ["m1", "w1"])
def test_a_dead_host_is_removed_inside_and_outside_of_the_limit(hosts, limit):
    hosts.add("w1", "workers", member=True, dead=True)
    done = play(hosts, "remove_node", "--limit", limit)
    assert done.code == 0 and hosts.calls("swarm_node")[-1]["arguments"]["state"] == "absent", done.text[-1500:]


@pytest.mark.parametrize("is_member", [True, False])
def test_a_worker_outside_of_the_limit_prevents_a_second_cluster(hosts, is_member):
    hosts.add("m1")
    hosts.add("w1", "workers", member=is_member)
    done = hosts.play("site.yml", "--limit", "m1")
    assert (done.code != 0, hosts.host("m1")["node"] == "") == (is_member, is_member), done.text[-1500:]


def test_a_worker_that_is_cut_off_can_be_reset(hosts):
    hosts.add("m1", member=True, dead=True)
    done = hosts.play(*RESET, "--limit", "w1")
    assert done.code == 0 and [call["host"] for call in hosts.calls("swarm_cluster")] == ["w1"], done.text


def test_a_retry_restarts_no_agent_while_the_broken_one_fails(fleet):
    fleet.add("m1", member=True, failing=["swarm_agent"])
    fleet.add("m2", member=True, agent_answers=[{"deferred": True}])
    done = fleet.play("site.yml")
    assert "errors of m1" in done.text and len(fleet.calls("swarm_agent")) == 2, done.text[-1500:]


def test_the_check_of_variables_names_labels_that_yaml_has_changed(hosts):
    (hosts.folder / "host_vars").mkdir()
    (hosts.folder / "host_vars" / "w1.yml").write_text("swarm_cluster_node_labels: {gpu: yes, os: 24.10, rack: 1}")
    done = hosts.play("site.yml")
    assert "labels.gpu" in done.text and "labels.os" in done.text and "labels.rack" not in done.text, done.text
    assert done.code != 0 and not hosts.calls("swarm_host_facts")
