"""`swarm stats`, `swarm top` and swarm_stats_info against the agent's API and a real history."""

import json
from types import SimpleNamespace

import pytest

from swarm_agent.model.objects import Node
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.usage import DAY, HOUR, DiskUse, HostUsage, SubjectKind, TaskUse, UsageSubject
from tests.unit.api.keyed_kit import API, open_keyed
from tests.unit.api.kit import NODE_ID, make_node
from tests.unit.status import kit
from tests.unit.usage.kit import MIB, hold, host_with_past, service, with_agent

from .test_history import shop  # noqa: F401


@pytest.fixture
async def measured(swarm, tmp_path):
    """shop_old has gone a day ago. Stack blog has a volume too."""
    host = host_with_past(tmp_path / "history.db", 3 * DAY)
    always = {
        service("api"): hold(300 * MIB),
        service("api", "blog"): hold(700 * MIB),
        UsageSubject(SubjectKind.HOST): hold(MIB),
    }
    always |= {UsageSubject(SubjectKind.VOLUME, "", name): hold(5 * 10**6) for name in ("shop_data", "blog_data")}
    host.run(2 * DAY, always | {service("old"): hold(2000 * MIB)}, HOUR)
    host.run(DAY, always, HOUR)
    tasks = {"shop_api-task": TaskUse(100 * MIB, 12.5, 0), "blog_api-task": TaskUse(200 * MIB, 0, 0)}
    host.present = HostUsage(1024 * MIB, 7, tasks, {"/data": DiskUse(10**9, 4 * 10**9)}, {"shop_data": 6 * 10**6})

    def fill(tx):
        node = tx.update(with_agent(tx.get(Node, NODE_ID)))
        for stack in ("shop", "blog"):
            found, task = kit.running(f"{stack}_api", NODE_ID, {STACK: stack})
            tx.create(found)
            tx.create(kit.replace(task, service_labels=found.spec.labels))
            tx.create(kit.volume(f"{stack}_data", node, labels={STACK: stack}))

    await swarm.store.update(fill)
    swarm.node.require_membership = lambda: SimpleNamespace(usage=host)
    swarm.node.engines[NODE_ID] = swarm.path


def split_rows(text):
    return [line.split() for line in text.splitlines()[1:]]


async def test_the_list_has_all_stacks_with_the_largest_first(shop, measured):  # noqa: F811
    rows = split_rows(await shop("stats --since 7d"))
    assert [row[:-1] for row in rows] == [
        ["blog_api", "200", "MiB", "700", "MiB", "-", "0.0%"],
        ["shop_api", "100", "MiB", "300", "MiB", "-", "12.5%"],
        ["shop_old", "-", "1.95", "GiB", "-", "-"],
    ]
    assert rows[2][-1].strip("·") == "█" * rows[2][-1].count("█") and rows[2][-1].endswith("···")
    assert [row[0] for row in split_rows(await shop("-p shop stats --since 1h"))] == ["shop_api"]


async def test_a_short_name_means_the_projects_service_even_if_that_is_removed(shop, measured):  # noqa: F811
    shop.write(1)
    told = await shop("stats old --since 3d")
    assert told.startswith("shop_old: now -, peak 1.95 GiB\n") and told.splitlines()[-1].split()[3:] == ["-"] * 5
    assert "blog_api: now 200 MiB" in await shop("stats blog_api")
    (shop.folder / "compose.yaml").unlink()
    assert "blog_api: now 200 MiB" in await shop("stats blog_api")
    assert "stack typo has no service" in await shop("stats -p typo", code=1)
    assert "no service blog_api in stack shop" in await shop("stats -p shop blog_api", code=1)


@pytest.mark.parametrize(("since", "error"), [("32d", "31 days"), ("tomorrow", "not in the past"), ("7", "not a time")])
async def test_a_time_without_history_is_refused(shop, since, error):  # noqa: F811
    assert error in await shop(f"stats --since {since}", code=1)


async def test_hosts_disks_and_volumes_and_the_hosts_that_cannot_answer(shop, measured):  # noqa: F811
    others = make_node("d", "dead", state="down"), with_agent(make_node("s", "silent"))
    await shop.door.store.update(lambda tx: [tx.create(node) for node in others])
    told = " ".join((await shop("stats --hosts")).split())
    assert "1 GiB 1 GiB 2 GiB 7.0%" in told and "/data 1 GB 1 GB 4 GB" in told and "dead - - 2 GiB - ···" in told
    for text in (
        "dead are missing: it is down",
        "silent are missing: its",
    ):
        assert text in told
    assert split_rows(await shop("stats --volumes"))[0][2:6] == ["6", "MB", "6", "MB"]


async def test_top_shows_memory_and_processor_time(shop, measured):  # noqa: F811
    told = " ".join((await shop("top")).split())
    assert "mem 50% cpu 7%" in told and "shop_api 1/1 100 MiB 12.5%" in told


async def test_the_module_returns_what_json_shows(shop, measured, module):  # noqa: F811
    [shown] = json.loads(await shop("stats -p shop api --json"))["Services"]
    told = await module("swarm_stats_info", stack="shop", name=["api"], check=True)
    [row] = told["services"]
    assert (row["used"], row["cpu"], row["peak"]) == (shown["Used"], shown["CPU"], 300 * MIB)
    assert set(row["series"]) == {"used", "peak", "cpu", "net_in", "net_out"} and not told["changed"]
    assert (await module("swarm_stats_info", of="hosts"))["disks"][0]["limit"] == 4 * 10**9
    assert "no service typo" in (await module("swarm_stats_info", name=["typo"]))["msg"]


async def test_a_key_sees_only_its_own_stacks(swarm, measured):
    async with open_keyed(swarm) as keyed:
        swarm.node.engines[NODE_ID] = swarm.path
        _, report = await keyed.call("GET", f"{API}/usage?of=requests,volumes&seconds={7 * DAY}", key="watcher")
        assert "blog" not in json.dumps(report) and not report["Hosts"] and not report["Disks"]
        assert [row["Name"] for row in report["Services"] + report["Volumes"]] == [
            "shop_api", "shop_old", "shop_web", "shop_data",
        ]  # fmt: skip
        assert (await keyed.call("GET", f"{API}/usage?names=blog_api&seconds=9000"))[1]["Services"] == []
        for refused in ("usage?of=hosts", "usage?stack=blog", "usage?stack=", "own-usage"):
            assert (await keyed.call("GET", f"{API}/{refused}"))[0] == 403, refused
