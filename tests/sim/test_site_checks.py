"""A deployment compares what all routes of its stack answer before and after its changes."""

import asyncio

import pytest

from swarm_agent.model.routing.answer_checks import NO_ANSWER
from swarm_agent.model.specs import Replicated, ServiceMode
from swarm_agent.router.probes import ProbeAnswer

from .answer_check_world import ABANDONED, HANGS, LABELS, UNROUTED, now, with_site

CHECK = "swarm.update.check"
AT_LOGIN = LABELS | {"swarm.http.path": "/login"}


async def create_behind_proxy(site, **settings):
    app = await site.add("app", "app1")
    site.versions["v1"] = site.forward
    await site.create(**settings)
    await asyncio.sleep(1)
    return app


async def release(site, service_id, answer, image="app2"):
    await site.begin()
    site.versions[image] = answer
    await site.change(image, of=service_id)
    return await site.watch(service_id)


@with_site
async def test_a_healthy_site_passes_at_once_and_leaves_only_its_evidence(site):
    await site.create()
    began = now()
    await site.begin()
    result = await site.poll()
    assert (result.state, result.doubtful) == ("passed", False) and now() - began < 0.6
    entry = await site.end("succeeded")
    assert (entry.evidence, entry.baseline, entry.site) == ({"the site": "shop.test/ answered 200"}, None, None)
    assert [router.report.findings for router in site.routers] == [{}, {}]


@pytest.mark.parametrize(("delay", "seconds", "doubtful"), [(3, 3, False), (1000, 30, True)])
@with_site
async def test_a_pass_waits_until_the_routers_serve_the_current_table(site, delay, seconds, doubtful):
    await site.create()
    await site.begin()
    site.table_delay, began = delay, now()
    await site.change(labels=LABELS | {"swarm.http.hsts": "true"})
    assert (await site.poll()).doubtful == doubtful
    assert seconds <= now() - began < seconds + 1


@pytest.mark.parametrize("status", [500, NO_ANSWER, HANGS])
@with_site
async def test_a_dead_site_has_a_baseline_soon_and_blocks_no_deployment(site, status):
    await site.create()
    site.versions["v1"], began = lambda path: status, now()
    await site.begin()
    assert now() - began < 13
    result = await site.poll()
    assert (result.state, result.doubtful) == ("passed", True)


@with_site
async def test_an_earlier_failure_excuses_only_its_own_path(site):
    site.versions["app1"] = lambda path: 500 if path == "/" else 200
    app = await create_behind_proxy(site, labels=LABELS | {"swarm.http.routes.b.path": "/b"})
    result = await release(site, app, lambda path: 500)
    assert result.state == "failed" and CHECK in result.evidence
    assert result.evidence.startswith("shop.test/b answered 500, and before the update it answered 200 (")


@pytest.mark.parametrize("ending", ["failed", "interrupted", None])
@with_site
async def test_the_damage_of_a_release_does_not_excuse_its_retry(site, ending):
    app = await create_behind_proxy(site)
    await release(site, app, lambda path: 500)
    if ending:
        await site.end(ending)
    await site.begin()
    assert (await site.poll()).state == "failed"


@with_site
async def test_a_failure_is_final_until_the_next_round(site):
    app = await create_behind_proxy(site)
    await release(site, app, lambda path: 500)
    await site.change("app1", of=app)
    assert (await site.watch(app)).state == "failed"
    assert (await site.poll(round_=1)).state == "passed"
    entry = await site.end("failed", whole=True)
    assert entry.baseline is None and "answered 500" in entry.evidence["the site"]


@pytest.mark.parametrize("handover", [0, 1])
@pytest.mark.parametrize(("seconds", "state"), [(40, "passed"), (1000, "failed")])
@with_site
async def test_a_backend_gets_time_to_start(site, handover, seconds, state):
    app = await create_behind_proxy(site)
    site.invite(5)
    await asyncio.sleep(20)
    result = await release(site, app, lambda request: NO_ANSWER if handover < request.age < seconds else 200)
    assert (result.state, result.doubtful) == (state, state == "passed")


@pytest.mark.parametrize("status", [500, ABANDONED])
@with_site
async def test_the_visitors_of_an_unchanged_proxy_are_judged(site, status):
    app = await create_behind_proxy(site)
    site.invite(5, ["/a", "/b"])
    await asyncio.sleep(60)
    result = await release(site, app, lambda path: 200 if path == "/" else status)
    assert result.state == "failed" and result.evidence.startswith("shop_web: ")


@pytest.mark.parametrize(("broken", "state"), [((), "passed"), (("/a",), "failed")])
@with_site
async def test_a_successor_is_compared_with_the_service_that_had_its_routes(site, broken, state):
    """A crawler asks for more paths that have never worked than a check excuses as new."""
    crawled = ("/x", "/y", "/z")
    site.versions["v1"] = lambda path: 500 if path in crawled else 200
    site.versions["v2"] = lambda path: 500 if path in (*crawled, *broken) else 200
    await site.create()
    site.invite(10, ["/", "/a"])
    site.invite(3, crawled)
    await asyncio.sleep(60)
    await site.begin()
    successor = await site.add_successor("next", "v2")
    await site.w.until(lambda: site.table.routes[0].service_id == successor)
    result = await site.poll()
    assert result.state == state and "shop_next: " in result.evidence


@pytest.mark.parametrize(
    "change",
    [
        {"labels": UNROUTED},
        {"labels": LABELS | {CHECK: "off"}},
        {"mode": ServiceMode(replicated=Replicated(replicas=0))},
    ],
)
@with_site
async def test_removed_routes_and_stopped_or_exempt_services_are_not_judged(site, change):
    await site.create()
    await site.begin()
    site.versions["v1"] = lambda path: 500
    await site.change(**change)
    result = await site.poll()
    assert (result.state, result.evidence) == ("passed", "")


@pytest.mark.parametrize(
    ("labels", "state"),
    [(AT_LOGIN, "failed"), (AT_LOGIN | {"com.docker.stack.namespace": "other"}, "passed")],
)
@with_site
async def test_a_redirect_is_followed_to_the_services_of_the_same_stack(site, labels, state):
    site.versions["v1"] = lambda path: ProbeAnswer(302, "/login/form") if path == "/" else 500
    login = await site.add("login", "login1", labels)
    await site.create()
    result = await release(site, login, lambda path: 500 if path == "/login/form" else 200)
    assert (result.state, result.doubtful, site.check.state) == (state, False, "passed")
    assert ("/login/form" in site.probes) == (state == "failed")


@pytest.mark.parametrize(("status", "state"), [(200, "passed"), (500, "failed")])
@with_site
async def test_a_new_leader_continues_the_check(site, status, state):
    await site.create()
    await site.begin()
    site.versions["v1"] = lambda path: status
    await site.ask()
    await site.elect()
    assert (await site.poll()).state == state


@pytest.mark.parametrize("guard", [{"swarm.http.forward_auth": "http://logn:80/"}, {"swarm.http.basic_auth": "usrs"}])
@with_site
async def test_a_guard_that_admits_nobody_fails_the_site(site, guard):
    await site.create()
    await site.begin()
    await site.change(labels=LABELS | guard)
    result = await site.ask()
    assert result.state == "failed" and "shop.test/ admits nobody" in result.evidence
