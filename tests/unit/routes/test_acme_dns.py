"""DNS-01 with Pebble as the CA and Knot as the zones' server, both on loopback."""

import asyncio
import logging
import os
import re
import subprocess
import sys

import pytest
from aiohttp import web

from swarm_agent.manager.routes import dns_proofs
from swarm_agent.manager.routes.records import issuers_of
from swarm_agent.pki.dns_providers import read_options
from swarm_client.api.errors import ClientError
from tests.support.knot import KEY, Knot
from tests.support.waiting import until
from tests.unit.ports import free_port
from tests.unit.routes.kit import handshake, serve
from tests.unit.routes.test_acme import CHALLENGE, ORDER, SHOP, ca, issue, server

__all__ = ["ca", "server"]

WILDCARD, RECORD = "*.example.com", "_acme-challenge.example.com"
PRIMARY, SECONDARY, NOBODY = (f"127.{os.getpid() % 250 + 1}.{os.getpid() // 250 % 250}.{last}" for last in (53, 54, 55))
ZONES = {
    "example.com": """
_acme-challenge TXT somebody-else
_acme-challenge.alias CNAME proofs.example.net.
*.apps CNAME balancer.example.net.
_acme-challenge.circle CNAME _acme-challenge.circle
""",
    "inner.example.com": "",
    "example.net": f"@ NS dead\ndead A {NOBODY}",
    "example.org": f"@ NS late\nlate A {SECONDARY}",
}


