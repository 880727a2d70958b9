"""What `swarmctl route ls` and `explain` say about routers, tasks and addresses."""

import json
import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.routes.probe import PortAnswer, judge
from swarm_agent.manager.routes.table import route_table
from swarm_agent.model.objects import Cluster, Network, NetworkAttachment, Node, Service, Task
from swarm_agent.model.report.host_use import ADDRESS, HostUse
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.routing.route_messages import NO_ADDRESS, RouterNews, RouterReport
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.specs import NetworkSpec
from swarm_client.api.errors import ClientError
from tests.support.pebble import self_signed
from tests.support.waiting import until
from tests.unit.api.kit import make_node
from tests.unit.routes.kit import ROUTER


def node(name, address, router=True, **more):
    plain = make_node(name, name, **more)
    labels = {routes.ROUTER: "true"} if router else {}
    return replace(plain, spec=replace(plain.spec, labels=labels), host_uses=[HostUse(ADDRESS, address)])


@pytest.fixture
async def shop(cluster):
    await cluster.add_router()
    await cluster.service("shop", host="a.test", port="8080")
    await cluster.new_certificate("a.test")
    await until(lambda: cluster.listed().routers[0].state == "ready")
    return cluster.store.view().by_name(Service, "shop")


async def test_a_working_name_is_listed_and_explained(cluster, shop):
    lines = [" ".join(line.split()) for line in (await cluster.ctl("route", "ls", "a.test")).splitlines()]
    day = cluster.route("a.test").certificate.not_after[:10]
    assert lines == [
        "NAME SERVICE TASKS STATE CERTIFICATE",
        f"a.test shop:8080 1 ready local, until {day}",
        "",
        "ROUTER ADDRESS STATE HAPROXY ERROR",
        "first 10.1.1.1 ready 3.0",
    ]
    assert json.loads(await cluster.ctl("route", "ls", "--json"))["Routes"][0]["Host"] == "a.test"
    assert "https://a.test is ready, with a certificate from Swarm local CA" in await cluster.ctl("explain", "a.test")
    assert "the node is a router: ready" in await cluster.ctl("explain", "first")
    with pytest.raises(ClientError, match=r"no route .*b\.test"):
        await cluster.ctl("route", "ls", "b.test")


async def test_a_service_without_tasks_is_not_ready(cluster, shop):
    for name, replicas, state in (("starting", 1, "pending"), ("stopped", 0, "failing")):
        await cluster.declare(name, {"host": f"{name}.test"}, Mode={"Replicated": {"Replicas": replicas}})
        await cluster.new_certificate(f"{name}.test")
        route = cluster.route(f"{name}.test")
        assert (route.state, route.problems) == (state, [f"service {name} has no running task"])
        with pytest.raises(ClientError, match=rf"{name} .*not ready"):
            await cluster.ctl("route", "ls", name)


async def test_one_routers_fault_is_a_warning_and_that_of_all_a_problem(cluster, shop):
    await cluster.store.update(lambda tx: tx.create(node("second", "192.0.2.2", state="down")))
    assert (cluster.route("a.test").state, cluster.route("a.test").warnings) == (
        "ready",
        ["router second: the host is down"],
    )
    cluster.report = RouterReport(error="port 443 is in use")
    cluster.feed()
    await until(lambda: cluster.route("a.test").state == "failing")
    assert "router first: port 443 is in use" in cluster.route("a.test").problems
    with pytest.raises(ClientError, match=r"not served by first \(port 443 is in use\)|no new certificate yet"):
        await cluster.ctl("route", "renew", "a.test", "--timeout", "1")

    cluster.report = RouterReport(problems={shop.id: "the image exposes several ports"})
    cluster.feed()
    await until(lambda: cluster.route("a.test").problems == ["the image exposes several ports"])


async def test_a_router_that_is_about_to_get_its_address_is_awaited(cluster, shop):
    cluster.report = RouterReport(problems={shop.id: NO_ADDRESS})
    cluster.feed()
    await until(lambda: cluster.route("a.test").problems)
    assert cluster.route("a.test").state == "pending"

    def join_full_network(tx):
        (task,) = tx.find(Task, service_id=shop.id)
        network = Network(id="full", spec=NetworkSpec(name="full"))
        tx.update(replace(task, networks_attachments=[NetworkAttachment(network=network)]))

    await cluster.store.update(join_full_network)
    assert (cluster.route("a.test").state, cluster.route("a.test").problems) == ("failing", [NO_ADDRESS])


