"""What the API accepts and refuses below `swarm.http.`, and the table that follows from it."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from swarm_agent.manager.routes import table
from swarm_agent.model import limits
from swarm_agent.model.objects import Service, UpdateStatus
from swarm_agent.model.routing import route_messages, router_settings, routes
from swarm_agent.model.session import decode_to_node, encode_message
from swarm_client.api.errors import ClientError
from tests.support.waiting import until
from tests.unit.api.kit import make_node


async def store_labels(cluster, name, labels, **fields):
    """Change a service without the API's checks, as an older release or an automatic rollback does."""

    def write(tx):
        service = tx.by_name(Service, name)
        tx.update(replace(service, spec=replace(service.spec, labels=labels), **fields))

    await cluster.store.update(write)


def targets(cluster):
    return [(route.host + route.path, route.service_name) for route in cluster.table.routes]


async def test_labels_and_settings_reach_the_routers_and_no_other_node(cluster):
    await cluster.add_router()
    await cluster.service("shop", host="Shop.test, *.shop.test")
    await cluster.service("api", host="shop.test", path="/api/", port="8080", protocol="grpc")
    await cluster.set({"trusted_proxies": "10.0.0.5, fd00::/8", "proxy_protocol": "on", "access_log": "on"})
    await until(lambda: len(cluster.table.certificates) == 2)
    sent = cluster.table
    assert targets(cluster) == [("*.shop.test", "shop"), ("shop.test", "shop"), ("shop.test/api", "api")]
    assert (sent.routes[2].port, sent.routes[2].protocol) == (8080, "h2c")
    assert (sent.trusted_proxies, sent.proxy_protocol, sent.access_log) == (("10.0.0.5/32", "fd00::/8"), True, True)
    assert decode_to_node(encode_message(route_messages.Routes(table=sent))).table == sent

    plain = make_node("w", "worker")
    engine = replace(plain.description.engine, labels={routes.ROUTER: "true"})  # hosts write these themselves
    worker = replace(plain, description=replace(plain.description, engine=engine))
    assert table.FEED.compute(cluster.store.view(), worker) == route_messages.Routes(table=None)
    await cluster.label_node({})
    assert cluster.table is None


@pytest.mark.parametrize(
    ("labels", "text"),
    [
        ({"host": ""}, r"host: ''.* DNS name"),
        ({"host": "https://shop.test"}, r"'https://shop\.test'.* scheme"),
        ({"host": "a.test b.test"}, r"'a\.test b\.test'.* commas"),
        ({"host": "a.test\n"}, r"host: .*DNS name"),
        ({"host": "a.test;show env"}, r"host: .*DNS name"),
        ({"host": "a.*.test"}, r"host: .*DNS name"),
        ({"host": "192.0.2.1"}, r"host: .*DNS name"),
        ({"host": "a" * 64 + ".test"}, r"host: .*DNS name"),
        ({"host": "bücher.test"}, "xn-- form"),
        ({"host": ",".join(f"n{n}.test" for n in range(101))}, r"101 names.* 100\b"),
        ({"host": "*.example.com"}, r"HTTP-01 .*\*\.example\.com"),
        ({"host": "*.test"}, r"\*\.test.* \*\.shop\.test"),
        ({"host": "a.test", "path": "api"}, "path: 'api'"),
        ({"host": "a.test", "path": "/a b"}, "path: '/a b'"),
        ({"host": "a.test", "path": "/a/../b"}, r"path: '/a/\.\./b'"),
        ({"host": "a.test", "path": "/.well-known/acme-challenge"}, r"routers .*/\.well-known/acme-challenge"),
        ({"host": "a.test", "port": "65536"}, "port: '65536'"),
        ({"host": "a.test", "protocol": "tcp"}, r"'tcp'.* http, h2c, grpc"),
        ({"host": "a.test", "certificate": "nothing"}, "no secret nothing"),
        ({"port": "80"}, r"swarm\.http\.port .*swarm\.http\.host"),
        ({"hosts": "a.test"}, r"swarm\.http\.hosts .*swarm\.http\.host\?"),
    ],
)
async def test_a_bad_label_is_refused(cluster, labels, text):
    status, answer = await cluster.declare("shop", labels)
    assert status == 400 and re.search(text, answer["message"])
    assert not cluster.store.view().all(Service)


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ({"Mode": {"ReplicatedJob": {}}}, "mode replicated"),
        ({"TaskTemplate": {"ContainerSpec": {"Image": "web"}, "Networks": [{"Target": "host"}]}}, "on network host"),
        (
            {"Labels": {}, "TaskTemplate": {"ContainerSpec": {"Image": "web", "Labels": {routes.HOST: "a.test"}}}},
            "deploy.labels",
        ),
    ],
)
async def test_a_label_that_could_have_no_effect_is_refused(cluster, spec, text):
    status, answer = await cluster.declare("shop", {"host": "a.test"}, **spec)
    assert status == 400 and text in answer["message"]


async def test_an_update_that_labels_only_the_containers_is_refused(cluster):
    await cluster.service("shop")
    template = {"ContainerSpec": {"Image": "web", "Labels": {routes.HOST: "a.test"}}}
    assert "deploy.labels" in (await cluster.declare("shop", {}, TaskTemplate=template))[1]["message"]


ODD = st.text("aZ0.-*,/ \n\t;'\"\\%#$İK", max_size=12)


