"""A manager asks a host whose agent does not know the call."""

import pytest
from aiohttp import web

from tests.unit.api.kit import NODE_ID


@pytest.mark.parametrize(("call", "release"), [("disks", "0.8"), ("surveys/shop", "0.9")])
@pytest.mark.parametrize("status", [404, 500])
async def test_only_an_unknown_call_is_blamed_on_the_release(swarm, call, release, status):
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
    assert (f"runs a release before {release}" if status == 404 else "its own words") in str(answer)
