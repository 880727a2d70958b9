"""Which tasks HAProxy gets, and which texts may reach it."""

import pytest
from msgspec.structs import replace

from swarm_agent.model.network.rows import AddressRow, EndpointRow, PortRow, exposed_ports
from swarm_agent.model.objects import Network, Node
from swarm_agent.model.routing.route_messages import HttpRoute, RouteTable, ServedCertificate
from swarm_agent.model.routing.route_rules import ForwardAuth, RouteRules
from swarm_agent.model.specs import NetworkSpec
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.router import syntax
from swarm_agent.router.plan import plan

ROUTE = HttpRoute(host="shop.test", path="", service_id="shop", service_name="shop")
ON_INGRESS, ON_FRONT = AddressRow("ing", "10.0.0.5", ""), AddressRow("front", "10.0.1.5", "")
ROW = EndpointRow("t1", "shop", "shop", 1, "", (ON_INGRESS,))


def planned(*rows, route=ROUTE, others=()):
    ingress = Network(id="ing", spec=NetworkSpec(ingress=True))
    own = {"ing": "10.0.0.2/24", "front": "10.0.1.2/24"}
    return plan(
        RouteTable(routes=(route, *others)),
        NetworkTables([ingress], own, endpoints=[("n", row) for row in rows]),
        Node(),
    )


@pytest.mark.parametrize(
    ("row", "labelled", "port"),
    [
        ({}, 0, 80),
        ({"exposed": (3000,)}, 0, 3000),
        ({"exposed": exposed_ports({*range(1, 100), 443})}, 0, 80),
        ({"ports": (PortRow("tcp", 5000, 8080, "ingress"), PortRow("udp", 53, 53, "ingress"))}, 0, 5000),
        ({"exposed": (3000,)}, 9000, 9000),  # the task is older than the route
        ({"exposed": (3000,), "web_protocol": "http"}, 9000, 3000),  # it is older than the port's label
        ({"web_protocol": "http", "web_port": 8000}, 9000, 8000),
    ],
)
def test_the_port_comes_from_the_tasks_label_or_its_image(row, labelled, port):
    (server,) = planned(replace(ROW, **row), route=replace(ROUTE, port=labelled)).servers["shop"]
    assert server.port == port


def test_a_further_route_uses_only_tasks_that_were_created_with_its_port():
    old = replace(ROW, web_protocol="http", web_port=80)
    new = replace(old, task_id="t2", web_listeners=(("api", 0, "https"),))
    (server,) = planned(old, new, route=replace(ROUTE, listener="api", protocol="https")).servers["shop.api"]
    assert (server.task_id, server.port) == ("t2", 443)


def test_an_open_route_avoids_an_old_task_whose_port_is_guarded_now():
    admin = replace(ROUTE, path="/admin", listener="admin", port=9000, rules=RouteRules(basic_auth="users"))
    found = planned(replace(ROW, web_protocol="http", web_port=9000), route=replace(ROUTE, port=80), others=[admin])
    assert {key: len(servers) for key, servers in found.servers.items()} == {"shop": 0, "shop.admin": 1}


def test_several_ports_are_a_problem_and_no_guess():
    found = planned(replace(ROW, exposed=(3000, 9229)))
    assert found.servers == {"shop": ()}
    assert "(3000, 9229)" in found.problems["shop"] and "swarm.http.port" in found.problems["shop"]


def test_a_tasks_own_network_wins_over_ingress_because_it_may_be_encrypted():
    (server,) = planned(replace(ROW, addresses=(ON_INGRESS, ON_FRONT))).servers["shop"]
    assert (server.source, server.address) == ("10.0.1.2", "10.0.1.5")
    found = planned(replace(ROW, addresses=(ON_INGRESS, replace(ON_FRONT, network_id="unknown"))))
    assert (found.servers["shop"], "has no address" in found.problems["shop"]) == ((), True)


@pytest.mark.parametrize(
    "row",
    [
        {"active": False},
        {"service_id": "other"},
        {"task_id": "t; help"},
        {"addresses": (AddressRow("ing", "a b", ""),)},
    ],
)
def test_rows_that_are_inactive_foreign_or_malformed_get_no_requests(row):
    assert planned(replace(ROW, **row)).servers == {"shop": ()}


@pytest.mark.parametrize("text", ["a b", "a\n", "a;b", "a'", "%[src]", "${HOME}", "a#"])
def test_no_text_of_the_table_can_mean_something_to_haproxy(text):
    routes = [replace(ROUTE, **{field: text}) for field in ("host", "service_id", "service_name", "listener")]
    asks = RouteRules(forward_auth=ForwardAuth("login"), identity=(text,))
    routes += [replace(ROUTE, rules=it) for it in (RouteRules(allow=(text,)), RouteRules(headers=((text, ""),)), asks)]
    routes += [replace(ROUTE, users=(user,)) for user in (("ann", text), (text, "$2y$05$" + "a" * 53))]
    named = ServedCertificate(id="", names=(text,), chain="", private_key="")
    tables = [RouteTable(routes=(one,)) for one in (*routes, replace(ROUTE, path=f"/{text}"))]
    tables += [RouteTable(thumbprint=text), RouteTable(trusted_proxies=(text,)), RouteTable(certificates=(named,))]
    for table in tables:
        with pytest.raises(ValueError, match="invalid text"):
            syntax.check(table)
