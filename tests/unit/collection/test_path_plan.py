"""Which addresses new hosts get, who probes whom, and what a lost probe tells the user."""

from __future__ import annotations

import re
from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import host_paths
from ansible_collections.swarm.cluster.plugins.module_utils.path_findings import path_findings
from ansible_collections.swarm.cluster.plugins.module_utils.path_plan import path_plan

from swarm_client.rules import address_choice
from tests.unit.collection.test_netcheck import healthy

SETTINGS = {
    "managers": ["a"], "nodes": [], "lost": [], "all_pairs": False, "outside_addresses": {}, "ports": {},
    "encryption": "auto",
}  # fmt: skip


def host(name: str, *addresses: str, member: dict[str, Any] | None = None) -> dict[str, Any]:
    """The facts of a host that ssh reaches at its first address."""
    candidates = address_choice.sort_addresses(addresses, addresses[0], ())
    membership = {} if member is None else {"address": addresses[0], "data_path": addresses[0], "nodes": [], **member}
    return {
        "hostname": name, "addresses": {f"eth{number}": it for number, it in enumerate(addresses)},
        "address": candidates[0] if member is None else addresses[0], "address_candidates": candidates,
        "reached_by": addresses[0], "default_route_address": addresses[0], "data_path_address": "",
        "membership": membership, "filters": ["ufw"],
    }  # fmt: skip


def node(name: str, address: str, state: str = "ready") -> dict[str, str]:
    return {"hostname": name, "address": address, "state": state, "role": "worker"}


def plan(*hosts: dict[str, Any], networks: list[list[str]] | None = None, **settings: Any) -> dict[str, Any]:
    """Each of the `networks` lists addresses that reach each other."""
    surveys = [{"arrived": [[one, other] for one in it for other in it]} for it in networks or ()]
    return path_plan({it["hostname"]: it for it in hosts}, {**SETTINGS, **settings}, surveys)


A, B, C = "8.8.8.1", "8.8.8.2", "8.8.8.3"


@pytest.mark.parametrize(
    ("networks", "chosen"),
    [
        ([[A, B, C], ["10.0.0.1", "10.0.0.2", "10.0.0.3"]], ["10.0.0.1", "10.0.0.2", "10.0.0.3"]),
        ([[A, B, C]], [A, B, C]),
        ([[A, B, C], ["10.0.0.1", "10.0.0.2"]], [A, B, C]),
        ([[]], [A, B, C]),
    ],
)
def test_private_addresses_win_only_if_all_hosts_reach_them(networks: list[list[str]], chosen: list[str]) -> None:
    hosts = host("a", A, "10.0.0.1"), host("b", B, "10.0.0.2"), host("c", C, "10.0.0.3")
    assert plan(*hosts)["needs_survey"]
    found = plan(*hosts, networks=networks)
    assert list(found["chosen"].values()) == chosen and found["encrypted"] == (chosen[0] == A)


def test_a_member_keeps_its_address_and_a_new_host_follows_it() -> None:
    hosts = host("a", A, "10.0.0.1", member={}), host("b", B, "10.0.0.2")
    found = plan(*hosts, networks=[[A, B], ["10.0.0.1", "10.0.0.2"]])
    assert found["addresses"] == {"a": A, "b": B} and found["chosen"] == {"b": B} and found["encrypted"]


def test_an_address_that_several_hosts_have_needs_no_survey() -> None:
    found = plan(host("a", A, "10.0.3.1"), host("b", B, "10.0.3.1"))
    assert not found["needs_survey"] and found["chosen"] == {"a": A, "b": B}


def test_a_sole_host_takes_no_address_of_a_tunnel_or_of_a_bridge_for_guests() -> None:
    kinds = {"eth0": "", "eth1": "", "br0": "bridge", "lxdbr0": "bridge", "tap0": "tun", "wg0": "wireguard"}
    masters = {"eth1": "br0", "tap0": "lxdbr0"}
    links = [{"ifname": it, "master": masters.get(it), "linkinfo": {"info_kind": kind}} for it, kind in kinds.items()]
    assert host_paths.unwired_links(links) == {"lxdbr0", "tap0", "wg0"}
    addresses = {"eth0": A, "lxdbr0": "10.0.3.1"}
    assert address_choice.choose_address(addresses, "", A, True, unwired=["10.0.3.1"]) == (A, None)


@pytest.mark.parametrize(
    ("addresses", "explicit", "words"),
    [({}, "", "no address for IPv4"), ({"eth0": "10.0.0.1"}, A, "behind NAT"), ({"eth0": A}, "fd00::1", "needs IPv4")],
)
def test_nat_and_missing_ipv4_are_named(addresses: dict[str, str], explicit: str, words: str) -> None:
    _address, finding = address_choice.choose_address(addresses, explicit, "", False)
    assert finding and words in finding["found"]


def test_nodes_outside_of_the_run_stay_admitted_and_are_tried_unless_they_are_down() -> None:
    nodes = [node("a", A), node("c", C, "down")]
    found = plan(host("b", B), nodes=nodes)
    assert found["admitted"] == {A: None, C: None, B: B} and found["is_complete"] and found["absent"] == {"a": A}
    assert plan(host("b", B), nodes=nodes, lost=["a"])["absent"] == {}


