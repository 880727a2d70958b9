"""The answers that depend on who asks, and the names of tasks that are not healthy yet."""

import ipaddress

from msgspec.structs import replace

from swarm_agent.dataplane.dns.answers import ZoneView
from swarm_agent.dataplane.dns.zones import Directory, build
from tests.unit.dataplane.dns.tables import NETWORKS, row


def resolve(rows, source, name):
    directory = build(NETWORKS, [("node1", one) for one in rows], Directory())
    found = ZoneView(directory.visible("n1", source), asker=directory.askers.get(("n1", source))).lookup(name)
    return found and sorted(str(ipaddress.ip_address(it)) for it in found)


def test_a_task_gets_its_own_address_for_its_name_and_others_get_the_vip():
    rows = [replace(row("web", slot, f"10.0.1.1{slot}", vip="10.0.1.5"), own_name=True) for slot in (1, 2)]
    assert [resolve(rows, f"10.0.1.1{n}", "web") for n in (1, 2, 3)] == [["10.0.1.11"], ["10.0.1.12"], ["10.0.1.5"]]
    assert resolve(rows, "10.0.1.11", "tasks.web") == ["10.0.1.11", "10.0.1.12"]


def test_a_link_is_one_tasks_name_and_never_leaves_its_networks():
    app = replace(row("app", 1, "10.0.1.11"), links=(("db", "near"), ("far", "apart")))
    rows = [app, row("near", 1, "10.0.1.12"), row("db", 1, "10.0.1.13"), row("apart", 1, "10.0.2.14")]
    assert [resolve(rows, f"10.0.1.1{n}", "db") for n in (1, 2)] == [["10.0.1.12"], ["10.0.1.13"]]
    assert resolve(rows, "10.0.1.11", "far") == ()


def test_an_early_task_has_the_name_only_while_no_task_is_active():
    early = replace(row("db", 1, "10.0.1.11", active=False), early=True)
    assert resolve([early, row("db", 2, "10.0.1.12", active=False)], "", "db") == ["10.0.1.11"]
    assert resolve([early, row("db", 2, "10.0.1.12")], "", "db") == ["10.0.1.12"]
