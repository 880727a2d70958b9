"""`swarm logs` through the agent's API, over one host's real kept logs."""

import asyncio
import re
import time
from functools import partial

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.manager import log_purges
from swarm_agent.model.objects import ContainerStatus, NodeStatus, Service, Task, TaskStatus
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.logs import KeptRequest
from swarm_agent.model.times import rfc3339
from swarm_agent.worker.engine_calls import Container
from swarm_agent.worker.observe import describe_failed_probe
from swarm_cli.project.log_drops import BEGINNING, END, DropWatch
from swarm_cli.project.log_streams import EngineLog
from swarm_client.api.client import Client
from swarm_client.api.errors import ApiError
from swarm_client.resources.logs import PATH, Search, read_last_lines
from tests.unit.api.kit import NODE_ID, make_node
from tests.unit.logs.kit import Host

from .test_history import shop
from .test_verbs_with_key import change_grant, ci

__all__ = ["ci", "shop"]


@pytest.fixture
async def host(shop, tmp_path):
    host = Host(tmp_path / "host")
    shop.door.node.logs, shop.door.node.engines[NODE_ID] = host.logs, shop.door.path
    await shop.deploy(1)
    for task, service, stack in (("aaa", "web", "shop"), ("bbb", "gone", "shop"), ("ccc", "web", "blog")):
        container = await host.run(task, service, stack)
        container.say(f"{service} of {stack}")
        container.remove()
    yield host
    await host.stop()


async def add_lost_host(shop):
    node = replace(make_node("n" * 25, "lost"), status=NodeStatus(state="down"))
    await shop.door.store.update(lambda tx: tx.create(node))
    return node


async def test_ended_tasks_and_removed_services_have_logs(shop, host):
    assert await shop("logs") == "web.1 | web of shop\ngone.1 | gone of shop\n"
    await shop("down")
    for line in ("logs gone", "logs --since 3d --grep (?i)^GONE", "logs --task bb"):
        assert await shop(line) == "gone.1 | gone of shop\n", line
    refusal = await shop("logs typo", code=1)
    assert "no service typo" in refusal and "gone, web" in refusal
    assert "no task ccc" in await shop("logs --task ccc", code=1)
    assert "earlier than --since" in await shop("logs --since 1d --until 2d", code=1)


async def test_requests_have_their_time_and_task(shop, host):
    await host.logs.add_requests("shop", "shop_web", [KeptRequest(time.time_ns(), "500 GET /", "aaa", 1)])
    assert (await shop("logs --requests")).endswith("Z 500 GET /, task aaa\n")


async def test_a_key_reads_only_its_stack_and_cannot_purge(shop, ci, host):
    await change_grant(ci, role="view")
    await shop("down")
    assert await ci("logs gone") == "gone.1 | gone of shop\n"
    assert "administrators only" in await ci("logs --purge --yes", code=1)
    client = Client(ci.door.path)
    for method, path, stack in (
        ("GET", PATH, "blog"),
        ("GET", PATH, ""),
        ("GET", f"{PATH}/host", "shop"),
        ("DELETE", PATH, "shop"),
    ):
        with pytest.raises(ApiError) as refusal:
            await asyncio.to_thread(client.call, method, path, {"stack": stack})
        assert refusal.value.status == 403


async def test_a_later_stack_inherits_nothing_after_forget(shop, host):
    assert re.search(r"logs .*deleted", await shop("down --forget"))
    await shop.deploy(2)
    assert await shop("logs") == "" and "web of blog" in await shop("-p blog logs")


async def test_a_purge_needs_consent_and_the_whole_stack(shop, host):
    for line in ("logs --purge", "logs --purge --yes web", "logs --purge -y --grep x", "-p typo logs --purge -y"):
        await shop(line, code=1)
    assert "web of shop" in await shop("logs")
    await shop("logs --purge --yes")
    [warning] = (await shop("logs")).splitlines()
    assert "purged" in warning


async def test_a_lost_host_fails_a_search_and_gets_the_purge_when_it_returns(shop, host):
    node = await add_lost_host(shop)
    assert re.search(r"warning: .*host lost .*missing", await shop("logs"))
    assert "host lost" in await shop("logs only-there", code=1)
    said = await shop("logs --grep web", code=1)
    assert "web of shop" in said and "host lost" in said
    assert "lost deletes" in await shop("logs --purge --yes", code=1)
    assert list(log_purges.FEED.compute(shop.door.store.view(), node).purges) == ["shop"]