def test_no_host_loses_its_rules_while_no_manager_lists_the_nodes() -> None:
    assert not plan(host("b", B, member={}))["is_complete"]


def test_a_new_host_of_an_encrypted_cluster_needs_wireguard() -> None:
    assert plan(host("a", "10.0.0.1", member={"rerouted_ports": [4789]}), host("b", "10.0.0.2"))["encrypted"]
    assert not plan(host("a", A), host("b", B), encryption=False)["encrypted"]


def test_the_paths_to_a_public_newcomer_are_tested_for_wireguard_unless_the_owner_has_declined_it() -> None:
    member, declining = host("a", "10.0.0.1", member={}), host("a", "10.0.0.1", member={"encryption": "off"})
    assert plan(member, host("b", B))["encrypted"]
    assert not plan(member, host("b", "10.0.0.2"))["encrypted"]
    assert not plan(declining, host("b", B))["encrypted"]
    assert not plan(member, host("b", B), stored_encryption=["off"])["encrypted"]


def judged(reports: dict[str, Any], on_link: list[str], outside: str = "", **options: Any) -> dict[str, list[str]]:
    facts = {name: host(name, report["address"]) for name, report in reports.items()}
    for report in reports.values():
        report["on_link"] = dict.fromkeys(report["heard"], on_link)
    return path_findings(reports, plan(*facts.values(), outside_addresses={"c": outside}), facts, **options)


def without(kind: str) -> dict[str, Any]:
    reports = healthy("a", "b", "c")
    for heard in reports["c"]["heard"].values():
        heard[kind] = False
    return reports


def test_a_lost_port_names_the_hosts_and_whose_firewall_drops_it() -> None:
    [own], [providers] = (judged(without("vxlan"), seen)["problems"] for seen in (["4789/udp"], []))
    assert own.startswith("c (192.0.2.3) does not get 4789/udp from a, b.")
    assert "own firewall (ufw)" in own and "fix: on c, allow 4789/udp from 192.0.2.1, 192.0.2.2" in own
    assert "provider" in providers and "allow 4789/udp from 192.0.2.1, 192.0.2.2 to c" in providers


def test_check_mode_passes_only_what_a_real_run_would_open() -> None:
    assert judged(without("vxlan"), ["4789/udp"], opening=["c"])["problems"] == []
    assert len(judged(without("vxlan"), [], opening=["c"])["problems"]) == 1


def test_an_accepted_check_only_warns() -> None:
    found = judged(without("vxlan"), [], accepted=["paths"])
    assert found["problems"] == [] and "4789/udp" in found["warnings"][0]


@pytest.mark.parametrize(("kind", "needed"), [("encrypted", True), ("vxlan", False)])
def test_encryption_needs_its_port_instead_of_that_of_vxlan(kind: str, needed: bool) -> None:
    reports = without(kind)
    for report in reports.values():
        report["encrypted"] = True
    assert ["4790/udp" in it for it in judged(reports, [])["problems"]] == [True] * needed


def test_nat_is_named_from_the_source_that_others_see_and_from_the_address_of_ssh() -> None:
    reports = without("gossip")
    reports["a"]["tcp"]["c"]["7946"] = reports["b"]["tcp"]["c"]["7946"] = "no answer"
    reports["a"]["heard"]["c"]["sources"] = [C]
    seen, unreached = judged(reports, [], outside=C)["problems"]
    assert "c (192.0.2.3)" in seen and "NAT" in seen and f"a from {C}" in seen
    assert re.search(rf"\bc .*NAT.* {C}", unreached)


def test_packets_that_never_leave_a_host_are_blamed_on_its_own_firewall() -> None:
    reports = without("vxlan")
    reports["a"]["held"] = {"b": [], "c": ["4789/udp", "4790/udp"]}
    held, providers = judged(reports, [], opening=["a"])["problems"]
    assert held.startswith("c (192.0.2.3) does not get 4789/udp from a.") and "provider" not in held
    assert "on a: ufw prepend allow out proto udp to 192.0.2.3 port 4788,4789,4790,7946" in held
    assert "from b." in providers


def test_the_fix_for_ufw_comes_before_a_rule_that_denies() -> None:
    [own] = judged(without("vxlan"), ["4789/udp"])["problems"]
    assert "on c: ufw prepend allow proto udp from 192.0.2.2 to any port 4788,4789,4790,7946" in own


def test_an_address_that_another_host_has_too_is_not_offered() -> None:
    reports = without("gossip")
    reports["a"]["tcp"]["c"]["7946"] = "no answer"
    reports["c"]["on_link"] = reports["a"]["on_link"] = reports["b"]["on_link"] = {"a": [], "b": [], "c": []}
    hosts = host("a", "192.0.2.1", "10.88.0.1"), host("b", "192.0.2.2"), host("c", "192.0.2.3", "10.88.0.1", "10.0.0.3")
    found = path_findings(reports, plan(*hosts), {it["hostname"]: it for it in hosts})
    assert "(10.0.0.3)" in found["problems"][0] and "swarm_cluster_address" in found["problems"][0]
