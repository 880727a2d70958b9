"""A container's answer has the ids of overlays, not those of their bridges."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarm_agent.network.plan.names import NETWORK_LABEL
from tests.unit.api.kit import http_engine, open_door


@pytest.mark.parametrize("query", ["", '?filters={"is-task":["false"]}'])
async def test_a_containers_network_ids_are_those_of_the_network_list(tmp_path: Path, query: str) -> None:
    async with http_engine(tmp_path / "e.sock") as engine, open_door(tmp_path, tmp_path / "e.sock") as door:
        await door.call("POST", "/swarm/init", {})
        overlay = (await door.call("POST", "/networks/create", {"Name": "back", "Driver": "overlay"}))[1]["Id"]
        bridge, local = engine.add("back", labels={NETWORK_LABEL: overlay}), engine.add("own")
        networks = {name: {"NetworkID": id_, "EndpointID": ""} for name, id_ in (("back", bridge), ("own", local))}
        engine.containers = [{"Labels": {"NetworkID": bridge}, "NetworkSettings": {"Networks": networks}}]
        [shown] = (await door.call("GET", f"/containers/json{query}"))[1]
        assert [it["NetworkID"] for it in shown["NetworkSettings"]["Networks"].values()] == [overlay, local]
        assert shown["Labels"] == {"NetworkID": bridge}
        assert (await door.call("GET", f"/networks/{bridge}"))[1]["Id"] == overlay