async def test_a_new_name_is_not_ready_until_each_serving_router_has_it(cluster, shop):
    """Until then, a router answers for the name with an older route, such as a wildcard's."""
    await cluster.store.update(lambda tx: tx.create(node("second", "192.0.2.2")))
    assert cluster.route("a.test").state == "ready", "a router that has not started serves nothing wrong"

    def confirm():
        digest = route_table(cluster.store.view()).digest
        cluster.reports.add("second", RouterNews(report=RouterReport(digest=digest)))

    confirm()
    await cluster.service("blog", host="b.test")
    await cluster.new_certificate("b.test")
    await until(lambda: [router.state for router in cluster.listed().routers] == ["ready", "updating"])
    route = cluster.route("b.test")
    assert (route.state, route.problems) == ("pending", ["router second has not confirmed the latest routes yet"])
    confirm()
    await until(lambda: cluster.route("b.test").state == "ready")


async def test_reports_are_bounded_and_only_routers_are_heard(cluster, shop):
    def add(tx):
        tx.create(node("second", "192.0.2.2"))
        tx.create(node("plain", "192.0.2.3", router=False))

    await cluster.store.update(add)
    report = RouterReport(error="\x1b[2J\n" + "x" * 10**6, problems={str(n): "x" for n in range(1000)})
    for name in ("plain", "second"):
        cluster.reports.add(name, RouterNews(report=report))
    kept = (await until(lambda: cluster.store.view().get(RouterState, "second"))).report
    assert (len(kept.error), kept.error.isprintable(), kept.problems) == (400, True, {})
    assert cluster.store.view().get(RouterState, "plain") is None
    await cluster.store.update(lambda tx: tx.delete(Node, "second"))
    await until(lambda: cluster.store.view().get(RouterState, "second") is None)


async def test_invalid_stored_settings_stop_orders_instead_of_choosing_the_default_ca(cluster, shop):
    def spoil(tx):
        (old,) = tx.all(Cluster)
        tx.update(replace(old, spec=replace(old.spec, labels={**old.spec.labels, router_settings.ACCESS_LOG: "maybe"})))

    await cluster.store.update(spoil)
    await cluster.service("blog", host="blog.example.com")  # it has no address, so no order could follow anyway
    await cluster.settle()
    assert re.search(r"settings .*swarm\.http\.access_log", cluster.route("blog.example.com").problems[0])
    assert not cluster.lookups


async def test_wrong_dns_is_only_a_warning_for_a_name_with_its_own_certificate(cluster, shop):
    await cluster.secret("tls", "".join(self_signed("blog.example.com")))
    await cluster.service("blog", host="blog.example.com", certificate="tls")
    await until(lambda: cluster.route("blog.example.com").warnings)
    await cluster.confirmed()
    assert cluster.route("blog.example.com").state == "ready"
    cluster.dns["blog.example.com"] = [ROUTER]
    await cluster.settle()
    cluster.jump_to(cluster.now() + 120 * 10**9)
    await until(lambda: not cluster.route("blog.example.com").warnings)


NODES = [node("host1", "192.0.2.1"), node("host2", "192.0.2.2"), node("host3", "192.0.2.3", router=False)]
OURS, OTHER, NONE = PortAnswer


@pytest.mark.parametrize(
    ("answers", "misdirected", "doubt"),
    [
        ({"203.0.113.7": OURS}, "", ""),  # a load balancer
        (
            {"203.0.113.7": NONE},
            "203.0.113.7, which is not a host of this cluster, and its port 80 does not answer",
            "",
        ),
        ({"192.0.2.3": NONE}, "192.0.2.3, which is host3, but that host is not a router", ""),
        (
            {"192.0.2.1": OTHER},
            "192.0.2.1, which is the router host1, but another web server answers on its port 80",
            "",
        ),
        (
            {"192.0.2.1": OURS, "192.0.2.2": NONE},
            "",
            "192.0.2.2, which is the router host2, but its port 80 does not answer",
        ),
    ],
)
def test_the_verdict_names_the_address_that_is_wrong(answers, misdirected, doubt):
    expected = tuple(text and f"shop.example.com points to {text}" for text in (misdirected, doubt))
    assert judge("shop.example.com", answers, NODES) == expected


@pytest.mark.parametrize(
    ("trusted", "warns"), [("0.0.0.0/0", True), ("10.0.0.1,2000::/3", True), ("10.0.0.0/8,fc00::/7", False)]
)
async def test_trust_in_every_client_gets_a_warning(cluster, trusted, warns):
    await cluster.declare("office", {"host": "a.test", "allow": "192.0.2.1"})
    told = await cluster.ctl("route", "set", f"trusted_proxies={trusted}")
    assert ["any address" in text for text in (told, " ".join(cluster.route("a.test").warnings))] == [warns, warns]


async def test_a_router_that_is_out_of_reach_may_lack_a_guard(cluster, shop):
    await cluster.declare("office", {"host": "b.test", "allow": "192.0.2.1"})
    lost = node("far", "10.1.1.9")
    await cluster.store.update(lambda tx: tx.create(replace(lost, status=replace(lost.status, state="down"))))
    told = [" ".join(cluster.route(name).warnings) for name in ("a.test", "b.test")]
    assert ["router far may still serve" in text for text in told] == [False, True]
