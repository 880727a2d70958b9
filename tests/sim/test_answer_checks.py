"""The cluster checks a new version's answers, and can switch all replicas at once."""

import asyncio
import itertools

import pytest

from swarm_agent.manager.control.services import pause_update
from swarm_agent.model.routing.answer_checks import NO_ANSWER, AnswerFindings, AnswerReport, Tally, check_id
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import Global, Placement, Replicated, ServiceMode
from swarm_agent.model.stack.previews import Preview

from .answer_check_world import ABANDONED, AT_ONCE, HANGS, LABELS, ROLLING, STOP_FIRST, now, with_site

CHECK = "swarm.update.check"
in_each_order = pytest.mark.parametrize("config", [ROLLING, AT_ONCE, STOP_FIRST], ids=["rolling", "once", "stop"])


def broken(path):
    return 500


def every_tenth():
    statuses = itertools.cycle([200] * 9 + [500])
    return lambda path: next(statuses)


def versions_in_turn(site):
    return [image for image, _ in itertools.groupby(image for image, _ in site.visits)]


async def busy(site, config=ROLLING, **more):
    await site.create(config, **more)
    site.invite(30)
    await asyncio.sleep(10)


@in_each_order
@pytest.mark.parametrize("replicas", [1, 3])
@with_site
async def test_no_visitor_sees_a_version_that_fails_its_probe(site, config, replicas):
    await busy(site, config, replicas=replicas)
    assert await site.deploy("v2", broken) == "rollback_completed"
    assert site.check.state == "failed" and CHECK in site.check.evidence
    assert site.check.evidence.startswith("/ answered 500, and before the update it answered 200")
    assert set(site.visits) == {("v1", 200)}
    assert site.serving == ["v1"] * replicas


@in_each_order
@with_site
async def test_a_version_that_fails_a_tenth_of_the_requests_is_rolled_back(site, config):
    await busy(site, config)
    assert await site.deploy("v2", every_tenth()) == "rollback_completed"
    assert "failed; the old version failed none of" in site.check.evidence
    assert site.serving == ["v1", "v1"]


@in_each_order
@with_site
async def test_a_good_version_passes_with_its_evidence(site, config):
    await site.create(config)
    assert (site.check.state, site.check.evidence) == ("passed", "/ answered 200")
    began = now()
    assert await site.deploy("v2") == "completed"
    assert now() - began < 8
    assert site.check.evidence == "no visitors; / answered 200"
    site.invite(30)
    assert await site.deploy("v3") == "completed"
    assert site.check.evidence.endswith(" requests, none failed") and not site.check.doubtful
    assert len(site.servers) == 2 and site.serving == ["v3", "v3"]
    assert [router.report.findings for router in site.routers] == [{}, {}]


@in_each_order
@with_site
async def test_an_old_version_that_fails_too_blocks_nothing(site, config):
    await busy(site, config)
    site.versions["v1"] = broken
    assert await site.deploy("v2", broken) == "completed"
    assert site.check.evidence.startswith("/ answered 500, and before the update it answered 500")
    assert site.check.excused
    await site.deploy("v3", broken)
    assert site.check.excused


@with_site
async def test_an_outage_during_the_watch_is_not_blamed_on_the_new_version(site):
    await busy(site, AT_ONCE)
    await site.change("v2")
    await site.w.until(lambda: site.serving == ["v2", "v2"])
    site.versions = {"v1": broken, "v2": broken}
    assert await site.settle() == "completed"
    assert site.check.excused


@with_site
async def test_a_crawler_that_arrives_with_the_new_version_blocks_nothing(site):
    await site.create(AT_ONCE)
    site.versions["v2"] = lambda path: 500 if path == "/broken" else 200
    await site.change("v2")
    await site.w.until(lambda: site.serving == ["v2", "v2"])
    site.invite(20, ["/broken"])
    assert await site.settle() == "completed"
    assert "on paths that are not known to have worked" in site.check.evidence


