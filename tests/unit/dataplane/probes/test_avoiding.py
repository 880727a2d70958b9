"""Balancers, DNS and routers prefer the tasks that their host reaches, and try all if it reaches none."""

from dataclasses import replace

import pytest

from swarm_agent.dataplane.dns.zones import Directory, build
from swarm_agent.model.network.rows import PortRow
from swarm_agent.model.objects import Node
from swarm_agent.model.routing.route_messages import HttpRoute, RouteTable
from swarm_agent.network.plan.names import PUBLISHED_BIT
from swarm_agent.network.plan.plan import plan
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.network.report import Reporter
from swarm_agent.router import plan as router
from tests.unit.dataplane.dns import tables as dns
from tests.unit.dataplane.dns.test_zones import addresses
from tests.unit.network.test_plan import FACTS, HOSTS, INGRESS, WEB, row

FAR, NEAR, VIP = "10.0.0.5", "10.0.0.6", "10.0.0.9"
CASES = pytest.mark.parametrize(
    ("unreached", "used"), [((), {FAR, NEAR}), ((FAR,), {NEAR}), ((FAR, NEAR), {FAR, NEAR})], ids=["all", "one", "none"]
)


def tables(unreached, *rows):
    endpoints = [("other", one) for one in rows or (row(5, WEB, vip=VIP), row(6, WEB, vip=VIP))]
    return NetworkTables([INGRESS], {INGRESS.id: "10.0.0.2/24"}, HOSTS, endpoints, unreached=frozenset(unreached))


def destinations(state, chain):
    return {rule.split()[-1].partition(":")[0] for rule in state.chains["nat", chain] if "DNAT" in rule}


@CASES
def test_iptables(unreached, used):
    state = plan(tables(unreached), FACTS)
    assert destinations(state, "SWARM-P-tcp-8080") == destinations(state, f"SWARM-V-{VIP}") == used
    whole = plan(tables(()), FACTS)
    assert (state.fdb, state.routes) == (whole.fdb, whole.routes)  # open connections may outlast the fault


@CASES
def test_ipvs(unreached, used):
    weights = plan(tables(unreached), replace(FACTS, balancer="ipvs")).destinations
    assert {ip for (_, ip, _), weight in weights.items() if weight} == used
    assert {ip for mark, ip, _ in weights if mark & PUBLISHED_BIT} == {FAR, NEAR}


def test_a_port_that_only_unreached_tasks_have_keeps_them():
    other_port = PortRow("tcp", 81, 8081, "ingress")
    state = plan(tables([FAR], row(5, WEB, other_port), row(6, WEB)), FACTS)
    assert (destinations(state, "SWARM-P-tcp-8080"), destinations(state, "SWARM-P-tcp-8081")) == ({NEAR}, {FAR})


def test_a_stopping_task_does_not_replace_an_unreached_one():
    state = plan(tables([FAR], row(5, WEB), row(6, WEB, active=False)), FACTS)
    assert destinations(state, "SWARM-P-tcp-8080") == {FAR}


def test_the_mesh_report_marks_unreached_tasks():
    port, _ = Reporter(tables([FAR]), "me", plan(tables([FAR]), FACTS), {}).frontends()
    assert [backend.state for backend in port.backends] == ["unreached", "active"]


@CASES
def test_routers(unreached, used):
    route = HttpRoute(host="web.test", path="", service_id="s", service_name="web")
    planned = router.plan(RouteTable(routes=(route,)), tables(unreached), Node())
    assert {server.address for server in planned.servers["s"]} == used
    assert planned.lost(unreached) == (["s"] if len(unreached) == 2 else [])


def test_dns_round_robin_but_not_the_list_of_tasks():
    first, second = "10.0.1.11", "10.0.1.12"
    endpoints = [("other", dns.row("db", 1, first)), ("other", dns.row("db", 2, second))]
    directory = Directory()
    for unreached, used in (([first], {second}), ([first, second], {first, second}), ([second], {first})):
        directory = build(dns.NETWORKS, endpoints, directory, unreached=unreached)
        assert (addresses(directory, "db"), addresses(directory, "tasks.db")) == (used, {first, second})