async def test_a_removed_host_is_a_gap_and_fails_nothing(shop, host):
    web = shop.door.store.view().by_name(Service, "shop_web")
    status = TaskStatus(container_status=ContainerStatus(container_id="c"))
    task = Task(id="old", service_id=web.id, spec=web.spec.task_template, node_id="removed", status=status)
    await shop.door.store.update(lambda tx: tx.create(task))
    assert re.search(r"host .*removed", await shop("logs --grep web"))
    await shop("logs --purge --yes")


async def test_the_context_of_a_match_is_of_its_own_task_and_crosses_a_rotation(shop, host):
    first, second = await host.run("ddd"), await host.run("eee", slot=2)
    first.say("early", "before", "Traceback")
    second.say("other")
    first.rotate()
    first.say("KeyError", "late")
    assert (await shop("logs --grep Traceback -C 1 --no-log-prefix")).split() == ["before", "Traceback", "KeyError"]
    assert "--grep" in await shop("logs -C 1", code=1)


async def test_a_start_in_the_future_gets_a_warning(shop, host):
    assert "in the future" in await shop("logs --since tomorrowT12:00")


async def test_a_failed_health_check_ends_the_last_lines_of_its_task_until_a_purge(shop, host):
    task = Task(id="aaa", slot=1, service_name="shop_web", service_labels={STACK: "shop"})
    health = {"Status": "unhealthy", "FailingStreak": 3, "Log": [{"ExitCode": 7, "Output": "refused\n"}]}
    container = msgspec.convert({"Id": "c", "State": {"Running": True, "Health": health}}, Container)
    for _inspection in range(2):
        host.logs.keep_health(task, describe_failed_probe(container))
    found = await asyncio.to_thread(read_last_lines, Client(shop.door.path), "shop", ["aaa"], 20)
    assert found.by_task["aaa"] == ["web of shop", "[health check] refused", "[health check] exited with code 7"]
    assert "refused" not in await shop("logs")
    await shop("logs --purge --yes")
    assert await host.texts(tasks=("aaa",)) == []


@pytest.mark.parametrize(
    ("arrived", "printed"),
    [("012345", ""), ("012", ""), ("45", ""), ("0145", "1234"), ("^45", "01234"), ("01$", "12345")],
)
async def test_the_warning_of_a_follower_has_the_command_for_the_skipped_lines(shop, host, arrived, printed):
    container, start, stamps = await host.run("ddd"), time.time_ns(), {"^": BEGINNING, "$": END}
    for number in range(6):
        if number in (2, 4):
            container.rotate()
        container.say(number, at=start + number)
        stamps[str(number)] = rfc3339(start + number)
    log = EngineLog("", {"ID": "ddd"}, "web.1", {}, stamps=[stamps[it] for it in arrived])
    watch = DropWatch("shop", {"ddd": log}, partial(Search, Client(shop.door.path), "shop"), 0)
    warnings = await asyncio.to_thread(list, watch.check())
    outputs = [await shop(re.search("`swarm (.*)`", it)[1] + " --no-log-prefix") for it in warnings]
    assert "".join(outputs).split() == list(printed) and log.stamps == [stamps[arrived[-1]]]


async def test_a_follower_names_a_task_that_came_and_went_but_not_one_that_is_listed_late(shop, host, monkeypatch):
    monkeypatch.setattr("swarm_cli.project.log_drops.ROUND", 0)
    watch = DropWatch("shop", {}, partial(Search, Client(shop.door.path), "shop"), 0)
    for task in ("brief", "late"):
        (await host.run(task)).say("hello")
    assert await asyncio.to_thread(list, watch.check()) == []
    watch.note({"late": EngineLog("", {"ID": "late"}, "web.1", {})})
    [warning] = await asyncio.to_thread(list, watch.check())
    assert "--task brief`" in warning


async def test_a_follower_that_has_missed_lines_fails_at_its_end(shop, host, monkeypatch):
    await shop(f"logs -f --until {time.time() + 1}")
    monkeypatch.setattr(DropWatch, "check", lambda _watch: iter(["lines of web.1 were skipped"]))
    assert "lines of web.1 were skipped" in await shop(f"logs -f --until {time.time() + 1}", code=1)
