"""A router goes only by an order, and a forgotten variable is none."""

from __future__ import annotations

from tests.unit.playbooks.conftest import Fleet

ADDRESS = "10.0.0.99"


def test_a_router_stays_unless_the_inventory_orders_its_removal(fleet: Fleet) -> None:
    router = {"has_router": True, "floating": {"installed": ADDRESS, "wanted": "", "answered_by": ""}}
    fleet.add("forgotten", member=True, facts=router)
    fleet.add("ordered", "workers", member=True, facts=router, inventory={"swarm_router": False})
    fleet.add("exact", "workers", member=True, facts=router, inventory={"swarm_exact": True})
    fleet.add("plain", "workers", member=True)
    done = fleet.play("site.yml")
    assert done.code == 0, done.text
    agents = {call["host"]: call["arguments"] for call in fleet.calls("swarm_agent")}
    assert {host: it["router_address"] for host, it in agents.items() if it["router_unit"]} == {"forgotten": ADDRESS}
    assert [it["arguments"]["name"] for it in fleet.calls("swarm_node") if it["arguments"]["router"]] == [
        "id-forgotten"
    ]
