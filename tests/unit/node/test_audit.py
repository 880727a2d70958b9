"""The management server logs each change with the node that made it, identified by its certificate."""

import json

import aiohttp
import msgspec
import pytest

from swarm_agent.api.message import Request, Response
from swarm_agent.daemon import serve_forwarded
from swarm_agent.pki import tls


def lines(caplog):
    return [json.loads(record.getMessage()) for record in caplog.records if record.name == "swarm_agent.audit"]


@pytest.mark.timeout(120)
async def test_forwarded_changes_log_user_and_node_and_other_changes_log_the_node(two, caplog):
    first, second = two
    first.role.api = serve_forwarded
    caplog.clear()
    asked = Request(method="POST", path="/configs/create", body=b'{"Name":"c","Data":""}', caller="anna (uid 1000)")
    async with aiohttp.ClientSession() as http:
        context = tls.client_context(second.holder.current)
        async with http.post(
            f"https://{first.address}/v1/api", ssl=context, data=msgspec.msgpack.encode(asked)
        ) as reply:
            status = msgspec.msgpack.decode(await reply.read(), type=Response).status
        async with http.post(f"https://{first.address}/v1/attach", ssl=context, data=b"nonsense") as reply:
            assert reply.status >= 400  # changes nothing
        async with http.post(f"https://{first.address}/v1/raft/leave", ssl=context, data=b"") as reply:
            left = reply.status
    node = second.state.node_id
    forwarded, other = lines(caplog)
    assert forwarded == {
        "change": "POST /configs/create", "name": "c", "by": "anna (uid 1000)", "via": f"node {node}", "status": status
    }  # fmt: skip
    assert other == {"change": "POST /v1/raft/leave", "by": f"node {node} at 127.0.0.1", "status": left}
