"""Which paths a host tests, with which packets, and what it says about a broken one."""

import base64
from dataclasses import replace

import msgspec
import pytest

from swarm_agent.dataplane.probes.findings import BrokenPath, fault_of, unreached
from swarm_agent.dataplane.probes.rows import PathCause, PathKind, PathRow, decode_row
from swarm_agent.dataplane.probes.targets import MODEST, targets
from swarm_agent.dataplane.probes.watch import PathKey
from swarm_agent.model.host.checks import meaning_of, worded
from swarm_agent.model.network.mtu import MTU_OPTION
from swarm_agent.model.network.rows import AddressRow, EndpointRow
from swarm_agent.model.specs import Driver
from swarm_agent.network.plan.plan import plan
from swarm_agent.network.plan.probes import beside_mesh
from swarm_agent.network.plan.tables import HostFacts, NetworkTables, own_peer_rows
from tests.support.network_bed import make_network

KEYS = [base64.b64encode(bytes([number]) * 32).decode() for number in (1, 2)]
FACTS = HostFacts("me", "192.168.7.1", key=KEYS[0])
MESH, NETWORK = PathKey("other", PathKind.MESH), PathKey("other", PathKind.NETWORK)
ROWS = {"me": PathRow("host1"), "other": PathRow("host2", {PathKind.MESH: 1450, PathKind.NETWORK: 1390})}
DB = EndpointRow("t", "s", "db", 1, "", (AddressRow("ingress", "10.0.0.5", ""), AddressRow("back", "10.0.1.5", "")))


def cluster(*encrypted, tasks=(DB,)):
    networks = [
        make_network(name, vni, ingress=name == "ingress", encrypted=name in encrypted)
        for name, vni in (("ingress", 4097), ("back", 4098))
    ]
    return NetworkTables(
        networks,
        own={"ingress": "10.0.0.2/24", "back": "10.0.1.2/24"},
        hosts={"me": "192.168.7.1", "other": "192.168.7.2"},
        endpoints=[("other", task) for task in tasks],
        peers=[("other", row) for row in own_peer_rows({"ingress": "10.0.0.3/24", "back": "10.0.1.3/24"}, KEYS[1])],
    )


def probed(tables, rows=ROWS):
    found = targets(tables, plan(tables, FACTS), rows)
    return {path: (target.port, target.wire_size, target.gateway) for path, target in found.items()}


@pytest.mark.parametrize(
    ("encrypted", "expected"),
    [
        ((), {MESH: (4789, 1500, "")}),
        (("back",), {MESH: (4789, 1500, ""), NETWORK: (4790, 1500, "10.0.1.3")}),
        (("ingress",), {MESH: (4790, 1500, ""), NETWORK: (4789, 1440, "10.0.1.3")}),
        (("ingress", "back"), {MESH: (4790, 1500, "")}),
    ],
)
def test_each_port_on_the_wire_is_tested_once(encrypted, expected):
    assert probed(cluster(*encrypted)) == expected


def test_a_host_without_tasks_is_tested_last_and_only_through_the_mesh():
    tables = cluster("back", tasks=())
    assert {path: it.used for path, it in targets(tables, plan(tables, FACTS), ROWS).items()} == {MESH: False}


def test_a_host_without_a_row_gets_modest_packets_and_no_ping():
    assert probed(cluster("back"), rows={}) == {MESH: (4789, MODEST + 50, "")}


def test_probes_are_no_larger_than_the_peers_or_the_networks_packets():
    assert probed(cluster(), {"other": PathRow(sizes={PathKind.MESH: 1350})})[MESH] == (4789, 1400, "")
    tables, driver, change = cluster(), Driver("overlay", {MTU_OPTION: "1300"}), msgspec.structs.replace
    networks = [change(one, spec=change(one.spec, driver_configuration=driver)) for one in tables.networks]
    assert probed(replace(tables, networks=networks))[MESH] == (4789, 1350, "")


def test_a_broken_tunnel_of_a_network_concerns_only_the_addresses_there():
    tables = cluster("back")
    others = beside_mesh(plan(tables, FACTS))
    assert unreached(tables, {NETWORK}, others) == {"10.0.1.5"}
    assert unreached(tables, {MESH}, others) == {"10.0.0.5", "10.0.1.5"}


def test_a_fault_names_the_port_the_direction_and_the_services_that_run_only_there():
    tables = cluster("back")
    target = targets(tables, plan(tables, FACTS), ROWS)[NETWORK]
    fault = fault_of(BrokenPath(NETWORK, PathCause.PORT, True, "other"), target, "me", tables, ROWS)
    assert worded(meaning_of(fault).text, fault, "host1", "host2") == "UDP port 4790 is closed between host1 and host2"
    assert fault.detail == (
        "TCP passes, and the tunnel's packets are lost from host2 (192.168.7.2) to host1 (192.168.7.1), "
        "but not the other way; host1 may be unable to reach any task of db"
    )


@pytest.mark.parametrize("row", [b"", b"\xc1", b"\x91\xa1\xff", msgspec.msgpack.encode(["a", {"mesh": 1 << 20}])])
def test_an_unreadable_row_says_nothing(row):
    assert decode_row(row) == PathRow()
