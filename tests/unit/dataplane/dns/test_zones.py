"""Zones built from rows, and the names in them."""

from __future__ import annotations

import ipaddress

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from swarm_agent.dataplane.dns.answers import ZoneView
from swarm_agent.dataplane.dns.zones import Directory, build
from swarm_agent.model.network.rows import PortRow
from tests.unit.dataplane.dns.tables import NETWORKS, network, row


def directory(*rows, networks=NETWORKS, owner="node1", previous=None):
    return build(networks, [(owner, one) for one in rows], previous or Directory())


def addresses(found_in: Directory, name: str, *, network_id="n1", source="") -> set[str] | None:
    """The addresses of a name. Empty if the name is denied, None if it is not a cluster name."""
    found = ZoneView(found_in.visible(network_id, source)).lookup(name)
    return None if found is None else {str(ipaddress.ip_address(one)) for one in found}


WEB = [row("web", slot, f"10.0.1.{10 + slot}", vip="10.0.1.5", aliases=("www",)) for slot in (1, 2)]


def test_a_service_and_its_aliases_resolve_to_its_vip():
    for name in ("web", "www", "web.net1", "www.net1"):
        assert addresses(directory(*WEB), name) == {"10.0.1.5"}, name


def test_the_tasks_prefix_resolves_a_service_or_alias_to_its_tasks():
    for name in ("tasks.web", "tasks.www", "tasks.web.net1"):
        assert addresses(directory(*WEB), name) == {"10.0.1.11", "10.0.1.12"}, name


def test_a_service_without_a_vip_resolves_to_its_tasks():
    rows = [row("db", slot, f"10.0.1.{10 + slot}") for slot in (1, 2, 3)]
    assert addresses(directory(*rows), "db") == {"10.0.1.11", "10.0.1.12", "10.0.1.13"}


def test_a_task_is_found_by_container_name_short_id_and_hostname():
    task = row("web", 1, "10.0.1.11", vip="10.0.1.5", hostname="Front")
    for name in ("web.1.webtask1", task.container_id[:12], "front", "web.1.webtask1.net1"):
        assert addresses(directory(task), name) == {"10.0.1.11"}, name


def test_a_task_of_a_project_has_the_names_of_its_container_under_compose():
    def task(slot):
        return replace(row("shop_db", slot, f"10.0.1.1{slot}", vip="10.0.1.5", aliases=("db",)), own_name=True)

    for name in ("shop-db-1", "shop_db_1", "shop-db-1.net1"):
        assert addresses(directory(task(1)), name) == {"10.0.1.5"}
        assert addresses(directory(task(1), task(2)), name) == {"10.0.1.11"}
    assert addresses(directory(task(1), task(2)), "shop-db-2") == {"10.0.1.12"}
    assert addresses(directory(replace(task(1), own_name=False)), "shop-db-1") is None


def test_a_task_of_a_global_service_is_named_by_its_node():
    assert addresses(directory(row("agent", 0, "10.0.1.7"), owner="node7"), "agent.node7.agenttask0") == {"10.0.1.7"}


def test_an_alias_of_two_services_resolves_to_both():
    rows = [
        row("blue", 1, "10.0.1.11", vip="10.0.1.5", aliases=("app",)),
        row("green", 1, "10.0.1.12", vip="10.0.1.6", aliases=("app",)),
    ]
    assert addresses(directory(*rows), "app") == {"10.0.1.5", "10.0.1.6"}


def test_an_inactive_task_resolves_by_its_own_name_only():
    rows = [WEB[0], row("web", 2, "10.0.1.12", vip="10.0.1.5", active=False)]
    assert addresses(directory(*rows), "tasks.web") == {"10.0.1.11"}
    assert addresses(directory(*rows), "web.2.webtask2") == {"10.0.1.12"}


def test_a_vip_resolves_before_a_task_is_active():
    starting = directory(row("web", 1, "10.0.1.11", vip="10.0.1.5", active=False))
    assert addresses(starting, "web") == {"10.0.1.5"}
    assert addresses(starting, "tasks.web") == set()


def test_a_service_without_vip_or_active_tasks_is_denied_and_not_forwarded():
    starting = directory(row("web", 1, "10.0.1.11", active=False))
    assert addresses(starting, "web") == set()
    assert addresses(starting, "tasks.web") == set()
    assert addresses(starting, "unheard") is None