@pytest.fixture(scope="module")
def knot(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("port 53 needs root")
    with Knot(tmp_path_factory.mktemp("knot"), PRIMARY, ZONES) as knot:
        yield knot


@pytest.fixture
async def zones(cluster, ca, knot, monkeypatch):
    monkeypatch.setattr(dns_proofs, "SETTLE", 0)
    ca.server.texts = knot.texts
    await cluster.secret("dns", knot.options)
    await cluster.set({"acme.dns_provider": "ddns", "acme.dns_secret": "dns", "acme.dns_resolvers": PRIMARY})
    return knot


async def tidy(cluster):
    await until(lambda: not issuers_of(cluster.store.view()).proofs, 120)


async def outcome(cluster, name):
    """The error of the first attempt; "" if it gave a certificate."""
    await until(lambda: cluster.served(name) or cluster.record(name).error, 180)
    return cluster.record(name).error


async def test_a_wildcard_and_its_private_domain_get_certificates_and_the_token_stays_hidden(
    cluster, ca, zones, tmp_path, caplog
):
    caplog.set_level(logging.DEBUG)
    await cluster.set({"acme.dns_domains": "example.com"})
    await cluster.service("shop", host=f"{WILDCARD},example.com")
    for name, asked in ((WILDCARD, "any.example.com"), ("example.com", "example.com")):
        assert await outcome(cluster, name) == ""
        handshake(cluster.served(name), ca.root, asked, tmp_path)
        await until(lambda name=name: cluster.route(name).state == "ready")
    assert "no address" in cluster.route("example.com").warnings[0]
    assert "has a new certificate" in await cluster.ctl("route", "renew", WILDCARD)
    await tidy(cluster)
    assert zones.texts(RECORD) == ["somebody-else"]
    shown = [await cluster.door.call("GET", path) for path in ("/swarm", "/secrets", "/swarm-agent/v1/routes")]
    assert KEY not in repr([shown, caplog.text, cluster.table])
    assert re.search(r"'dns'.* in use .*cluster", (await cluster.door.call("DELETE", "/secrets/dns"))[1]["message"])


async def test_other_names_keep_using_http(cluster, ca, zones):
    ca.server.texts = lambda name: []
    await issue(cluster)
    assert cluster.route(SHOP).state == "ready"


@pytest.mark.parametrize("name", ["*.alias.example.com", "*.apps.example.com", "*.a.inner.example.com"])
async def test_the_record_follows_delegations_but_no_wildcards_alias(cluster, ca, zones, name):
    read = []
    ca.server.texts = lambda record: read.extend(zones.texts("balancer.example.net")) or zones.texts(record)
    await cluster.service("shop", host=name)
    assert (await outcome(cluster, name), read) == ("", [])
    await tidy(cluster)
    assert zones.texts(f"_acme-challenge{name[1:]}") == []


async def test_a_server_that_lags_is_named_but_the_ca_decides(cluster, ca, zones, tmp_path_factory):
    await cluster.set({"acme.dns_wait": "1s"})
    with Knot(tmp_path_factory.mktemp("late"), SECONDARY, {"example.org": ""}) as late:
        ca.server.texts = late.texts
        await cluster.service("shop", host="*.example.org")
        error = await outcome(cluster, "*.example.org")
        assert re.search(r"^late\.example\.org .*_acme-challenge\.example\.org .*\b1s", error)
        ca.server.texts = zones.texts
        await cluster.ctl("route", "renew", "*.example.org")
    await tidy(cluster)
    assert zones.texts("_acme-challenge.example.org") == []


@pytest.mark.parametrize("removed", [False, True])
async def test_the_next_leader_removes_the_record_of_a_lost_one(cluster, ca, zones, monkeypatch, removed):
    monkeypatch.setattr(dns_proofs, "SETTLE", 3600)
    await cluster.service("shop", host=WILDCARD)
    await until(lambda: len(zones.texts(RECORD)) == 2, 120)
    await cluster.resign()
    monkeypatch.setattr(dns_proofs, "SETTLE", 0)
    if removed:
        await cluster.door.call("DELETE", "/services/shop")
    await cluster.lead()
    await tidy(cluster)
    assert (zones.texts(RECORD), ca.requests[ORDER]) == (["somebody-else"], 1)
    assert bool(cluster.record(WILDCARD).chain) != removed


async def test_wrong_options_are_explained_before_the_ca_validates_and_their_repair_ends_the_wait(cluster, ca, zones):
    for name, options, reason in (
        ("typo", zones.options.replace("ddns_server", "server"), "auth_token, ddns_server or ttl"),
        ("key", zones.options.replace(KEY, KEY.swapcase()), f"cannot create {RECORD} in zone example.com: PeerBad"),
    ):
        await cluster.secret(name, options)
        await cluster.set({"acme.dns_secret": name})
        await cluster.service("shop", host=WILDCARD)
        await until(lambda reason=reason: reason in cluster.route(WILDCARD).certificate.error, 120)
    assert not ca.requests[CHALLENGE]
    await cluster.set({"acme.dns_secret": "dns"})
    await until(lambda: cluster.served(WILDCARD), 120)
    await tidy(cluster)


async def test_a_circle_of_aliases_is_explained(cluster, zones):
    await cluster.service("shop", host="*.circle.example.com")
    assert re.search(r"CNAME .*loop", await outcome(cluster, "*.circle.example.com"))


async def test_a_providers_error_does_not_show_the_token_and_its_silence_ends(cluster, zones, monkeypatch):
    async def api(request):
        if request.headers["X-API-Key"] == "slow":
            await asyncio.sleep(3600)
        return web.Response(status=401, reason=f"Bad key {request.headers['X-API-Key']}")

    provider = await serve(api, "127.0.0.1", port := free_port())
    await cluster.secret("api", f"auth_token=a-precious-token\npdns_server=http://127.0.0.1:{port}")
    await cluster.set({"acme.dns_provider": "powerdns", "acme.dns_secret": "api"})
    await cluster.service("shop", host=WILDCARD)
    assert "401 Client Error: Bad key … for url" in await outcome(cluster, WILDCARD)

    monkeypatch.setattr(dns_proofs, "TIMEOUT", 3)
    await cluster.secret("slow", f"auth_token=slow\npdns_server=http://127.0.0.1:{port}")
    await cluster.set({"acme.dns_secret": "slow"})
    await until(lambda: re.search(r"no answer .* 3 s", cluster.record(WILDCARD).error), 120)
    await provider.cleanup()


async def test_wrong_settings_are_refused_at_once(cluster):
    await cluster.secret("dns", "auth_token=x")
    await cluster.secret("bare", "precious==")
    good = {"acme.dns_provider": "ddns", "acme.dns_secret": "dns"}
    for setting, value, reason in (
        ("secret", "", r"DNS-01 .*both"),
        ("secret", "precious", "no secret"),
        ("secret", "precious/token", r"name .*secret"),
        ("secret", "bare", r"line 1 .*OPTION=VALUE"),
        ("provider", "route53", r"route53.* cloudflare,"),
        ("domains", "*.example.com", "without \\*"),
        ("resolvers", "dns.test", r"dns\.test.* IP address"),
        ("wait", "3h", r"limit .*2h"),
    ):
        with pytest.raises(ClientError, match=reason) as refused:
            await cluster.set(good | {f"acme.dns_{setting}": value})
        assert "precious" not in str(refused.value)


def test_options_are_read_as_people_write_them():
    text = '\ufeff# A comment\r\n\r\n auth-token = "a=b #c=="  # new\r\nzone_id=7#8  # ours'
    assert read_options(text) == {"auth_token": "a=b #c==", "zone_id": "7#8"}


def test_a_leader_imports_no_dns_library_and_each_listed_provider_can_be_loaded():
    program = """
import importlib, sys
import swarm_agent.manager.leader
from swarm_agent.pki.dns_providers import providers
assert len(providers()) > 80 and not {"lexicon", "dns", "requests"} & sys.modules.keys()
from swarm_agent.manager.routes.dns_program import _typed
for name in providers():
    _typed(importlib.import_module(f"lexicon._private.providers.{name}").Provider, {})
"""
    subprocess.run([sys.executable, "-c", program], check=True)
