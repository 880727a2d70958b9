"""Fixtures: a manager with its front door and the leader's loops for routes."""

import pytest

from swarm_agent.manager.routes import orders
from tests.unit.api.conftest import door, engine, swarm  # noqa: F401
from tests.unit.ports import free_port
from tests.unit.routes.kit import Cluster


@pytest.fixture(scope="module")
def http_port():
    """The router's port 80."""
    return free_port()


@pytest.fixture
async def cluster(swarm, http_port, monkeypatch):  # noqa: F811
    monkeypatch.setattr(orders, "RETRIES", (0.01,) * len(orders.RETRIES))
    cluster = Cluster(swarm, http_port)
    await cluster.start()
    yield cluster
    await cluster.stop()
