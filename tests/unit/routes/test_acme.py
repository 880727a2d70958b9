"""The leader gets certificates from Pebble on loopback. A proxy before Pebble counts requests and plays its faults."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import logging
import re
import ssl
from collections import Counter

import aiohttp
import pytest
from aiohttp import web

from swarm_agent.manager.routes import schedule
from swarm_agent.manager.routes.schedule import DAY, HOUR, MINUTE
from swarm_agent.model.routing.certificates import Issuers
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.pki.sites import renewal_id
from swarm_client.api.errors import ClientError
from tests.support.pebble import Pebble
from tests.support.waiting import until
from tests.unit.ports import free_port
from tests.unit.routes.kit import ROUTER, handshake, serve

SHOP = "shop.example.com"
ORDER, CHALLENGE, FINALIZE, DOWNLOAD = "order-plz", "chalZ", "finalize-order", "certZ"  # Pebble's paths
ACCOUNT, ADVICE = "sign-me-up", "draft-ietf-acme-ari-03"
BINDING = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"


class Ca:
    """The proxy, which the cluster takes for its CA. `faults`: handlers by the first part of a path."""

    def __init__(self, cluster, server):
        self.cluster, self.server, self.port = cluster, server, free_port()
        self.requests: Counter[str] = Counter()
        self.payloads: dict[str, list] = {}
        self.faults = {}
        self.own_dns: dict[str, list[str]] = {}  # where the CA sees other addresses than the leader
        self.roots = f"@{server.folder}/cert.pem"

    async def __aenter__(self):
        self.server.lookup = lambda name: (self.cluster.dns | self.own_dns).get(name, [])
        self._session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=self.server.trust))
        await self.up()
        await self.cluster.set({"acme.directory": f"https://127.0.0.1:{self.port}/dir", "acme.ca": self.roots})
        self.cluster.dns[SHOP] = [ROUTER]
        await self.cluster.add_router()
        return self

    async def __aexit__(self, *_):
        await self.cluster.resign()
        await self.down()
        await self._session.close()

    @property
    def root(self):
        return self.server.root

    async def up(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.server.folder / "cert.pem", self.server.folder / "key.pem")
        self._proxy = await serve(self._handle, "127.0.0.1", self.port, context)

    async def down(self):
        await self._proxy.cleanup()

    async def _handle(self, request):
        step = request.path.split("/")[1]
        self.requests[step] += 1
        if (body := await request.read()) and (payload := json.loads(body)["payload"]):
            self.payloads.setdefault(step, []).append(json.loads(base64.urlsafe_b64decode(payload + "==")))
        return await self.faults.get(step, self.forward)(request)

    async def forward(self, request):
        url, body = f"https://127.0.0.1:{self.server.port}{request.path}", await request.read()
        headers = {name: request.headers[name] for name in ("Host", "Content-Type") if name in request.headers}
        async with self._session.request(request.method, url, data=body or None, headers=headers) as answer:
            kept = [(name, text) for name, text in answer.headers.items() if name != "Transfer-Encoding"]
            return web.Response(status=answer.status, headers=kept, body=await answer.read())

    def only(self, step, times):
        """End the step's fault after some requests."""
        fault, last = self.faults[step], self.requests[step] + times
        self.faults[step] = lambda request: (fault if self.requests[step] <= last else self.forward)(request)

    def rewrite(self, step, change):
        """Pass the step's answers through a function."""

        async def answer(request):
            response = await self.forward(request)
            response.headers.popall("Content-Length", None)
            response.body = json.dumps(change(json.loads(response.body))).encode()
            return response

        self.faults[step] = answer

    def refuse(self, step, status, code, detail, **headers):
        async def answer(request):
            problem = json.dumps({"type": f"urn:ietf:params:acme:error:{code}", "detail": detail})
            named = {name.replace("_", "-"): text for name, text in headers.items()}
            return web.Response(status=status, text=problem, content_type="application/problem+json", headers=named)

        self.faults[step] = answer

    def advise(self, start, end):
        async def answer(request):
            window = {"start": f"{rfc3339(start)[:19]}Z", "end": f"{rfc3339(end)[:19]}Z"}
            return web.json_response({"suggestedWindow": window}, headers={"Retry-After": "21600"})

        self.faults[ADVICE] = answer


@pytest.fixture(scope="module")
def server(tmp_path_factory, http_port):
    with Pebble(tmp_path_factory.mktemp("pebble"), http_port) as server:
        yield server


@pytest.fixture
async def ca(cluster, server):
    async with Ca(cluster, server) as ca:
        yield ca


