"""`swarm explain --lose`, the module swarm_loss_info and a deployment's last line, against the agent's API."""

import pytest

from swarm_client.project.loss_news import describe_news
from tests.unit.api.kit import make_node
from tests.unit.status import kit

from .test_history import shop  # noqa: F401

SECOND, NAMED_ALL = make_node("node00000000000000000000b", "second"), make_node("node00000000000000000000c", "all")


async def add(door, *objects):
    await door.store.update(lambda tx: [tx.create(one) for one in objects])


async def test_all_means_every_host_also_if_a_host_has_that_name(shop):  # noqa: F811
    await add(shop.door, SECOND)
    assert "`all`" in await shop("explain --lose all second", code=1)
    assert "not found" in await shop("explain --lose second typo", code=1)
    await add(shop.door, NAMED_ALL)
    told = await shop("explain --lose all")
    assert "If all hosts are lost:" in told and f"swarm explain --lose {NAMED_ALL.id}" in told
    assert "If all is lost:" in await shop(f"explain --lose {NAMED_ALL.id}")
    told = await shop("explain --lose all --lose second")
    assert "If all and second are lost:" in told and "  swarm host replace second" in told


async def test_a_deployment_names_only_its_own_losses_and_only_once(shop):  # noqa: F811
    await add(shop.door, SECOND, kit.volume("data", SECOND), kit.volume("shop_a", SECOND))
    told = await shop.deploy(1)
    assert "Losing" not in told and "off-site" not in told
    told = await shop.deploy(2, volumes=["a:/a"])
    *_, last = (line for line in told.splitlines() if not line.startswith("warning:"))  # stderr comes afterwards
    assert last.startswith("Losing second would cost all data of volume shop_a. ") and "has no off-site copy" in last
    told = await shop.deploy(3, volumes=["a:/a"], ports=["8080:80"])
    assert "Losing" not in told and "off-site" not in told


def test_a_single_server_gets_one_hint():
    findings = [{"Kind": "volume", "Name": "a", "Severity": "bad", "Cost": "the volume"}]
    report = {"Hosts": [{"Hostname": "one", "Findings": findings}], "NoOffsiteCopy": True}
    told = describe_news({}, report, may_explain=True)
    assert told.startswith("Losing one would cost the volume. ") and told.count("swarm explain --lose") == 1
    assert "swarm explain" not in describe_news({}, report, may_explain=False)


async def test_the_summary_for_an_access_key_is_about_its_stack_and_is_told_once(swarm):
    _status, report = await swarm.call("GET", "/swarm-agent/v1/losses?stack=shop")
    assert "quorum" not in report["Summary"]
    bad = {"Severity": "bad", "Summary": "Losing one would cost service shop_db"}
    assert [describe_news(before, bad, may_explain=False) for before in ({}, bad)] == [f"{bad['Summary']}.", ""]


async def test_the_module_predicts_each_several_and_all(swarm, module):
    await add(swarm, SECOND, NAMED_ALL, kit.volume("data", SECOND))
    assert len((await module("swarm_loss_info"))["losses"]) == 3
    [loss] = (await module("swarm_loss_info", nodes=["all"], check=True))["losses"]
    assert (loss["node_ids"], loss["severity"]) == ([NAMED_ALL.id], "ok")
    told = await module("swarm_loss_info", nodes=["all", "second"])
    assert told["summary"] == "Losing all and second would cost all data of volume data"
    assert "the cluster's state" in (await module("swarm_loss_info", all_nodes=True))["summary"]
    refusal = (await module("swarm_loss_info", nodes=[]))["msg"]
    assert "nodes must" in refusal and "all_nodes" in refusal


@pytest.mark.parametrize("query", ["", "?nodes=", "?nodes=a,,b", "?nodes=second&all=1"])
async def test_a_joint_loss_needs_either_nodes_or_all(swarm, query):
    status, answer = await swarm.call("GET", f"/swarm-agent/v1/joint-loss{query}")
    assert status == 400 and "nodes" in answer["message"] and "all=1" in answer["message"]