@with_site
async def test_many_broken_pages_count_although_nobody_has_visited_them_before(site):
    await site.create(AT_ONCE)
    site.versions["v2"] = lambda path: 200 if path == "/" else 500
    await site.change("v2")
    await site.w.until(lambda: site.serving == ["v2", "v2"])
    site.invite(5, [f"/{number}" for number in range(5)])
    assert await site.settle() == "rollback_completed"


@with_site
async def test_a_page_that_worked_before_counts(site):
    await busy(site, AT_ONCE)
    assert await site.deploy("v2", lambda path: 500 if path == "/b" else 200) == "rollback_completed"


@pytest.mark.parametrize("status", [503, NO_ANSWER])
@pytest.mark.parametrize(("seconds", "result"), [(100, "completed"), (200, "rollback_completed")])
@with_site
async def test_an_application_gets_time_to_start(site, status, seconds, result):
    await site.create()
    site.invite(1)
    ready = now() + seconds
    assert await site.deploy("v2", lambda path: status if now() < ready else 200) == result
    assert {status for _, status in site.visits} == {200}


@pytest.mark.parametrize("labels", [LABELS, LABELS | {CHECK: "off"}])
@pytest.mark.parametrize("mode", [ServiceMode(replicated=Replicated(replicas=3)), ServiceMode(global_=Global())])
@with_site
async def test_all_replicas_switch_together(site, labels, mode):
    await site.create(AT_ONCE, 3, labels, mode=mode)
    site.invite(300)
    assert await site.deploy("v2") == "completed"
    assert versions_in_turn(site) == ["v1", "v2"]
    assert len(site.servers) == 3


@pytest.mark.parametrize("image", ["v2", "dies:3"])
@with_site
async def test_going_back_after_a_switch_starts_no_task(site, image):
    await busy(site, AT_ONCE, replicas=3)
    before = site.servers
    assert await site.deploy(image, every_tenth()) == "rollback_completed"
    assert site.servers == before
    assert versions_in_turn(site) == ["v1", image, "v1"]


@with_site
async def test_replicas_switch_one_by_one_without_room_for_both_versions(site):
    await site.create(AT_ONCE, 2, template={"placement": Placement(max_replicas=1)})
    assert await site.deploy("v2") == "completed"
    assert site.serving == ["v2", "v2"]
    assert "switched one by one" in site.check.evidence


@in_each_order
@pytest.mark.parametrize("after", [0, 0.2, 1, 3])
@pytest.mark.parametrize("version", ["good", "broken", "flaky"])
@with_site
async def test_a_new_leader_comes_to_the_same_result(site, config, after, version):
    await busy(site, config)
    site.versions |= {"broken": broken, "flaky": every_tenth()}
    await site.change(version)
    await asyncio.sleep(after)
    await site.elect()
    assert await site.settle() == ("completed" if version == "good" else "rollback_completed")
    assert site.serving == ["good" if version == "good" else "v1"] * 2
    assert len(site.servers) == 2


@in_each_order
@pytest.mark.parametrize("second", [broken, lambda path: 200])
@pytest.mark.parametrize("replicas", [1, 2])
@with_site
async def test_an_interrupted_version_is_not_the_target_of_a_rollback(site, config, second, replicas):
    await busy(site, config, replicas=replicas)
    site.versions["v2"] = second
    await site.change("v2")
    await asyncio.sleep(2)
    assert await site.deploy("v3", broken) == "rollback_completed"
    assert site.serving == ["v1"] * replicas and len(site.servers) == replicas
    assert {status for _, status in site.visits} == {200}


@in_each_order
@pytest.mark.parametrize("replicas", [1, 2])
@with_site
async def test_scaling_does_not_get_a_version_past_its_check(site, config, replicas):
    await busy(site, config, replicas=replicas)
    site.versions["v2"] = broken
    await site.change("v2")
    await asyncio.sleep(2)
    await site.change(mode=ServiceMode(replicated=Replicated(replicas=4)))
    assert await site.settle() == "rollback_completed"
    assert set(site.visits) == {("v1", 200)}


