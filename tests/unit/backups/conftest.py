"""An engine on a unix socket with the few calls that a backup makes. Its `exec` runs the command on this machine."""

import asyncio
import os
import tempfile
from asyncio.subprocess import PIPE

import pytest
from aiohttp import web

from swarm_agent.system.engine import EngineHttp
from tests.unit.backups.bench import new_bench


class BackupEngine:
    """`states` has the `State` of each container, and `calls` each pause and unpause that changed one."""

    def __init__(self, socket):
        self.client = EngineHttp(socket)
        self.states, self.calls = {}, []
        self.failing = set()  # (verb, container); each fails once
        self.delivers = None  # bytes of a command's output; the rest is dropped
        self.process = None
        self._mounts, self._exec = {}, {}
        self.routes = [
            web.get("/containers/json", self._list),
            web.get("/containers/{id}/json", self._inspect),
            web.post("/containers/{id}/{verb:pause|unpause}", self._switch),
            web.post("/containers/{id}/exec", self._create_exec),
            web.post("/exec/one/start", self._start_exec),
            web.get("/exec/one/json", self._inspect_exec),
        ]

    def add(self, name, volume="data", writable=True, **state):
        self._mounts[name] = [{"Name": volume, "RW": writable}]
        self.states[name] = {"Running": True, "Paused": False, "StartedAt": "2030-01-01T00:00:00Z"} | state

    def paused(self):
        return {name for name, state in self.states.items() if state["Paused"]}

    def _state(self, request):
        if request.match_info["id"] not in self.states:
            raise web.HTTPNotFound(text='{"message": "No such container"}')
        return self.states[request.match_info["id"]]

    async def _list(self, _):
        return web.json_response([{"Id": name, "Mounts": mounts} for name, mounts in self._mounts.items()])

    async def _inspect(self, request):
        return web.json_response({"State": self._state(request)})

    async def _switch(self, request):
        state, call = self._state(request), (request.match_info["verb"], request.match_info["id"])
        if call in self.failing:
            self.failing.remove(call)
            return web.json_response({"message": "the runtime is busy"}, status=500)
        if call[0] == "unpause" and not state["Paused"]:
            return web.json_response({"message": f"Container {call[1]} is not paused"}, status=500)
        state["Paused"] = call[0] == "pause"
        self.calls.append(call)
        return web.Response(status=204)

    async def _create_exec(self, request):
        self._exec = await request.json()
        return web.json_response({"Id": "one"})

    async def _start_exec(self, _):
        env = os.environ | dict(entry.split("=") for entry in self._exec["Env"])
        self.process = await asyncio.create_subprocess_exec(
            *self._exec["Cmd"], env=env, stdout=PIPE, stderr=PIPE, start_new_session=True
        )
        out, errors = await self.process.communicate()
        streams = enumerate((out[: self.delivers], errors), start=1)
        return web.Response(body=b"".join(bytes([kind, 0, 0, 0]) + len(it).to_bytes(4) + it for kind, it in streams))

    async def _inspect_exec(self, _):
        return web.json_response({"Running": self.process.returncode is None, "ExitCode": self.process.returncode})


@pytest.fixture
async def engine():
    with tempfile.TemporaryDirectory() as folder:  # `tmp_path` can be too long for a socket
        engine, app = BackupEngine(f"{folder}/engine.sock"), web.Application()
        app.add_routes(engine.routes)
        runner = web.AppRunner(app)
        await runner.setup()
        await web.UnixSite(runner, engine.client.socket).start()
        async with engine.client:
            yield engine
        await runner.cleanup()


@pytest.fixture
async def bench():
    bench = await new_bench()
    yield bench
    await bench.store.close()


@pytest.fixture
def no_grace(monkeypatch):
    """Let backups expire by the present rules alone, also manual ones and after a lower `keep`."""
    monkeypatch.setattr("swarm_agent.manager.backups.former_keep.GRACE_DAYS", 0)
    monkeypatch.setattr("swarm_agent.backups.retention.GRACE_DAYS", 0)
