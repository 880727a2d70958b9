"""The proxy before Pebble behaves as RFC 8555 allows, or as Boulder and other CAs do."""

import asyncio
import base64
import json
import re
import ssl

import pytest
from acme import messages
from aiohttp import web

from swarm_agent.manager.control.site_certificates import settings_of
from swarm_agent.manager.routes import orders
from swarm_agent.manager.routes.acme_client import AcmeClient
from swarm_agent.manager.routes.schedule import DAY, HOUR, MINUTE
from swarm_agent.model.routing.certificates import Issuers
from swarm_agent.pki.sites import renewal_id
from swarm_client.api.errors import ClientError
from tests.support.waiting import until
from tests.unit.routes.kit import ROUTER, handshake, serve
from tests.unit.routes.test_acme import (
    ACCOUNT,
    ADVICE,
    CHALLENGE,
    DOWNLOAD,
    FINALIZE,
    ORDER,
    SHOP,
    ca,
    failure,
    issue,
    server,
)

__all__ = ["ca", "server"]

STATE, AUTHORIZATION, NONCE = "my-order", "authZ", "nonce-plz"
POSTS = (ACCOUNT, ORDER, STATE, AUTHORIZATION, CHALLENGE, FINALIZE, DOWNLOAD)
SILENT, CDN = "127.0.0.8", "127.0.0.9"


def issuers(cluster):
    return cluster.store.view().get(Issuers, Issuers.ID)


async def at_first_attempt(cluster):
    await cluster.service("shop", host=SHOP)
    await until(lambda: cluster.served(SHOP) or cluster.record(SHOP).error)
    assert cluster.record(SHOP).error == ""


async def fail_times(cluster, times):
    """Let attempts fail. Returns the record after the last."""
    for number in range(1, times):
        cluster.jump_to((await failure(cluster, number)).retry_at)
    return await failure(cluster, times)


# --- faults that pass ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("steps", "status", "code", "times"),
    [
        (POSTS[2:], 404, "malformed", 1),  # a replica that lags
        ([ORDER], 400, "accountDoesNotExist", 2),
        ([FINALIZE], 403, "orderNotReady", 2),
        ([CHALLENGE], 409, "conflict", 1),
        (["dir", NONCE, *POSTS], 500, "serverInternal", 1),
        ([ORDER, FINALIZE], 503, "rateLimited", 1),  # "Service busy"
        (POSTS, 400, "badNonce", 4),
    ],
)
async def test_a_passing_refusal_costs_no_attempt(cluster, ca, steps, status, code, times):
    for step in steps:
        ca.refuse(step, status, code, "not now", **({"Retry_After": "1"} if status == 503 else {}))
        ca.only(step, times)
    await at_first_attempt(cluster)
    assert all(ca.requests[step] > times for step in steps)


@pytest.mark.parametrize("status", [None, 200, 403, 502])
async def test_an_answer_that_is_lost_or_replaced_by_a_page_costs_no_attempt(cluster, ca, status):
    async def lose(request):
        await ca.forward(request)
        if status is None:
            request.transport.abort()
        return web.Response(status=status or 200, text="<h1>A proxy</h1>", content_type="text/html")

    for step in POSTS:
        ca.faults[step] = lose
        ca.only(step, 1)
    await at_first_attempt(cluster)
    assert ca.requests[FINALIZE] == 1


async def test_a_refused_nonce_is_replaced_by_the_one_in_the_refusal(cluster, ca):
    nonces = []
    ca.refuse(ORDER, 400, "badNonce", "stale", Replay_Nonce="b2ZmZXJlZA")
    ca.only(ORDER, 1)
    refuse = ca.faults[ORDER]

    async def note(request):
        nonces.append(json.loads(base64.urlsafe_b64decode((await request.json())["protected"] + "=="))["nonce"])
        return await refuse(request)

    ca.faults[ORDER] = note
    await at_first_attempt(cluster)
    assert nonces[1] == "b2ZmZXJlZA"


