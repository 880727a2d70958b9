"""A manager asks a host whose agent does not know the call."""

import pytest
from aiohttp import web

from swarm_agent.model import levels
from tests.unit.api.kit import NODE_ID


async def ask_refusing_host(swarm, call, status):
    async def refuse(_request):
        return web.json_response({"message": "its own words"}, status=status)

    path = swarm.node.engines[NODE_ID] = swarm.path.with_name("old.sock")
    host = web.ServerRunner(web.Server(refuse))
    await host.setup()
    try:
        await web.UnixSite(host, path).start()
        _, answer = await swarm.call("GET", f"/swarm-agent/v1/{call}")
    finally:
        await host.cleanup()
    return str(answer)


@pytest.mark.parametrize(("call", "release"), [("disks", "0.8"), ("surveys/shop", "0.9")])
@pytest.mark.parametrize("status", [404, 500])
async def test_only_an_unknown_call_is_blamed_on_the_release(swarm, call, release, status):
    answer = await ask_refusing_host(swarm, call, status)
    assert (f"runs a release before {release}" if status == 404 else "its own words") in answer


@pytest.mark.parametrize("call", ["disks", "surveys/shop"])
async def test_a_404_of_a_current_agent_keeps_its_reason(swarm, call, monkeypatch):
    monkeypatch.setattr(levels, "of_node", lambda _node: levels.CURRENT)
    assert "its own words" in await ask_refusing_host(swarm, call, 404)