@pytest.fixture
async def other_ca(cluster, tmp_path):
    """Starts another Pebble, and makes it the cluster's CA."""
    async with contextlib.AsyncExitStack() as stack:

        async def start(release="trixie", **settings):
            server = stack.enter_context(await asyncio.to_thread(Pebble, tmp_path, cluster.port, release, **settings))
            return await stack.enter_async_context(Ca(cluster, server))

        yield start


async def issue(cluster):
    await cluster.service("shop", host=SHOP)
    served = await cluster.new_certificate(SHOP)
    await cluster.settle()
    return served


async def failure(cluster, number=1):
    await until(lambda: cluster.record(SHOP).failures == number)
    await cluster.settle()
    return cluster.record(SHOP)


async def test_a_label_gives_a_certificate_and_no_key_leaks(cluster, ca, tmp_path, caplog):
    caplog.set_level(logging.DEBUG)
    await cluster.set({"acme.contact": "ops@example.com"})
    served = await issue(cluster)
    handshake(served, ca.root, SHOP, tmp_path)
    route = cluster.route(SHOP)
    assert (route.state, route.problems, route.warnings, route.certificate.source) == ("ready", [], [], "acme")
    assert ca.payloads[ACCOUNT][0]["contact"] == ["mailto:ops@example.com"]
    assert (ca.requests[ACCOUNT], ca.requests[ORDER], ca.requests[CHALLENGE]) == (1, 1, 1)

    issuers = cluster.store.view().get(Issuers, Issuers.ID)
    paths = ("/swarm", "/services", "/nodes", "/swarm-agent/v1/routes", "/swarm-agent/v1/routes/ca")
    shown = [await cluster.door.call("GET", path) for path in paths]
    shown += [caplog.text, await cluster.ctl("explain", SHOP), cluster.table, cluster.record(SHOP), issuers]
    for key in (served.private_key, issuers.account_key, issuers.ca_key):
        assert key.splitlines()[2] not in repr(shown)


async def test_a_certificate_is_renewed_when_the_ca_advises_it(cluster, ca, tmp_path):
    first = await issue(cluster)
    record = cluster.record(SHOP)
    assert ca.requests[ADVICE] == 1
    assert 55 * DAY < record.renew_at - record.not_before < 65 * DAY  # Pebble's own advice

    soon = cluster.now() + 3 * DAY  # as if the CA had to revoke it
    ca.advise(soon, soon + MINUTE)
    cluster.jump_to(record.advice_at)
    await until(lambda: cluster.record(SHOP).renew_at <= soon + MINUTE)
    await cluster.settle()
    assert cluster.served(SHOP) == first

    cluster.jump_to(soon + MINUTE)
    second = await cluster.new_certificate(SHOP, first)
    handshake(second, ca.root, SHOP, tmp_path)
    assert second.private_key != first.private_key
    assert [order.get("replaces") for order in ca.payloads[ORDER]] == [None, renewal_id(first.chain)]

    await cluster.settle()  # the advice now says "at once" for the new one too
    assert cluster.record(SHOP).renew_at <= cluster.now()
    assert ca.requests[ORDER] == 2