async def test_relative_addresses_invalid_nonces_and_unknown_challenges_are_tolerated(cluster, ca):
    async def odd(request):
        answer = await ca.forward(request)
        answer.headers["Location"] = answer.headers["Location"].removeprefix(f"https://127.0.0.1:{ca.port}")
        answer.headers["Replay-Nonce"] = "x"
        return answer

    ca.faults |= {ACCOUNT: odd, ORDER: odd}
    ca.rewrite(AUTHORIZATION, lambda it: it | {"challenges": [{"type": "new-01", "more": [1]}, *it["challenges"]]})
    await at_first_attempt(cluster)
    assert ca.requests[ORDER] == 1


@pytest.mark.parametrize(("error", "asked"), [(None, 1), ({"detail": "connection refused"}, 3)])
async def test_a_challenge_that_stays_pending_is_answered_again_only_after_an_error(cluster, ca, error, asked):
    pending = {"status": "pending"}
    ca.rewrite(STATE, lambda it: it | pending)
    ca.only(STATE, 3)
    ca.rewrite(
        AUTHORIZATION,
        lambda it: it | pending | {"challenges": [one | pending | {"error": error} for one in it["challenges"]]},
    )
    await at_first_attempt(cluster)
    assert ca.payloads[CHALLENGE] == [{}] * asked


@pytest.mark.parametrize("renewal", [False, True])
async def test_the_reason_of_a_challenge_that_stays_processing_is_shown_while_the_order_goes_on(cluster, ca, renewal):
    old = await issue(cluster) if renewal else None
    pending, failing = {"status": "pending"}, {"status": "processing", "error": {"detail": "connection\nrefused"}}

    def unfinished(authorization):
        challenges = authorization["challenges"]
        is_begun = any(one["status"] != "pending" for one in challenges)
        return (
            authorization | pending | {"challenges": [one | failing for one in challenges] if is_begun else challenges}
        )

    ca.rewrite(STATE, lambda it: it | pending)
    ca.rewrite(AUTHORIZATION, unfinished)
    await (
        cluster.door.call("POST", f"/swarm-agent/v1/routes/{SHOP}/renew")
        if renewal
        else cluster.service("shop", host=SHOP)
    )
    await until(lambda: "connection refused" in repr(cluster.route(SHOP)), 20)
    assert "connection refused" in await cluster.ctl("route", "ls")
    assert cluster.route(SHOP).state == ("ready" if renewal else "pending")
    with pytest.raises(ClientError, match=r"no new certificate yet.*connection refused"):
        await cluster.ctl("route", "renew", SHOP, "--timeout=1")
    ca.faults.clear()
    await cluster.new_certificate(SHOP, old)
    assert "connection refused" not in await cluster.ctl("route", "ls")


# --- orders that end -------------------------------------------------------------------------------------------------


async def test_an_issued_certificate_that_is_missing_for_a_whole_attempt_is_not_ordered_again(cluster, ca):
    ca.refuse(DOWNLOAD, 404, "malformed", "Certificate not found")
    await cluster.service("shop", host=SHOP)
    record = await failure(cluster)
    ca.faults.clear()
    cluster.jump_to(record.retry_at)
    await cluster.new_certificate(SHOP)
    assert ca.requests[ORDER] == 1


ENDS = {
    "No order": (2, lambda ca: ca.refuse(STATE, 404, "malformed", "No order")),
    "did not finish": (5, lambda ca: ca.rewrite(STATE, lambda it: it | {"status": "processing"})),
    "ended the order": (1, lambda ca: ca.rewrite(STATE, lambda it: it | {"status": "deactivated"})),
    "authorization is expired": (1, lambda ca: ca.rewrite(AUTHORIZATION, lambda it: it | {"status": "expired"})),
    "no HTTP-01": (1, lambda ca: ca.rewrite(AUTHORIZATION, lambda it: it | {"challenges": []})),
    "CAA forbids": (1, lambda ca: ca.refuse(FINALIZE, 403, "caa", "CAA forbids")),
    "not yours": (1, lambda ca: ca.refuse(STATE, 403, "unauthorized", "not yours")),
}