@in_each_order
@pytest.mark.parametrize("after", [0.1, 2])
@with_site
async def test_an_update_outlasts_the_loss_of_a_host(site, config, after):
    await busy(site, config, replicas=3)
    await site.change("v2")
    await asyncio.sleep(after)
    await site.w.hosts[site.w.node_ids[2]].power_off()
    assert await site.settle() == "completed"
    assert site.serving == ["v2"] * 3


@with_site
async def test_a_first_version_fails_without_a_rollback_until_it_answers(site):
    site.versions["v1"] = broken
    await site.create()
    await site.w.until(lambda: site.check.state == "failed", 20)
    assert site.check.evidence.startswith("/ answered 500 (") and site.serving == ["v1", "v1"]
    await site.change(labels=LABELS | {"other": "label"})
    await site.w.until(lambda: site.check.state == "failed", 20)
    await asyncio.sleep(1000)
    del site.versions["v1"]
    await site.w.until(lambda: site.check.state == "passed", 10)


@with_site
async def test_a_paused_update_keeps_its_failed_version_from_visitors_and_can_be_resumed(site):
    await busy(site, ROLLING | {"failure_action": "pause"})
    assert await site.deploy("v2", broken) == "paused"
    await asyncio.sleep(10)
    assert set(site.visits) == {("v1", 200)}
    del site.versions["v2"]
    await site.w.store.update(lambda tx: pause_update(tx, site.id, pause=False))
    assert await site.settle() == "completed"
    assert site.serving == ["v2", "v2"]


@in_each_order
@with_site
async def test_an_update_that_is_to_continue_only_records_the_failure(site, config):
    await site.create(config | {"failure_action": "continue"})
    assert await site.deploy("v2", broken) == "completed"
    assert (site.check.state, site.serving) == ("failed", ["v2", "v2"])


@pytest.mark.parametrize(
    ("settings", "probed"),
    [
        ({"labels": {"swarm.http.host": "shop.test"}}, set()),
        ({"labels": {"swarm.http.host": "shop.test", CHECK: "on"}}, {"/"}),
        ({"labels": LABELS | {CHECK: "off"}}, set()),
        ({"labels": LABELS | {CHECK: "/login?x=1"}}, {"/login?x=1"}),
        ({"labels": LABELS | {"swarm.http.path": "/api", "swarm.http.routes.b.path": "/b"}}, {"/api", "/b"}),
        ({"labels": LABELS | {"swarm.http.path": "/api", "swarm.http.strip_path": "true"}}, {"/"}),
        ({"labels": LABELS | {"swarm.http.protocol": "grpc"}}, set()),
    ],
)
@with_site
async def test_labels_decide_what_is_probed(site, settings, probed):
    await site.create(**settings)
    assert await site.deploy("v2", broken) == ("rollback_completed" if probed else "completed")
    assert set(site.probes) == probed


@in_each_order
@with_site
async def test_silent_routers_delay_an_update_and_the_evidence_says_so(site, config):
    await site.create(config)
    for router in site.routers:
        router.connected = False
    assert await site.deploy("v2") == "completed"
    assert site.check.evidence == "no router has checked the answers"


@with_site
async def test_a_router_that_loses_the_leader_still_serves_after_the_update(site):
    await site.create(AT_ONCE)
    await site.change("slow:3")
    await asyncio.sleep(1)
    site.routers[0].connected = False
    assert await site.settle() == "completed"
    assert site.serving == ["slow:3"] * 2


@with_site
async def test_a_node_that_is_no_router_has_no_say(site):
    await site.create()
    await site.change("v2")
    await asyncio.sleep(1)
    forged = {check_id(site.w.service(site.id)): AnswerFindings(new=Tally(900, 900))}
    site.w.reports.add(site.w.node_ids[2], AnswerReport(findings=forged))
    assert await site.settle() == "completed"