def test_a_name_that_is_denied_in_one_network_is_looked_for_in_the_next():
    rows = [
        row("web", 1, "10.0.1.11", aliases=("app",), active=False),
        row("other", 1, "10.0.2.11", aliases=("app",)),
        row("asker", 1, "10.0.1.99", "10.0.2.99"),
    ]
    assert addresses(directory(*rows), "app", source="10.0.1.99") == {"10.0.2.11"}


def test_names_are_seen_on_their_own_network_only():
    rows = [*WEB, row("db", 1, "10.0.2.11")]
    assert addresses(directory(*rows), "db") is None
    assert addresses(directory(*rows), "db.net2") is None
    assert addresses(directory(*rows), "web", network_id="n2") is None


def test_a_task_on_two_networks_sees_both_and_prefers_the_queried_one():
    both = row("both", 1, "10.0.1.20", "10.0.2.20", vips={"n1": "10.0.1.3", "n2": "10.0.2.3"})
    tables = directory(both, row("db", 1, "10.0.2.11"), *WEB)
    assert addresses(tables, "db", source="10.0.1.20") == {"10.0.2.11"}
    assert addresses(tables, "both", source="10.0.1.20") == {"10.0.1.3"}
    assert addresses(tables, "both.net2", source="10.0.1.20") == {"10.0.2.3"}
    assert addresses(tables, "db", source="10.0.1.11") is None


def test_a_plain_container_on_two_networks_sees_both():
    """It has one row per network, and queries the DNS server of the network that it was created on."""
    box = [replace(row("", at, f"10.0.{at}.30"), service_id="", service_name="", container_id="box") for at in (1, 2)]
    tables = directory(*box, row("db", 1, "10.0.2.11"), *WEB)
    assert addresses(tables, "db", source="10.0.1.30") == {"10.0.2.11"}
    assert addresses(tables, "db", source="10.0.1.11") is None


def test_the_ingress_network_has_no_names():
    tables = directory(row("web", 1, "10.0.9.11", "10.0.1.11", vips={"n9": "10.0.9.5", "n1": "10.0.1.5"}))
    assert "n9" not in tables.zones
    assert tables.visible("n1", "10.0.1.11") == (tables.zones["n1"],)
    assert addresses(tables, "web") == {"10.0.1.5"}


def test_ptr_records_name_tasks_and_vips_and_deny_unused_addresses():
    view = ZoneView(directory(*WEB).visible("n1", ""))
    assert view.lookup("11.1.0.10.in-addr.arpa") == ("web.1.webtask1.net1",)
    assert view.lookup("5.1.0.10.in-addr.arpa") == ("web.net1",)
    assert view.lookup("77.1.0.10.in-addr.arpa") == ()
    assert view.lookup("8.8.8.8.in-addr.arpa") is None
    assert view.lookup("nonsense.in-addr.arpa") is None


def test_named_ports_have_srv_records():
    ports = (PortRow("tcp", 8080, 80, "ingress", "http"), PortRow("udp", 53, 0, "ingress", ""))
    rows = [row("web", slot, f"10.0.1.{10 + slot}", vip="10.0.1.5", ports=ports) for slot in (1, 2)]
    view = ZoneView(directory(*rows).visible("n1", ""))
    assert [(one.target, one.port) for one in view.lookup("_http._tcp.web")] == [("web.net1", 8080)]
    assert sorted(one.target for one in view.lookup("_http._tcp.tasks.web.net1")) == [
        "web.1.webtask1.net1",
        "web.2.webtask2.net1",
    ]
    assert view.lookup("_domain._udp.web") is None


def test_a_malformed_row_does_not_affect_other_rows():
    good = row("odd", 1, "10.0.1.30")
    odd = msgspec.structs.replace(good, addresses=(msgspec.structs.replace(good.addresses[0], ip="10.0.1.300"),))
    assert addresses(directory(odd, *WEB), "web") == {"10.0.1.5"}