@pytest.mark.parametrize("reason", ENDS)
async def test_an_order_that_cannot_succeed_is_explained_and_replaced(cluster, ca, monkeypatch, reason):
    (attempts, begin), key = ENDS[reason], issuers(cluster).account_key
    with monkeypatch.context() as patch:
        patch.setattr(orders, "PATIENCE", -1 if reason == "did not finish" else orders.PATIENCE)
        begin(ca)
        await cluster.service("shop", host=SHOP)
        record = await fail_times(cluster, attempts)
    assert reason in record.error
    assert (record.order, ca.requests[ORDER], issuers(cluster).account_key) == (None, 1, key)
    ca.faults.clear()
    cluster.jump_to(record.retry_at)
    await cluster.new_certificate(SHOP)


async def test_an_error_shows_its_parts_and_the_page_for_the_user(cluster, ca):
    async def terms(request):
        problem = {"type": "urn:ietf:params:acme:error:userActionRequired", "detail": "New terms"}
        more = {"instance": "https://ca.test/agree", "subproblems": [{"detail": "Name on hold"}]}
        return web.json_response(problem | more, status=403)

    ca.faults[ORDER] = terms
    await cluster.service("shop", host=SHOP)
    assert (await failure(cluster)).error == "the CA refused: New terms; Name on hold; see https://ca.test/agree"


# --- renewals and accounts -------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("status", "code", "kept"),
    [(500, "serverInternal", True), (409, "alreadyReplaced", False), (404, "malformed", False)],
)
async def test_replaces_is_dropped_only_if_the_ca_objects_to_it(cluster, ca, status, code, kept):
    first = await issue(cluster)
    ca.refuse(ORDER, status, code, "no")
    ca.only(ORDER, 1)
    await cluster.ctl("route", "renew", SHOP)
    assert ca.payloads[ORDER][-1].get("replaces") == (renewal_id(first.chain) if kept else None)


async def test_a_ca_that_always_fails_at_replaces_gets_an_order_without_it(cluster, ca):
    first = await issue(cluster)
    ca.refuse(ORDER, 500, "serverInternal", "no such serial")
    refuse = ca.faults[ORDER]
    ca.faults[ORDER] = lambda request: (refuse if "replaces" in ca.payloads[ORDER][-1] else ca.forward)(request)
    cluster.jump_to(cluster.record(SHOP).renew_at)
    cluster.jump_to((await fail_times(cluster, orders.PATIENT_FOR)).retry_at)
    await cluster.new_certificate(SHOP, first)


async def test_a_deactivated_account_is_replaced(cluster, ca, tmp_path):
    first, old = await issue(cluster), issuers(cluster)
    client = AcmeClient(settings_of(cluster.store.view())[0], old.account_key)
    client.use(old.account_url)
    await asyncio.to_thread(client._post, old.account_url, messages.UpdateRegistration(status="deactivated"))
    client.close()
    cluster.jump_to(cluster.record(SHOP).renew_at)
    record = await failure(cluster)
    assert "closed" in record.error and "account" in record.error
    cluster.jump_to(record.retry_at)
    handshake(await cluster.new_certificate(SHOP, first), ca.root, SHOP, tmp_path)
    assert cluster.table.thumbprint != old.thumbprint


async def test_a_ca_that_admits_nobody_causes_no_new_keys(cluster, ca):
    key = issuers(cluster).account_key
    ca.refuse(ACCOUNT, 401, "unauthorized", "members only")
    await cluster.service("shop", host=SHOP)
    assert "members only" in (await failure(cluster)).error
    assert issuers(cluster).account_key == key


