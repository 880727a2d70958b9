"""The module swarm_problem_info, against the agent's API."""

import re

from msgspec.structs import replace

from swarm_agent.model.objects import Fault
from tests.unit.api.kit import make_node


async def test_problems_are_returned_and_fail_the_module_on_request(swarm, module):
    assert (await module("swarm_problem_info", fail_on="warning"))["problems"] == []
    node = replace(make_node("node00000000000000000000b", "second"), faults=[Fault(check="clock")])
    await swarm.store.update(lambda tx: tx.create(node))
    found = await module("swarm_problem_info", fail_on="error", check=True)
    assert [(it["kind"], it["name"], it["severity"]) for it in found["problems"]] == [("clock", "second", "warning")]
    assert not found.get("failed")
    refused = await module("swarm_problem_info", fail_on="warning")
    assert refused["failed"] and re.search(r"clock .*second\b", refused["msg"])


async def test_unknown_problems_fail_the_module(module):
    refused = await module("swarm_problem_info")
    assert refused["failed"] and "problems" in refused["msg"] and "unknown" in refused["msg"]
    assert "problems" not in refused