async def test_without_advice_a_certificate_is_renewed_after_two_thirds(cluster, other_ca, tmp_path):
    ca = await other_ca("bookworm")
    first = await issue(cluster)
    record = cluster.record(SHOP)
    cluster.jump_to(record.not_before + (record.not_after - record.not_before) * 66 // 100)
    await cluster.settle()
    assert cluster.served(SHOP) == first
    cluster.jump_to(record.not_before + (record.not_after - record.not_before) * 67 // 100)
    handshake(await cluster.new_certificate(SHOP, first), ca.root, SHOP, tmp_path)
    assert not any("replaces" in order for order in ca.payloads[ORDER])


@pytest.mark.parametrize("step", [ACCOUNT, ORDER, CHALLENGE, FINALIZE, DOWNLOAD])
async def test_the_next_leader_finishes_an_order_whose_leader_was_lost(cluster, ca, tmp_path, step):
    lost = asyncio.Event()

    async def lose_the_leader(request):
        """The CA has acted, but the leader never hears of it."""
        del ca.faults[step]
        answer = await ca.forward(request)
        await cluster.resign()
        lost.set()
        return answer

    ca.faults[step] = lose_the_leader
    await cluster.service("shop", host=SHOP)
    await until(lost.is_set)
    assert cluster.served(SHOP) is None
    await cluster.lead()
    handshake(await cluster.new_certificate(SHOP), ca.root, SHOP, tmp_path)
    assert (ca.requests[ORDER], ca.requests[FINALIZE]) == (2 if step == ORDER else 1, 1)


async def test_a_ca_that_is_down_is_retried_ever_more_slowly_also_by_the_next_leader(cluster, ca):
    await ca.down()
    await cluster.service("shop", host=SHOP)
    first = await failure(cluster)
    route = cluster.route(SHOP)
    assert (route.state, route.certificate.state) == ("failing", "failed")
    assert re.search(rf"127\.0\.0\.1:{ca.port}: Connection refused.*next attempt", route.problems[0])

    cluster.jump_to(first.retry_at)
    second = await failure(cluster, 2)
    assert second.retry_at - first.retry_at >= 8 * MINUTE

    await cluster.resign()
    await ca.up()
    await cluster.lead()
    await cluster.settle()
    assert not ca.requests
    cluster.jump_to(second.retry_at)
    await cluster.new_certificate(SHOP)
    assert cluster.route(SHOP).problems == []


async def test_a_rate_limit_is_obeyed_and_the_old_certificate_stays(cluster, ca):
    first = await issue(cluster)
    ca.refuse(ORDER, 429, "rateLimited", "too many certificates\n\x1b[2J", Retry_After=str(2 * DAY // SECOND))
    cluster.jump_to(cluster.record(SHOP).renew_at)
    record = await failure(cluster)
    assert ca.requests[ORDER] == 2
    assert record.retry_at - cluster.now() > 2 * DAY - HOUR
    route = cluster.route(SHOP)
    assert (route.state, cluster.served(SHOP)) == ("ready", first)
    assert (
        "cannot be renewed: the CA's rate limit was reached: too many certificates [2J; next attempt"
        in route.warnings[0]
    )

    del ca.faults[ORDER]
    await cluster.resign()
    await cluster.lead()
    cluster.jump_to(record.retry_at - HOUR)
    await cluster.settle()
    assert ca.requests[ORDER] == 2
    cluster.jump_to(record.retry_at)
    await cluster.new_certificate(SHOP, first)


async def test_a_certificate_that_the_ca_has_issued_is_not_ordered_again_after_an_outage(cluster, ca):
    ca.refuse(DOWNLOAD, 503, "serverInternal", "maintenance")
    await cluster.service("shop", host=SHOP)
    record = await failure(cluster)
    del ca.faults[DOWNLOAD]
    cluster.jump_to(record.retry_at)
    await cluster.new_certificate(SHOP)
    assert ca.requests[ORDER] == 1


async def test_a_name_with_wrong_dns_is_explained_and_never_reaches_the_ca(cluster, ca):
    async def stranger(request):
        return web.Response(text="It works!")

    other = await serve(stranger, "127.0.0.7", cluster.port)
    await cluster.service("other", host="other.test")
    del cluster.dns[SHOP]
    await cluster.service("shop", host=SHOP)
    for addresses, reason in (
        (None, "no address"),
        (["127.0.0.8"], r"127\.0\.0\.8\b.*not a host.*port 80 .*not answer"),
        ([ROUTER, "127.0.0.7"], r"127\.0\.0\.7\b.*not a host.*another web server"),
    ):
        if addresses:
            cluster.dns[SHOP] = addresses
            cluster.jump_to(cluster.now() + 2 * MINUTE)
        await until(lambda: re.search(reason, cluster.record(SHOP).misdirected))  # noqa: B023
        await cluster.settle()
        assert re.search(f"{SHOP} .*{reason}", await cluster.ctl("explain", "shop"))
        assert re.search(f"{SHOP} .*{reason}", await cluster.ctl("route", "ls"))
    await other.cleanup()
    assert not ca.requests and "other.test" not in cluster.lookups

    cluster.dns[SHOP] = [ROUTER]
    cluster.jump_to(cluster.now() + 2 * MINUTE)
    await cluster.new_certificate(SHOP)

    cluster.dns[SHOP] = ["127.0.0.8"]  # and later somebody moves the name
    await cluster.settle()
    cluster.jump_to(cluster.now() + 10 * MINUTE)
    await until(lambda: cluster.route(SHOP).state == "failing")


async def test_a_failed_validation_shows_the_cas_reason_and_renew_ends_the_wait(cluster, ca):
    ca.own_dns[SHOP] = ["127.0.0.8"]  # like a firewall that lets only the leader in
    await cluster.service("shop", host=SHOP)
    assert (await failure(cluster)).order is None
    with pytest.raises(ClientError, match=r"validate .*connection refused"):
        await cluster.ctl("route", "renew", SHOP)
    ca.own_dns.clear()
    assert re.search(r"new certificate .*Pebble Intermediate", await cluster.ctl("route", "renew", SHOP))
    assert ca.requests[ORDER] == 3


async def test_the_check_can_be_turned_off_for_a_leader_that_cannot_reach_its_own_address(cluster, ca):
    cluster.dns[SHOP], ca.own_dns[SHOP] = ["127.0.0.8"], [ROUTER]
    await cluster.service("shop", host=SHOP)
    await until(lambda: cluster.record(SHOP).misdirected)
    await cluster.set({"check_names": "off"})
    await cluster.new_certificate(SHOP)
    assert cluster.route(SHOP).problems == []


async def test_a_service_that_is_created_again_needs_no_new_order(cluster, ca):
    first = await issue(cluster)
    await cluster.door.call("DELETE", "/services/shop")
    await cluster.settle()
    assert cluster.served(SHOP) is None
    assert await issue(cluster) == first
    assert ca.requests[ORDER] == 1

    await cluster.door.call("DELETE", "/services/shop")
    cluster.jump_to(cluster.record(SHOP).not_after)
    await until(lambda: not cluster.record(SHOP).id)


async def test_a_ca_that_has_forgotten_account_and_certificate_gives_new_ones(cluster, ca, tmp_path):
    first = await issue(cluster)
    await asyncio.to_thread(ca.server.restart)
    cluster.jump_to(cluster.record(SHOP).renew_at)
    cluster.jump_to((await failure(cluster)).retry_at)
    handshake(await cluster.new_certificate(SHOP, first), ca.root, SHOP, tmp_path)


async def test_another_directory_replaces_the_certificate_at_once(cluster, ca, other_ca, tmp_path):
    first = await issue(cluster)
    second = await other_ca()
    handshake(await cluster.new_certificate(SHOP, first), second.root, SHOP, tmp_path)
    assert "replaces" not in second.payloads[ORDER][0]


async def test_wrong_settings_are_explained_and_their_repair_ends_the_wait(cluster, other_ca):
    ca = await other_ca(externalAccountBindingRequired=True, externalAccountMACKeys={"kid-1": BINDING})
    await cluster.set({"acme.ca": ""})
    await cluster.service("shop", host=SHOP)
    await until(lambda: "swarm.http.acme.ca" in cluster.route(SHOP).certificate.error)
    await cluster.set({"acme.ca": ca.roots})
    await until(lambda: "set swarm.http.acme.eab_id" in cluster.route(SHOP).certificate.error)
    await cluster.secret("eab", f"{BINDING}\n")
    await cluster.set({"acme.eab_id": "kid-1", "acme.eab_secret": "eab"})
    await cluster.new_certificate(SHOP)
    assert re.search(
        r"in use .*swarm\.http\.acme\.eab_secret", (await cluster.door.call("DELETE", "/secrets/eab"))[1]["message"]
    )

    await cluster.set({"acme.contact": "new@example.com"})
    await cluster.ctl("route", "renew", SHOP)
    assert ca.payloads["my-account"][0]["contact"] == ["mailto:new@example.com"]


async def test_many_names_share_one_account_and_wait_for_its_quota(cluster, ca, monkeypatch):
    monkeypatch.setattr(schedule, "MAX_ORDERS", 3)
    names = [f"n{number}.example.com" for number in range(5)]
    cluster.dns |= {name: [ROUTER] for name in names}
    await cluster.service("many", host=",".join(names))
    await until(lambda: len(cluster.table.certificates) == 3)
    await cluster.settle()
    assert (ca.requests[ACCOUNT], ca.requests[ORDER]) == (1, 3)
    assert sum("CA's limit" in route.certificate.error for route in cluster.listed().routes) == 2
    cluster.jump_to(cluster.now() + 3 * HOUR)
    await until(lambda: len(cluster.table.certificates) == 5)


async def test_a_request_that_hangs_does_not_hold_up_other_names(cluster, ca, monkeypatch):
    monkeypatch.setattr("swarm_agent.manager.routes.acme_client.TIMEOUT", 3600)
    await issue(cluster)
    released = asyncio.Event()

    async def hang(request):
        del ca.faults["dir"]
        await released.wait()
        return await ca.forward(request)

    ca.faults["dir"] = hang
    cluster.dns |= {"slow.example.com": [ROUTER], "quick.example.com": [ROUTER]}
    await cluster.service("slow", host="slow.example.com")
    await until(lambda: "dir" not in ca.faults)
    await cluster.service("quick", host="quick.example.com")
    await cluster.new_certificate("quick.example.com")
    released.set()
    await cluster.new_certificate("slow.example.com")