async def test_advice_that_makes_no_sense_leaves_the_renewal_at_two_thirds(cluster, ca):
    ca.advise(cluster.now() + DAY, cluster.now())
    await issue(cluster)
    record = cluster.record(SHOP)
    assert ca.requests[ADVICE] == 1
    assert abs(record.renew_at - record.not_before - 60 * DAY) < HOUR


# --- the leader's own check ------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("target", "passes"),
    [
        (f"https://{SHOP}", True),
        ("https://www.test", True),
        ("https://stranger.test", False),
        (f"https://{SHOP}:8443", False),
        ("", False),
    ],
)
async def test_the_check_follows_a_cdns_redirect_to_the_clusters_own_names(cluster, ca, target, passes):
    async def redirect(request):
        return web.Response(status=301, headers={"Location": target + request.path})

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca.server.folder / "cert.pem", ca.server.folder / "key.pem")
    cdn = [await serve(redirect, CDN, cluster.port), await serve(cluster.challenge, CDN, cluster.tls_port, context)]
    cluster.dns |= {name: [CDN] for name in (SHOP, "www.test", "stranger.test")}
    ca.own_dns[SHOP] = [ROUTER]
    try:
        await cluster.service("shop", host=f"{SHOP},www.test")
        await until(lambda: cluster.served(SHOP) or cluster.record(SHOP).misdirected)
    finally:
        await asyncio.gather(*(one.cleanup() for one in cdn))
    assert bool(cluster.served(SHOP)) == passes
    assert "stranger.test" not in cluster.lookups


async def test_a_check_that_fails_stops_neither_advice_nor_renewal(cluster, ca):
    first = await issue(cluster)
    cluster.dns[SHOP], ca.own_dns[SHOP] = [SILENT], [ROUTER]
    cluster.jump_to(cluster.record(SHOP).advice_at)
    await cluster.settle()
    assert cluster.record(SHOP).misdirected and ca.requests[ADVICE] == 2
    cluster.jump_to(cluster.record(SHOP).renew_at)
    await cluster.new_certificate(SHOP, first)
    await cluster.settle()
    route = cluster.route(SHOP)
    assert route.state == "ready" and re.search(r"CA .*reached .*name", route.warnings[0])


async def test_renew_overrules_the_check_for_a_first_certificate(cluster, ca):
    cluster.dns[SHOP], ca.own_dns[SHOP] = [SILENT], [ROUTER]
    await cluster.service("shop", host=SHOP)
    await until(lambda: cluster.record(SHOP).misdirected)
    assert "has a new certificate" in await cluster.ctl("route", "renew", SHOP)


async def test_a_name_that_has_moved_away_is_given_up_a_month_after_its_certificate(cluster, ca):
    await issue(cluster)
    cluster.dns[SHOP] = [SILENT]
    cluster.jump_to(cluster.record(SHOP).not_after + 31 * DAY)
    await cluster.settle()
    assert cluster.record(SHOP).misdirected and ca.requests[ORDER] == 1


async def test_a_dead_router_in_dns_keeps_the_waits_short(cluster, ca):
    cluster.dns[SHOP], ca.own_dns[SHOP] = [ROUTER, SILENT], [SILENT]
    await cluster.service("shop", host=SHOP)
    record = await fail_times(cluster, 5)
    assert 12 * MINUTE < record.retry_at - cluster.now() <= 20 * MINUTE
    ca.own_dns[SHOP] = [ROUTER]
    cluster.jump_to(record.retry_at)
    await cluster.new_certificate(SHOP)


async def test_the_repair_of_a_name_shortens_the_wait(cluster, ca):
    cluster.dns[SHOP] = [SILENT]
    await cluster.service("shop", host=SHOP)
    await until(lambda: cluster.record(SHOP).misdirected)
    await cluster.door.call("POST", f"/swarm-agent/v1/routes/{SHOP}/renew")
    assert (await fail_times(cluster, 5)).retry_at - cluster.now() > HOUR
    cluster.dns[SHOP] = [ROUTER]
    cluster.jump_to(cluster.now() + 20 * MINUTE)
    await cluster.new_certificate(SHOP)
