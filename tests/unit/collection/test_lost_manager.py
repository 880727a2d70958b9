"""A deployment whose manager is lost, at each of its requests. Two sockets lead to one agent's API."""

import itertools
import re

import pytest

from swarm_agent.model.objects import Config, Service
from swarm_cli import session
from swarm_client.api.errors import ApiError, ManagerLost
from swarm_client.api.failover import write_once
from swarm_client.transport.connection import Connection
from swarm_client.transport.endpoint import Endpoint
from swarm_client.transport.target import Target
from tests.unit.collection.test_backup_before import deploy, host, migration  # noqa: F401
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811


class Managers:
    """The first manager dies at the first kind of request that is not yet in `tried`."""

    def __init__(self, door, folder):
        self.door, self.links = door, [folder / "first", folder / "second"]
        self.tried, self.writes, self.pattern = set(), [], "never"
        self.arrives, self.has_died, self.deaths = False, False, 1

    def find_target(self, *_options):
        self.has_died, self.writes = False, []
        for link in self.links:
            link.unlink(missing_ok=True)
            link.symlink_to(self.door.path)
        return Target(tuple(Endpoint(f"unix://{link}") for link in self.links))

    def exchange(self, send, method, target):
        kind = f"{method} {re.sub('[a-z0-9]{24,}|[0-9]+', '', target.partition('?')[0])}"
        dies = not self.has_died and kind not in self.tried and re.match(self.pattern, kind)
        if self.arrives or not dies:
            status, body = send()
            self.writes += [kind] if method != "GET" and status < 400 else []
        if dies:
            self.has_died = True
            self.tried.add(kind)
            for link in self.links[: self.deaths]:
                link.unlink()
            raise ConnectionResetError
        return status, body


@pytest.fixture
def managers(shop, tmp_path, monkeypatch):
    found, real = Managers(shop.door, tmp_path), Connection.exchange
    monkeypatch.setattr(session, "find_target", found.find_target)
    monkeypatch.setattr(
        Connection, "exchange", lambda self, *request: found.exchange(lambda: real(self, *request), *request[:2])
    )
    monkeypatch.setattr("swarm_client.deploy.run.PATIENCE", 0)  # no node reports here
    monkeypatch.setattr("swarm_client.transport.manager.OUTAGE", 0)
    return found


@pytest.mark.parametrize(
    ("pattern", "arrives"),
    [("POST|DELETE", True), ("POST|DELETE", False), ("GET /(tasks|swarm-agent/v/releases)", False)],
)
async def test_a_release_happens_once_wherever_the_manager_is_lost(shop, host, managers, pattern, arrives):
    await deploy(shop, 1)
    managers.pattern, managers.arrives = pattern, arrives
    for version in itertools.count(2):
        output = await deploy(shop, version)
        assert (
            ("continuing with" in output) == managers.has_died and "history" not in output and "Waiting:" not in output
        )
        assert (migration(shop), len(host.seen), shop.count(Config)) == (f"app:{version}", version - 1, 0)
        if not managers.has_died:
            break
    assert await shop.history("Result") == ["succeeded"] * version and version > 2


@pytest.mark.parametrize("arrives", [True, False])
async def test_objects_are_created_removed_and_brought_back_once(shop, managers, arrives):
    managers.pattern, managers.arrives = "POST .*/releases", arrives
    for version in itertools.count(1):
        await shop.deploy(version, {f"extra{version}": {"image": "extra"}})
        assert (shop.key(), shop.count(Service)) == (f"key {version}", 2)
        if not managers.has_died:
            break
    managers.tried.clear()
    assert "continuing with" in await shop("rollback --yes") and shop.key() == f"key {version - 1}"


async def test_without_another_manager_the_error_names_each_one(shop, managers):
    managers.pattern, managers.deaths = "POST .*/releases", 2
    shop.write(1)
    output = await shop("deploy", code=1)
    assert "no manager" in output and f"cannot reach unix://{managers.links[1]}" in output


def test_a_write_that_arrives_late_is_not_an_error():
    errors, effects = [ManagerLost("lost"), ApiError("", 409, "exists")], [None, "found"]

    def write():
        raise errors.pop(0)

    assert write_once(write, lambda: effects.pop(0)) == "found"
