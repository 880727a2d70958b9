"""A guard that the files state is in force, or the deployment asks. A label with the value `none` is the answer."""

import re

import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import Node, Service
from swarm_agent.model.routing.password_hashes import hash_password

from .test_history import shop

__all__ = ["shop"]

OFFICE, PRIVATE = "203.0.113.0/24", "192.168.0.0/16,10.0.0.0/8"
ROUTER, MIDDLEWARE = "traefik.http.routers.shop.middlewares", "traefik.http.middlewares."
CHAINED = {ROUTER: "all@docker", f"{MIDDLEWARE}all.chain.middlewares": "all, staff"}
STAFF = {f"{MIDDLEWARE}staff.basicAuth.users": "ann:hash"}
PROXY = {"image": "traefik:3", "ports": ["80:80", "443:443"]}


def route(**labels):
    """Return a service with a route. In a label's name, __ stands for a dot."""
    named = {f"swarm.http.{name.replace('__', '.')}": text for name, text in labels.items()}
    return {"image": "a:1", "labels": {"swarm.http.host": "shop.test", "swarm.http.port": "80"} | named}


def add_labels(service, labels):
    return service | {"labels": service.get("labels", {}) | labels}


def list_for_traefik(ranges):
    return add_labels({"image": "a:1"}, {ROUTER: "lan", f"{MIDDLEWARE}lan.ipallowlist.sourcerange": ranges})


ADMIN = {"routes__admin__path": "/admin", "routes__admin__allow": OFFICE}
GAPS = {
    "another service below a login": (
        {"site": route(basic_auth="key"), "api": route(path="/api")},
        "shop_api:swarm.http.basic_auth",
    ),
    "a login below an address list": (
        {"site": route(allow=OFFICE), "api": route(path="/api", basic_auth="key")},
        "shop_api:swarm.http.allow",
    ),
    "a route below a further route": (
        {"site": route(**ADMIN, routes__export__path="/admin/export")},
        "shop_site:swarm.http.routes.export.allow",
    ),
    "another name": ({"site": route(**ADMIN, routes__b__host="b.test")}, "shop_site:swarm.http.routes.b.allow"),
    "a stripped path of another name": (
        {"site": route(**ADMIN, routes__b__host="b.test", routes__b__path="/x", routes__b__strip_path="true")},
        "shop_site:swarm.http.routes.b.allow",
    ),
    "a chain of Traefik": (
        {"site": add_labels(route(), CHAINED), "other": add_labels({"image": "a:1"}, STAFF)},
        f"shop_site:{ROUTER}",
    ),
    "Traefik's login in a file": ({"site": add_labels(route(), {ROUTER: "authelia@file"})}, f"shop_site:{ROUTER}"),
    "Traefik's list beside a login": (
        {"site": add_labels(route(basic_auth="key"), list_for_traefik(OFFICE)["labels"])},
        f"shop_site:{ROUTER}",
    ),
    "Caddy's login": (
        {"site": add_labels(route(), {"caddy_0.basic_auth.ann": "hash"})},
        "shop_site:caddy_0.basic_auth",
    ),
    "Caddy's list": (
        {"site": add_labels(route(), {"caddy.outside.not": f"remote_ip {OFFICE}"})},
        "shop_site:caddy.outside.not",
    ),
    "nginx-proxy's list": (
        {"site": route() | {"environment": {"VIRTUAL_HOST": "shop.test", "NETWORK_ACCESS": "internal"}}},
        "shop_site:NETWORK_ACCESS",
    ),
    "a private range behind the routers": ({"site": list_for_traefik(PRIVATE), "proxy": PROXY}, f"shop_site:{ROUTER}"),
}
HARMLESS = {
    "two open services": {"site": route(), "api": route(path="/api")},
    "an inherited guard": {"site": route(basic_auth="key", routes__a__path="/a", routes__b__host="b.test")},
    "an opened path": {"site": route(basic_auth="key", routes__a__path="/a", routes__a__basic_auth="none")},
    "an opened service": {"site": route(basic_auth="key"), "api": route(path="/api", basic_auth="none")},
    "a guarded path": {"site": route(**ADMIN), "api": route(path="/api"), "docs": route(host="docs.test")},
    "a guarded path of two names": {"site": route(**ADMIN, host="a.test,b.test")},
    "another port": {"site": route(**ADMIN, routes__b__host="b.test", routes__b__port="81")},
    "another path of another name": {"site": route(**ADMIN, routes__b__host="b.test", routes__b__path="/feed")},
    "a redirect": {"site": route(**ADMIN, routes__b__host="b.test", routes__b__redirect="https://shop.test")},
    "a login service": {"site": route(forward_auth="http://login:80/auth"), "login": route(path="/oauth2")},
    "a translated login": {"site": add_labels(route(basic_auth="key"), CHAINED | STAFF)},
    "no guard of Traefik": {
        "site": add_labels(route(), {ROUTER: "zip,headers@file", f"{MIDDLEWARE}zip.compress": "1"})
    },
    "an unused middleware": {"site": add_labels(route(), STAFF)},
    "a public range behind the routers": {"site": list_for_traefik(OFFICE), "proxy": PROXY},
    "the PROXY protocol": {
        "site": list_for_traefik(PRIVATE),
        "proxy": add_labels(PROXY, {"swarm.http.send_proxy": "true"}),
    },
}


@pytest.fixture(autouse=True)
async def router(shop):
    def add_router(tx):
        node = tx.all(Node)[0]
        tx.update(replace(node, spec=replace(node.spec, labels={"swarm.http.router": "true"})))

    await shop.door.store.update(add_router)


def write(shop, services):
    shop.write(1, services)
    (shop.folder / "key").write_text(f"ann:{hash_password('a', 'b')}")


@pytest.mark.parametrize("case", GAPS)
async def test_a_gap_needs_consent_once(shop, case):
    services, subject = GAPS[case]
    write(shop, services)
    refusal = await shop("deploy --allow-older", code=1)
    assert re.findall(r"--allow (\S+)", refusal) == [f"open:{subject}"] and not shop.count(Service)
    assert "ann" not in refusal.split()
    await shop(f"deploy --allow open:{subject}")
    await shop("deploy --dry-run")


async def test_a_gap_that_runs_already_asks_at_the_next_deployment(shop, monkeypatch):
    services, subject = GAPS["another name"]
    write(shop, services)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("swarm_client.deploy.checks.neighbours.check_guard_gaps", lambda *_: ())
        await shop("deploy")
    assert f"open:{subject}" in await shop("deploy", code=1)


@pytest.mark.parametrize("case", [it for it in GAPS if "behind the routers" not in it])
async def test_the_advised_label_ends_the_question(shop, case):
    services, subject = GAPS[case]
    write(shop, services)
    [label] = re.findall(r"Give the service the label ([\w.]+),", await shop("deploy --dry-run", code=1))
    name = subject.partition(":")[0].removeprefix("shop_")
    write(shop, services | {name: add_labels(services[name], {label: "none"})})
    await shop("deploy --dry-run")


@pytest.mark.parametrize("case", HARMLESS)
async def test_a_project_whose_guards_hold_needs_no_consent(shop, case):
    write(shop, HARMLESS[case])
    await shop("deploy --dry-run")
