"""The check of a name behind a caching resolver. Unbound is that resolver, and Knot serves the zones, on loopback."""

import asyncio
import contextlib
import os
import socket
import subprocess

import dns.resolver
import pytest

from swarm_agent.manager.routes import zone_lookups
from swarm_agent.manager.routes.zone_lookups import ZoneLookups
from tests.support import programs
from tests.support.knot import Knot
from tests.support.waiting import eventually, until
from tests.unit.routes.kit import ROUTER
from tests.unit.routes.test_acme import ORDER, SHOP, ca, server

__all__ = ["ca", "server"]
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="port 53 needs root")

CACHE, TOP, FIRST, SECOND, OLD = (f"127.{os.getpid() % 250 + 1}.{os.getpid() // 250 % 250}.{n}" for n in range(60, 65))
UNBOUND = f"""
server:
  interface: {CACHE}
  outgoing-interface: 127.0.0.1
  do-ip6: no
  do-not-query-localhost: no
  module-config: iterator
  cache-min-ttl: 3600
  username: ""
  chroot: ""
  directory: ""
  pidfile: ""
  use-syslog: no
  local-data: "inside.example.com A {ROUTER}"
stub-zone:
  name: "."
  stub-addr: {TOP}
stub-zone:
  name: com
  stub-addr: {TOP}
"""
RIGHT = f"shop A {ROUTER}"


def resolve_cached(name):
    resolver = dns.resolver.Resolver(configure=False)
    resolver.nameservers = [CACHE]
    try:
        return [record.address for record in resolver.resolve(name, "A")]
    except dns.resolver.NXDOMAIN:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known") from None


@pytest.fixture
def publish(tmp_path_factory):
    """`publish({ADDRESS: RECORDS})` delegates example.com to these servers. The resolver keeps its cache."""

    def replace_servers(records_by_server):
        servers.close()
        delegation = [f"example NS ns{n}.example\nns{n}.example A {at}" for n, at in enumerate(records_by_server)]
        servers.enter_context(Knot(tmp_path_factory.mktemp("top"), TOP, {"com": "\n".join(delegation)}))
        for address, records in records_by_server.items():
            if records is None:  # as behind a firewall that drops packets
                servers.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((address, 53))
            else:
                servers.enter_context(Knot(tmp_path_factory.mktemp("zone"), address, {"example.com": records}))

    settings = tmp_path_factory.mktemp("unbound") / "unbound.conf"
    settings.write_text(UNBOUND)
    program = programs.from_debian("unbound", "usr/sbin/unbound", "trixie")
    with subprocess.Popen([program, "-d", "-c", settings]) as unbound, contextlib.ExitStack() as servers:
        try:
            eventually(lambda: socket.create_connection((CACHE, 53))).close()
            yield replace_servers
        finally:
            unbound.kill()


@pytest.fixture
async def leader(cluster, ca, publish):
    await cluster.resign()
    await cluster.lead(resolve=resolve_cached, ask_zone=ZoneLookups([CACHE]).find_addresses)
    return cluster


async def check_again(leader):
    await leader.settle()  # a check that is still running would count its pause from the new time
    leader.jump_to(leader.now() + 180 * 10**9)
    await leader.settle()


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", {FIRST: RIGHT}),
        (f"shop CNAME old\nold A {OLD}", {SECOND: f"shop CNAME new\nnew A {ROUTER}"}),
    ],
    ids=["new record", "new alias at another provider"],
)
async def test_the_first_order_does_not_wait_for_the_resolvers_cache(leader, ca, publish, before, after):
    publish({FIRST: before})
    await leader.service("shop", host=SHOP)
    await until(lambda: leader.record(SHOP).misdirected)
    assert not ca.requests[ORDER]
    publish(after)
    await check_again(leader)
    assert leader.served(SHOP), leader.route(SHOP)
    assert leader.route(SHOP).state == "ready" and "cache" in leader.route(SHOP).warnings[0]


async def test_the_order_waits_for_each_of_the_zones_servers(leader, ca, publish):
    publish({FIRST: ""})
    await leader.service("shop", host=SHOP)
    await until(lambda: leader.record(SHOP).misdirected)
    publish({FIRST: RIGHT, SECOND: f"shop A {OLD}"})
    await check_again(leader)
    assert f"points to {OLD}" in leader.route(SHOP).problems[0] and not ca.requests[ORDER]


async def test_without_port_53_the_resolver_decides_and_the_user_can_overrule_it(leader, ca, publish, monkeypatch):
    monkeypatch.setattr(zone_lookups, "SECONDS", 1)
    publish({FIRST: f"shop A {OLD}"})
    assert resolve_cached(SHOP) == [OLD]
    publish({FIRST: None})
    ca.own_dns["inside.example.com"] = [ROUTER]
    await leader.service("shop", host=f"{SHOP},inside.example.com")
    await leader.settle()
    assert leader.served("inside.example.com") and not leader.route("inside.example.com").warnings
    assert f"`swarm route renew {SHOP}`" in leader.route(SHOP).problems[0]
    await leader.ctl("route", "renew", SHOP)
    await check_again(leader)
    assert leader.route(SHOP).state == "ready"


async def test_lookups_find_ipv6_and_survive_a_dead_server_and_a_circle(publish):
    publish({FIRST: f"{RIGHT}\nshop AAAA ::1\ncircle CNAME circle"})
    lookups = ZoneLookups([CACHE])
    asked = (lookups.find_addresses(f"{name}.example.com") for name in ("shop", "circle", "none"))
    assert await asyncio.gather(*asked) == [[[ROUTER, "::1"]], [[]], [[]]]
    publish({FIRST: None, SECOND: RIGHT})
    assert await lookups.find_addresses(SHOP) == [[ROUTER]]