@in_each_order
@with_site
async def test_a_site_that_has_never_worked_fails_each_check_until_it_answers(site, config):
    site.versions["v1"] = broken
    await site.create(config)
    await site.w.until(lambda: site.check.state == "failed", 20)
    for image in ("v2", "v3"):
        assert await site.deploy(image, broken) == "completed"
        assert (site.check.state, site.check.excused, site.serving) == ("failed", False, [image] * 2)
    await site.change(labels=LABELS | {"other": "label"})
    await site.w.until(lambda: site.check.state == "failed", 20)
    await site.deploy("v4")
    assert site.check.state == "passed"


@pytest.mark.parametrize(
    ("label", "old", "new", "doubtful"),
    [
        ("on", 400, 400, True),
        ("on", 200, 404, True),
        ("/up", 200, 429, True),
        ("on", 200, 301, True),
        ("on", 302, 302, False),
        ("on", 404, 404, False),
        ("/nope", 404, 404, True),
    ],
)
@with_site
async def test_a_refusal_passes_and_is_named_if_it_is_unexpected(site, label, old, new, doubtful):
    site.versions["v1"] = lambda path: old
    await busy(site, labels=LABELS | {CHECK: label})
    assert await site.deploy("v2", lambda path: new) == "completed"
    assert site.check.doubtful == (f"answered {new}" in site.check.evidence) == doubtful


@pytest.mark.parametrize(
    ("old", "new", "result"),
    [(200, ABANDONED, "rollback_completed"), (200, HANGS, "completed"), (ABANDONED, ABANDONED, "completed")],
)
@with_site
async def test_pages_that_hang_fail_an_update_if_visitors_now_give_up(site, old, new, result):
    site.versions["v1"] = lambda path: 200 if path == "/" else old
    await site.create(replicas=1)
    site.invite(2, ["/a", "/b"])
    await asyncio.sleep(30)
    assert await site.deploy("v2", lambda path: 200 if path == "/" else new) == result
    assert "got no answer" in site.check.evidence


@with_site
async def test_a_rollback_takes_the_visitors_from_the_failed_version_when_half_of_the_tasks_are_back(site):
    await busy(site)
    await site.deploy("slow:5")
    site.versions["v2"] = lambda path: 500 if path == "/b" and site.serving == ["v2", "v2"] else 200
    await site.change("v2")
    await site.w.until(lambda: site.w.status(site.id) == "rollback_started" and "slow:5" in site.serving)
    await asyncio.sleep(1)
    assert site.serving == ["slow:5"]


@with_site
async def test_a_pause_after_a_switch_returns_the_visitors_to_the_old_tasks(site):
    await busy(site, AT_ONCE | {"failure_action": "pause"})
    assert await site.deploy("v2", every_tenth()) == "paused"
    assert site.serving == ["v1", "v1"]


@with_site
async def test_scaling_down_keeps_the_tasks_that_have_visitors(site):
    await site.create(ROLLING | {"failure_action": "pause"})
    await site.deploy("v2", broken)
    for replicas in (3, 2):
        await site.change(mode=ServiceMode(replicated=Replicated(replicas=replicas)))
        await site.settle()
    assert site.serving == ["v1", "v1"]


@pytest.mark.parametrize("config", [ROLLING, AT_ONCE])
@with_site
async def test_the_new_replicas_spread_over_the_hosts(site, config):
    await site.w.create("good", 6, template={"placement": Placement(constraints=["node.hostname!=host1"])})
    await site.w.set_node(site.w.node_ids[0], availability="pause")
    await site.create(config)
    await site.w.set_node(site.w.node_ids[0], availability="active")
    for image in ("v2", "v3", "v4", "v5"):
        await site.deploy(image)
        assert len({server.node_id for server in site.servers}) == 2


