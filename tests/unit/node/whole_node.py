"""A host with the agent's complete membership logic on loopback, but without an engine or a data plane."""

from pathlib import Path

import pytest

from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.identity.settings import Settings
from swarm_agent.model.requests import InitRequest
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.worker.engine_calls import Engine
from tests.unit.ports import free_port


class NoEngine(Engine):
    """An engine that is not running and has no networks."""

    async def network_subnets(self):
        return []


class Hosts:
    """Creates hosts. `restarted` restarts a host's agent and returns the new node."""

    def __init__(self, path):
        self._path = path
        self._running = {}

    async def make(self, name="h1", **options):
        folder = Path(self._path / name)
        engine = NoEngine(str(folder / "no.sock"))
        settings = Settings(run_dir=folder / "run", state_dir=folder / "state", **options)
        node = ClusterNode(settings, engine, api=lambda role: None, on_fatal=lambda error: pytest.fail(str(error)))
        self._running[name] = node, engine
        await node.start()
        return node

    async def stop(self, name="h1"):
        node, engine = self._running.pop(name)
        await node.stop()
        await engine.close()

    async def restarted(self, name="h1"):
        await self.stop(name)
        return await self.make(name)

    async def stop_all(self):
        for name in tuple(self._running):
            await self.stop(name)


@pytest.fixture
async def hosts(tmp_path, monkeypatch):
    monkeypatch.setattr(DataPlane, "welcome", lambda plane, message: None)
    made = Hosts(tmp_path)
    yield made
    await made.stop_all()


def init_request(**changes):
    """A request for a cluster on 127.0.0.1, at a port that is free."""
    return InitRequest(**{"listen_addr": f"127.0.0.1:{free_port()}", **changes})