@given(host=ODD, path=ODD)
def test_names_and_paths_that_are_accepted_hold_only_harmless_characters(host, path):
    for labels in ({routes.HOST: host}, {routes.HOST: "a.test", routes.PATH: f"/{path}"}):
        if wanted := routes.routing(labels):
            assert all(re.fullmatch(r"(\*\.)?[a-z0-9][a-z0-9.-]*", name) for name in wanted.hosts)
            assert re.fullmatch(r"(/[A-Za-z0-9._~-]+)*", wanted.routes[0].path)


def test_a_name_without_a_domain_needs_a_private_ca():
    assert re.search(
        r"public CA .*shop\.internal", router_settings.needs_own_certificate("shop", router_settings.RouterSettings())
    )
    assert not router_settings.needs_own_certificate(
        "shop", router_settings.RouterSettings(directory="https://ca.internal/dir")
    )
    assert not router_settings.needs_own_certificate("localhost", router_settings.RouterSettings())


async def test_two_services_cannot_claim_one_name_and_path(cluster):
    await cluster.service("shop", host="a.test,b.test")
    await cluster.service("api", host="b.test", path="/api")
    for name, labels in (("blog", {"host": "B.test", "path": "/"}), ("api", {"host": "b.test"})):
        status, answer = await cluster.declare(name, labels)
        assert status == 409 and "service shop" in answer["message"] and "b.test" in answer["message"]

    await cluster.service("shop", host="a.test")
    await cluster.service("blog", host="b.test")
    _, shop = await cluster.door.call("GET", "/services/shop")
    path = f"/services/shop/update?version={shop['Version']['Index']}&rollback=previous"
    assert re.search(
        r"service blog .*swarm\.http\.path", (await cluster.door.call("POST", path, shop["Spec"]))[1]["message"]
    )


async def test_an_automatic_rollback_takes_no_name_from_another_service(cluster):
    await cluster.add_router()
    await cluster.service("old", host="new-name.test")
    await cluster.service("blog", host="a.test")
    await store_labels(cluster, "old", {routes.HOST: "a.test"}, update_status=UpdateStatus(state="rollback_completed"))
    assert targets(cluster) == [("a.test", "blog")]
    assert re.search(r"service blog .*a\.test.* requests", await cluster.ctl("explain", "old"))
    await cluster.service("blog", host="a.test")


async def test_labels_that_an_older_release_stored_do_not_block_updates(cluster):
    await cluster.service("shop")
    await store_labels(cluster, "shop", {"swarm.http.colour": "red"})
    await cluster.service("shop", colour="red")
    assert re.search(r"no route: .*swarm\.http\.colour", await cluster.ctl("explain", "shop"))


async def test_a_label_without_a_router_gives_a_warning(cluster):
    for _ in ("create", "update"):
        (warning,) = (await cluster.declare("shop", {"host": "a.test"}))[1]["Warnings"]
        assert "a.test" in warning and "swarm_router: true" in warning
    assert "swarm_router: true" in await cluster.ctl("route", "ls")
    for words in (("ca",), ("renew", "a.test")):
        with pytest.raises(ClientError, match="swarm_router: true"):
            await cluster.ctl("route", *words)
    await cluster.add_router()
    assert (await cluster.declare("shop", {"host": "a.test"}))[1]["Warnings"] is None


async def test_the_number_of_routes_is_limited(cluster, monkeypatch):
    monkeypatch.setattr(limits, "ROUTES", limits.Limit("routes", 2))
    await cluster.service("shop", host="a.test,b.test")
    assert re.search(r"routes: 3\b.*limit .*\b2\b", (await cluster.declare("blog", {"host": "c.test"}))[1]["message"])
    await cluster.service("shop", host="a.test,c.test")


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"acme.directory": "http://127.0.0.1/dir"}, r"acme\.directory: .*https://"),
        ({"acme.ca": "/etc/ca.pem"}, r"acme\.ca: .*PEM text"),
        ({"acme.ca": "-----BEGIN CERTIFICATE-----"}, r"acme\.ca.* read"),
        ({"acme.ca": "@/no/such/file"}, "/no/such/file: No such file"),
        ({"acme.contact": "ops"}, r"acme\.contact: 'ops'"),
        ({"acme.eab_id": "kid"}, r"acme\.eab_id .*acme\.eab_secret"),
        ({"acme.eab_id": "kid", "acme.eab_secret": "nothing"}, r"acme\.eab_secret: .*no secret"),
        ({"trusted_proxies": "fe80::1%a b"}, "trusted_proxies: 'fe80::1%a b'"),
        ({"trusted_proxies": "10.0.0.1/24"}, r"10\.0\.0\.1/24.* 10\.0\.0\.0/24"),
        ({"proxy_protocol": "on"}, r"proxy_protocol .*trusted_proxies"),
        ({"access_log": "yes"}, r"access_log: 'yes'.* on, off"),
        ({"acces_log": "on"}, r"acces_log .*swarm\.http\.access_log\?"),
        ({"acces_log": ""}, "no setting acces_log"),
    ],
)
async def test_a_bad_setting_is_refused(cluster, settings, text):
    before = await cluster.set({})
    with pytest.raises(ClientError, match=text):
        await cluster.set(settings)
    assert await cluster.set({}) == before


async def test_a_bad_node_label_is_refused(cluster):
    assert re.search(r"'yes'.* true, false", (await cluster.label_node({routes.ROUTER: "yes"}))[1]["message"])