def test_only_changed_zones_are_rebuilt():
    first = directory(*WEB, row("db", 1, "10.0.2.11"))
    second = directory(*WEB[::-1], row("db", 1, "10.0.2.12"), previous=first)
    assert second.zones["n1"] is first.zones["n1"]
    assert second.zones["n2"] is not first.zones["n2"]
    renamed = directory(*WEB, networks=[network(1, "front")], previous=second)
    assert addresses(renamed, "web.front") == {"10.0.1.5"}
    assert addresses(renamed, "web.net1") is None


states = st.lists(
    st.lists(
        st.builds(
            lambda service, slot, net, active, vip: row(
                service, slot, f"10.0.{net}.{10 + slot}", active=active, vip=f"10.0.{net}.5" if vip else ""
            ),
            st.sampled_from(["a", "b"]), st.integers(1, 4), st.integers(1, 2), st.booleans(), st.booleans(),
        ),
        max_size=6,
        unique_by=lambda one: one.task_id,
    ),
    min_size=1,
    max_size=5,
)  # fmt: skip


@given(states)
def test_an_incremental_directory_equals_one_built_from_scratch(history):
    grown = Directory()
    for rows in history:
        grown = directory(*rows, previous=grown)
    fresh = directory(*history[-1])
    assert grown.others == fresh.others
    for network_id, zone in fresh.zones.items():
        other = grown.zones[network_id]
        assert {key: set(other.get(key)) for key in other.index} == {key: set(zone.get(key)) for key in zone.index}


# --- networks with IPv6 ----------------------------------------------------------------------------------------------

DUAL = [network(1, six=True), network(2)]
RR = [row("rr", slot, f"10.0.1.{20 + slot}") for slot in (1, 2)]


def test_every_address_has_an_ipv6_counterpart_on_a_dual_stack_network():
    found = directory(*WEB, *RR, networks=DUAL)
    assert addresses(found, "web") == {"10.0.1.5", "fd00:1::5"}
    assert addresses(found, "rr") == {"10.0.1.21", "fd00:1::15", "10.0.1.22", "fd00:1::16"}
    assert addresses(found, "tasks.www") == {"10.0.1.11", "fd00:1::b", "10.0.1.12", "fd00:1::c"}
    assert addresses(found, "web.1.webtask1") == {"10.0.1.11", "fd00:1::b"}


def test_ipv6_addresses_have_ptr_records_and_unused_ones_are_denied():
    view = ZoneView(directory(*WEB, networks=DUAL).visible("n1", ""))

    def names(address: str) -> tuple[str, ...] | None:
        return view.lookup(ipaddress.ip_address(address).reverse_pointer)

    assert names("fd00:1::5") == ("web.net1",)
    assert names("fd00:1::b") == ("web.1.webtask1.net1",)
    assert names("fd00:1::ff") == ()
    assert names("fd00:2::5") is None


def test_a_host_that_cannot_balance_ipv6_returns_no_ipv6_vips():
    found = build(DUAL, [("node1", one) for one in (*WEB, *RR)], Directory(), vips6=False)
    assert addresses(found, "web") == {"10.0.1.5"}
    assert addresses(found, "tasks.web") == {"10.0.1.11", "fd00:1::b", "10.0.1.12", "fd00:1::c"}
    assert addresses(found, "rr") == {"10.0.1.21", "fd00:1::15", "10.0.1.22", "fd00:1::16"}


@pytest.mark.parametrize("name", ["web", "www", "tasks.web", "web.net1", "web.1.webtask1"])
def test_a_node_cannot_take_over_a_name_that_the_leader_signed(name):
    task = row("other", 1, "10.0.1.66", hostname=name)
    plain = replace(row("", 0, "10.0.1.67", aliases=(name,), hostname=name), service_id="")
    assert addresses(directory(*WEB, task, plain), name) == addresses(directory(*WEB), name)


def test_a_node_cannot_take_over_a_name_on_the_clients_other_network():
    rows = [row("client", 1, "10.0.1.9", "10.0.2.9"), row("db", 1, "10.0.2.11", vip="10.0.2.5")]
    forged = replace(row("other", 1, "10.0.1.66", hostname="db"), container_id="db")
    assert addresses(directory(*rows, forged), "db", source="10.0.1.9") == {"10.0.2.5"}


def test_a_hostname_answers_while_the_service_of_that_name_has_no_active_task():
    assert addresses(directory(row("db", 1, "10.0.1.11", hostname="db", active=False)), "db") == {"10.0.1.11"}
