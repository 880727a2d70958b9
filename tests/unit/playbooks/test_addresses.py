"""Which address a host gets in the cluster."""

from __future__ import annotations

from tests.unit.playbooks.conftest import Fleet

TWO = {"eth0": "10.0.0.7", "eth1": "10.1.0.7"}


def test_limit_does_not_change_the_choice_of_address(fleet: Fleet) -> None:
    """A single host may take any of its addresses, but only when the inventory has no other."""
    fleet.add("node1", member=True)
    fleet.add("node2", addresses=TWO)
    for options in ([], ["--limit", "node2"]):
        done = fleet.play("site.yml", "--tags", "preflight", *options)
        assert done.code != 0 and "set swarm_cluster_address" in done.text, done.text


def test_the_only_host_takes_one_of_its_addresses(fleet: Fleet) -> None:
    fleet.add("node1", addresses=TWO)
    done = fleet.play("site.yml", "--tags", "preflight")
    assert done.code == 0, done.text


PUBLIC = {"eth0": "8.8.4.4", "eth1": "10.1.0.7"}


def test_a_private_address_is_preferred_to_the_public_one_that_ansible_uses(fleet: Fleet) -> None:
    fleet.add("node1", addresses=PUBLIC, inventory={"ansible_host": "8.8.4.4"})
    done = fleet.play("site.yml")
    [founded] = fleet.calls("swarm_cluster")
    assert founded["arguments"]["advertise_addr"] == "10.1.0.7" and "public address" not in done.text, done.text


def test_hosts_take_the_addresses_that_the_others_reach(fleet: Fleet) -> None:
    guests = {"addresses": {"eth0": "8.8.4.4", "lxdbr0": "10.9.0.1"}, "unreached": ["10.9.0.1"]}
    fleet.add("node1", inventory={"ansible_host": "8.8.4.4"}, **guests)
    fleet.add("node2", "workers", addresses={"wg0": "10.8.0.2", "eth0": "8.8.8.8"}, unreached=["10.8.0.2"])
    done = fleet.play("site.yml", "--tags", "cluster")
    assert [call["arguments"]["advertise_addr"] for call in fleet.calls("swarm_cluster")] == ["8.8.4.4", "8.8.8.8"], (
        done
    )


def test_the_cluster_learns_which_data_paths_are_public(fleet: Fleet) -> None:
    path = {"swarm_cluster_data_path_address": "10.1.0.7"}
    fleet.add("node1", addresses=PUBLIC, inventory={"swarm_cluster_address": "8.8.4.4"})
    fleet.add("node2", "workers", addresses=PUBLIC, inventory={"swarm_cluster_address": "8.8.4.4", **path})
    done = fleet.play("site.yml", "-e", '{"swarm_preflight_accept": ["address"]}')
    assert fleet.calls("swarm_cluster")[0]["arguments"]["host_addresses"] == ["8.8.4.4", "10.1.0.7"], done.text
    assert [call["arguments"].get("data_path_addr") for call in fleet.calls("swarm_cluster")] == [None, "10.1.0.7"]