@in_each_order
@pytest.mark.parametrize("status", [500, 502])
@with_site
async def test_a_quiet_site_is_probed_until_the_watch_ends(site, config, status):
    await site.create(config)
    breaks = now() + 3
    assert await site.deploy("v2", lambda path: status if now() > breaks else 200) == "rollback_completed"


@with_site
async def test_the_old_version_may_recover_first_from_an_outage_of_both(site):
    await site.create(AT_ONCE | {"monitor": 30 * 10**9})
    began = now()
    site.versions["v1"] = lambda path: 500 if 2 < now() - began < 15 else 200
    assert await site.deploy("v2", lambda path: 500 if 2 < now() - began < 17 else 200) == "completed"
    assert site.check.state == "passed"


@with_site
async def test_a_version_that_fails_most_requests_is_doubtful_even_if_the_old_one_failed_many(site):
    statuses = itertools.cycle([200, 500])
    site.versions["v1"] = lambda path: 200 if path == "/" else next(statuses)
    await site.create(AT_ONCE)
    site.invite(30, ["/a", "/b"])
    await asyncio.sleep(10)
    assert await site.deploy("v2", lambda path: 200 if path == "/" else 500) == "completed"
    assert site.check.doubtful


@with_site
async def test_an_api_with_one_endpoint_is_protected_after_a_reload(site):
    await site.create(AT_ONCE)
    site.invite(10, ["/graphql"])
    await asyncio.sleep(60)
    site.versions["v2"] = lambda path: 500 if path == "/graphql" else 200
    await site.change("v2")
    await site.w.until(lambda: site.serving == ["v2", "v2"])
    for router in site.routers:
        router.reload()
    assert await site.settle() == "rollback_completed"


@in_each_order
@with_site
async def test_each_version_is_probed_with_its_own_route_settings(site, config):
    labels = LABELS | {"swarm.http.path": "/api"}
    site.versions |= {"v1": lambda path: 200 if path == "/api" else 500, "v2": broken}
    await site.create(config, labels=labels)
    await site.change("v2", labels=labels | {"swarm.http.strip_path": "true"})
    assert await site.settle() == "rollback_completed"
    assert site.check.evidence.startswith("/api answered 500, and before the update it answered 200 (")


@with_site
async def test_a_named_path_is_the_way_out_of_a_false_alarm(site):
    await site.create()
    site.versions["v2"] = lambda path: 200 if path == "/up" else 500
    await site.change("v2", labels=LABELS | {CHECK: "/up"})
    assert await site.settle() == "completed"


@with_site
async def test_the_watch_waits_for_the_counts_of_a_busy_router(site):
    await site.create(replicas=1)
    site.invite(10)
    await asyncio.sleep(20)
    delays = {}
    for router in site.routers:

        async def read_late(router=router, read=router.read_counters):
            if "v2" in site.serving:
                await asyncio.sleep(delays.pop(router, 0))
            return await read()

        delays[router], router.read_counters = 12, read_late
    assert await site.deploy("v2", lambda path: 200 if path == "/" else 500) == "rollback_completed"


@pytest.mark.parametrize("case", ["a preview", "like production", "no preview"])
@with_site
async def test_status_400_fails_only_a_preview_whose_production_answers_better(site, case):
    site.versions["refusing"] = lambda path: 400
    if case == "like production":
        site.versions["v1"] = site.versions["refusing"]
    await site.create()
    if case != "no preview":
        await site.w.store.update(lambda tx: tx.create(Preview(id="shop--a", project="shop")))
    labels = LABELS | {STACK: "shop--a", "swarm.http.host": "a.preview.test"}
    site.id = await site.w.create("refusing", 1, name="shop--a_web", labels=labels)
    await asyncio.sleep(30)
    assert "/ answered 400" in site.check.evidence
    assert site.check.state == ("failed" if case == "a preview" else "passed")
    del site.versions["refusing"]  # as when a service behind it is repaired
    await site.w.until(lambda: site.check.state == "passed", 10)
