"""Playbooks that act on one node accept its inventory name, hostname or id, and reject any other name."""

from __future__ import annotations

import re

import pytest

from tests.unit.playbooks.conftest import Fleet


@pytest.fixture
def hosts(fleet: Fleet) -> Fleet:
    """web1 is the inventory name of a host with the hostname vm-17. web2 is dead."""
    fleet.add("manager1", member=True, inventory=fleet.install_swarmctl())
    fleet.add("web1", "workers", member=True, hostname="vm-17")
    fleet.add("web2", "workers", member=True, hostname="vm-18", dead=True, inventory={"ansible_host": "vm-18"})
    return fleet


def changed(fleet: Fleet) -> list[tuple[str, str]]:
    """Which node was changed, and how."""
    calls = [call["arguments"] for call in fleet.calls("swarm_node")]
    return [(call["name"], call.get("availability") or call["state"]) for call in calls if "name" in call]


@pytest.mark.parametrize("name", ["web1", "vm-17"])
def test_draining(hosts: Fleet, name: str) -> None:
    done = hosts.play("playbooks/drain.yml", "-e", f"swarm_node={name}")
    assert done.code == 0, done.text
    assert changed(hosts) == [("id-web1", "drain")]


@pytest.mark.parametrize(("name", "host"), [("web1", "web1"), ("vm-17", "web1"), ("web2", "web2")])
def test_removing(hosts: Fleet, name: str, host: str) -> None:
    """The playbook asks a running host to leave, whichever name was given. It finds a dead host by its address."""
    done = hosts.play("playbooks/remove_node.yml", "-e", f"swarm_node={name}")
    assert done.code == 0, done.text
    assert ("id-" + host, "absent") in changed(hosts)
    asked = [call["host"] for call in hosts.calls("swarm_node") if call["arguments"].get("state") == "left"]
    assert asked == ([] if hosts.host(host)["dead"] else [host])


def test_the_owner_of_a_volume_is_removed_only_with_consent(hosts: Fleet) -> None:
    hosts.add("db", "workers", member=True, dead=True, volumes=["ledger"])
    done = hosts.play("playbooks/remove_node.yml", "-e", "swarm_node=db")
    assert done.code != 0 and re.search(r"db [^.]*owns [^.]*ledger", done.text) and changed(hosts) == []
    done = hosts.play("playbooks/remove_node.yml", "-e", "swarm_node=db", "-e", "swarm_abandon_volumes=true")
    assert done.code == 0 and changed(hosts) == [("id-db", "absent")], done.text


@pytest.mark.parametrize("playbook", ["drain", "remove_node"])
def test_a_typo_is_an_error(hosts: Fleet, playbook: str) -> None:
    done = hosts.play(f"playbooks/{playbook}.yml", "-e", "swarm_node=web11")
    assert done.code != 0 and re.search(r"web11 [^.]*neither [^.]*inventory", done.text)
    assert "manager1, vm-17, vm-18" in done.text and changed(hosts) == []
