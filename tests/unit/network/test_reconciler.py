"""Behaviour of the network manager that can be tested without a kernel."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest import mock

import pytest

from swarm_agent.model.objects import Network, NetworkDriverState
from swarm_agent.model.specs import NetworkSpec
from swarm_agent.network.bridge_networks import NAME_TIMEOUT, BridgeNetworks
from swarm_agent.network.plan.state import EngineNetwork
from swarm_agent.network.plan.tables import VNI_OPTION, NetworkTables, NetworkUnavailable
from swarm_agent.network.reconciler import NetworkReconciler
from tests.unit.network.kernel_model import look_and_create

OVERLAY = Network(
    id="n1", spec=NetworkSpec(name="back"), driver_state=NetworkDriverState("overlay", {VNI_OPTION: "5000"})
)
NODE_LOCAL = Network(id="n2", spec=NetworkSpec(name="host"), driver_state=NetworkDriverState("host"))


class Engine:
    def __init__(self) -> None:
        self.networks: dict[str, EngineNetwork] = {}

    async def list(self) -> dict[str, EngineNetwork]:
        return dict(self.networks)

    async def create(self, network: EngineNetwork) -> EngineNetwork:
        self.networks[network.network_id] = network
        return network

    async def remove(self, network: EngineNetwork, force: bool) -> None:
        del self.networks[network.network_id]

    async def close(self) -> None: ...


def manager() -> NetworkReconciler:
    return NetworkReconciler(
        node_id="a",
        underlay="192.0.2.1",
        engine_socket="/nonexistent/docker.sock",
        tables_file=Path("/nonexistent/tables"),
    )


async def test_attach_says_what_it_waited_for() -> None:
    network = manager()
    with pytest.raises(NetworkUnavailable, match=r"network n1 .* not sent"):
        await network.attach("n1", timeout=0.01)
    network.update(NetworkTables(networks=[OVERLAY]))
    with pytest.raises(NetworkUnavailable, match=r"network back .* an address"):
        await network.attach("n1", timeout=0.01)
    network.update(NetworkTables(networks=[OVERLAY], own={"n1": "10.0.1.2/24"}))
    with pytest.raises(NetworkUnavailable, match=r"network back .* still creating"):
        await network.attach("n1", timeout=0.01)
    await network.stop()


async def test_a_recreated_network_waits_until_the_old_one_frees_its_name() -> None:
    """Otherwise `docker inspect` would show the new network by its id forever."""
    engine, now = Engine(), [0.0]
    bridges = BridgeNetworks(engine, lambda: now[0])
    old, new = (
        EngineNetwork(name, "back", f"swb-{name}", "10.0.1.0/24", "10.0.1.2", "", 1450) for name in ("old", "new")
    )
    engine.networks = {"old": old}
    both = {"old": old, "new": new}
    assert await look_and_create(bridges, both) == ["a removed network still has the name of network new"]
    del engine.networks["old"]
    assert await look_and_create(bridges, {"new": new}) == []
    assert engine.networks == {"new": new}
    engine.networks = {"old": old}
    await look_and_create(bridges, both)
    now[0] = NAME_TIMEOUT  # a container may take minutes to stop
    assert await look_and_create(bridges, both) == []
    assert engine.networks == {"old": old, "new": new}


@pytest.mark.parametrize("own", [{}, {"n1": "10.0.1.3/24"}])
async def test_no_task_gets_a_network_that_is_about_to_be_removed(own, tmp_path) -> None:
    """A job's next task can arrive just as its host gives up the idle network."""
    network = NetworkReconciler(node_id="a", underlay="192.0.2.1", engine_socket="/none", tables_file=tmp_path / "t")
    network._bridges = BridgeNetworks(Engine(), lambda: 0.0)
    network._kernel = mock.Mock(apply=lambda *_: ([], [], False))
    network._look = lambda _tables: network._bridges.look()
    usual = NetworkTables(networks=[OVERLAY], own={"n1": "10.0.1.2/24"})

    async def is_attachable():
        return not isinstance((await asyncio.gather(network.attach("n1", 0), return_exceptions=True))[0], Exception)

    async def return_to_usual(_tables):
        network.update(usual)
        answers.append(await is_attachable())
        return []

    network.update(usual)
    await network._round()
    answers = [await is_attachable()]
    network.update(NetworkTables(networks=[OVERLAY], own=own))
    answers.append(await is_attachable())
    network._look = return_to_usual
    await network._round()
    network._look = lambda _tables: network._bridges.look()
    await network._round()
    assert [*answers, await is_attachable()] == [True, False, False, True]


async def test_node_local_networks_are_used_by_name() -> None:
    network = manager()
    network.update(NetworkTables(networks=[NODE_LOCAL]))
    assert await network.attach("n2", timeout=0.01) == "host"
    await network.stop()


async def test_generations_rise_and_are_not_applied_before_their_round() -> None:
    network = manager()
    first, second = network.update(NetworkTables()), network.update(NetworkTables())
    assert first < second
    assert network.applied_generation == 0
    assert await network.wait_applied(second, timeout=0.01) is False
    await network.stop()


async def test_start_fails_if_no_link_has_the_underlay_address() -> None:
    network = manager()
    with pytest.raises(LookupError, match=r"192\.0\.2\.1"):
        await network.start()
    await network.stop()
