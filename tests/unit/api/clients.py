"""The library's real client without a socket."""

import asyncio
from urllib.parse import parse_qsl

from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request
from swarm_client.api.client import Client
from tests.unit.api.kit import Manager


class LeaderClient(Client):
    """Passes the requests of a thread to the API's handlers, which run on this store in the test's loop."""

    def __init__(self, store):
        super().__init__()
        self.store, self.loop = store, asyncio.get_running_loop()

    def exchange(self, method, target, payload, headers):
        return asyncio.run_coroutine_threadsafe(self.answer(method, target, payload), self.loop).result()

    async def answer(self, method, target, payload):
        path, _, query = target.partition("?")
        headers, body = {"content-type": "application/json"}, (payload or "").encode()
        request = Request(method=method, path=path, query=dict(parse_qsl(query)), headers=headers, body=body)
        response = await handle(Manager(self.store), request)
        return response.status, response.body
