"""A host that returns from its reboot without its paths to the others stops the round."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from swarm_agent.model.host.checks import DATA_PORT
from swarm_agent.model.objects import Fault, Node
from swarm_agent.model.specs import NodeSpec
from swarm_client.operations.absence import LABEL
from tests.unit.api.kit import Door
from tests.unit.control.test_encryption_setting import node

from .conftest import Module

CLOSED = "UDP port 4790 is closed between a and b"


async def add_hosts(door: Door, spec_of_b: NodeSpec) -> None:
    """`a` does not reach `b`."""
    first = replace(node("a"), faults=[Fault(DATA_PORT, "4790", "b")])
    hosts: list[Node] = [first, replace(node("b"), spec=spec_of_b), node("c")]
    await door.store.update(lambda tx: [tx.create(host) for host in hosts])


async def test_the_host_stays_paused(upgraded: Door, module: Module) -> None:
    await add_hosts(upgraded, NodeSpec(availability="pause", labels={LABEL: "boot"}))
    told = await module("swarm_absence", name="b", state="back", wait_timeout=0)
    assert CLOSED in told["msg"] and upgraded.store.view().get(Node, "b").spec.availability == "pause"


@pytest.mark.parametrize(
    ("name", "availability", "is_refused"), [("c", "active", True), ("b", "active", False), ("c", "drain", False)]
)
async def test_no_other_host_follows(upgraded: Door, module: Module, name, availability, is_refused) -> None:
    await add_hosts(upgraded, NodeSpec(availability=availability))
    told = await module("swarm_absence", name=name, wait_timeout=0, accept=["manager", "quorum"])
    assert (CLOSED in told["msg"]) if is_refused else not told.get("failed"), told


async def test_a_cancelled_reboot_activates_the_host(upgraded: Door, module: Module) -> None:
    await add_hosts(upgraded, NodeSpec(role="worker", availability="pause", labels={LABEL: "boot"}))
    assert (await module("swarm_absence", name="b", state="cancelled"))["changed"]
    spec = upgraded.store.view().get(Node, "b").spec
    assert spec.availability == "active" and not spec.labels
