"""Engine networks, against a server that answers like the engine's API."""

from __future__ import annotations

from dataclasses import replace

import pytest
from aiohttp import web

from swarm_agent.network.bridge_networks import BridgeNetworks, EngineNetworks
from swarm_agent.network.plan.state import EngineNetwork
from tests.unit.network.kernel_model import look_and_create

BACK = EngineNetwork("n1", "back", "swb-n1", "10.0.1.0/24", "10.0.1.2", "10.0.1.252/30", 1450)


@pytest.fixture
def networks() -> dict[str, dict]:
    """The engine's networks, by its own ids."""
    return {"host": {"Id": "host", "Name": "host", "Labels": None}}


@pytest.fixture
async def bridges(networks, tmp_path):
    async def handle(request: web.Request) -> web.Response:
        match request.method, *request.path.split("/")[2:]:
            case ("GET",):
                return web.json_response(list(networks.values()))
            case "POST", "create":
                networks["made"] = {**await request.json(), "Id": "made"}
                return web.json_response({"Id": "made"})
            case "GET", key:
                return web.json_response(networks[key])
            case "POST", key, "disconnect":
                del networks[key]["Containers"][(await request.json())["Container"]]
            case "DELETE", key:
                del networks[key]
        return web.Response()

    runner = web.ServerRunner(web.Server(handle))
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "sock")).start()
    engine = EngineNetworks(str(tmp_path / "sock"))
    yield BridgeNetworks(engine, lambda: 0.0)
    await engine.close()
    await runner.cleanup()


async def test_a_network_is_recreated_for_another_subnet_but_not_for_another_mtu(bridges, networks):
    assert await look_and_create(bridges, {"n1": BACK}) == []
    networks["made"]["Containers"] = {"c": {}}
    assert await look_and_create(bridges, {"n1": replace(BACK, mtu=1300)}) == []
    assert networks["made"]["Containers"]
    assert await look_and_create(bridges, {"n1": replace(BACK, subnet="10.0.0.0/16")}) == []
    assert (networks["made"]["Name"], networks["made"]["IPAM"]["Config"][0]["Subnet"]) == ("back", "10.0.0.0/16")


async def test_a_network_with_containers_is_removed_only_by_force(bridges, networks):
    await look_and_create(bridges, {"n1": BACK})
    networks["made"]["Containers"] = {"c": {"Name": "debug"}}
    [failure] = await bridges.change(bridges.unwanted({}), {}, force=False)
    assert "cannot remove network back" in failure and "`docker network disconnect back debug`" in failure
    assert await bridges.change(bridges.unwanted({}), {}, force=True) == []
    assert list(networks) == ["host"]


async def test_a_network_uses_its_id_if_a_foreign_network_has_its_name(bridges):
    await look_and_create(bridges, {"n1": replace(BACK, name="host")})
    assert bridges.networks["n1"].name == "n1"
