"""A router's probes, standby and counts, with real HAProxy 2.6 and 3.0 on loopback. It needs no lab."""

import asyncio

import pytest

from swarm_agent.model.routing.answer_checks import (
    NO_ANSWER,
    AnswerCheckOrder,
    AnswerCheckOrders,
    AnswerFindings,
    Silence,
    Tally,
    TaskProbe,
)
from swarm_agent.model.routing.route_rules import RouteRules
from tests.support.router_rig import SHOP, haproxy, idle, rig, route
from tests.support.waiting import until

__all__ = ["haproxy", "idle", "rig"]


def order(rig, *standby, path="/", new=("b",), old=("a",)):
    order = AnswerCheckOrder("trial", "shop", (TaskProbe(SHOP.target, "shop.test", path),), new, old, counts=True)
    rig.router.answer_checks.order(AnswerCheckOrders(answer_checks=(order,), standby=standby))


def findings(rig):
    return rig.findings.get("trial", AnswerFindings())


def statuses(rig):
    return [reply.status for reply in (*findings(rig).old_replies, *findings(rig).replies.get("b", ()))]


async def answering(rig):
    return {(await rig.json("shop.test", "/page"))["task"] for _ in range(6)}


async def test_a_task_on_standby_gets_probes_and_no_visitors(rig):
    rig.tasks["a"].failing.clear()
    order(rig, "b", path="/fail")
    new = await rig.add_task("shop", "b")
    await until(lambda: statuses(rig) == [200, 500])
    assert await answering(rig) == {"a"}
    assert set(new.seen) == {("GET", "/fail")}
    new.failing.clear()
    await until(lambda: statuses(rig) == [200, 200])
    assert await answering(rig) == {"a"}


async def test_a_task_that_closes_the_connection_gives_no_answer(rig):
    order(rig, "b")
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1") as server:
        await rig.add_row("shop", "b", server.sockets[0].getsockname()[1])
        await until(lambda: statuses(rig) == [200, NO_ANSWER])


async def test_a_switch_and_its_reversal_move_all_visitors(rig):
    order(rig, "b", "c", new=("b", "c"))
    for name in "bc":
        await rig.add_task("shop", name)
    for standby, serving in (("a", {"b", "c"}), ("bc", {"a"})):
        order(rig, *standby, new=("b", "c"))
        await rig.publish()
        assert await answering(rig) == serving


@pytest.mark.parametrize("rules", [RouteRules(), RouteRules(allow=("127.0.0.0/8",))], ids=["slot", "guarded"])
async def test_failures_count_on_a_path_that_has_worked(rig, rules):
    await rig.serve(routes=(route("shop.test", "shop", rules=rules),))
    await answering(rig)
    order(rig, "a")
    await until(lambda: findings(rig).before == Tally(6, 0))
    (await rig.add_task("shop", "b")).failing.add("/page")
    for path in ("/", "/page", "/fail"):
        for number in range(10):
            await rig.text("shop.test", f"{path}?n={number}")
    await until(lambda: findings(rig).new == Tally(30, 20), describe=lambda: str(findings(rig)))
    assert findings(rig).excused == 9


async def test_failures_count_on_a_path_that_has_worked_for_a_predecessor(rig):
    await answering(rig)
    taken = route("shop.test", "blog")
    (await rig.add_task("blog", "b")).failing.add("/page")
    await rig.serve(routes=(taken,))
    probe, old_probe = (TaskProbe(it.target, "shop.test", "/") for it in (taken, SHOP))
    check = AnswerCheckOrder("trial", "blog", (probe,), ("b",), counts=True, old_probes=(old_probe,), of_site=True)
    rig.router.answer_checks.order(AnswerCheckOrders(answer_checks=(check,)))
    await until(lambda: findings(rig).counted)
    for path in ("/", "/page", "/fail"):
        for number in range(10):
            await rig.text("shop.test", f"{path}?n={number}")
    await until(lambda: findings(rig).new == Tally(30, 20), describe=lambda: str(findings(rig)))
    assert findings(rig).excused == 9


async def test_requests_without_an_answer_are_counted_while_they_wait_and_when_their_clients_leave(rig):
    order(rig, "a")
    await rig.add_task("shop", "b")
    await answering(rig)
    async with rig.websocket("shop.test"), rig.request("shop.test", "/stream"):
        waiting = [asyncio.create_task(rig.text("shop.test", "/hang")) for _ in range(3)]
        await until(lambda: findings(rig).new_silence == Silence(11, 3, 0), describe=lambda: str(findings(rig)))
    for request in waiting:
        request.cancel()
    await until(lambda: findings(rig).new_silence == Silence(11, 3, 3), describe=lambda: str(findings(rig)))
