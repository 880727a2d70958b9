"""A deployment with --pull or `pull_policy` fails if it cannot tell whether a registry has a newer build."""

import json

import pytest

from swarm_client.transport.connection import Connection

from .test_history import shop  # noqa: F401
from .test_registry_logins import IMAGE, build

FOUND = 200, build("a")
DENIED = 401, {"message": "unauthorized"}
DOWN = 500, {"message": "dial tcp: connection refused"}


@pytest.mark.parametrize(
    ("image", "first", "later", "code"),
    [
        (IMAGE, FOUND, DENIED, 1),
        (IMAGE, DOWN, DENIED, 1),
        (IMAGE, FOUND, DOWN, 1),
        (IMAGE, FOUND, (200, build("a", StandIn="cached", RegistryError="connection refused")), 1),
        ("redis", FOUND, (429, {"message": "too many requests"}), 1),
        (IMAGE, FOUND, (200, build("a", StandIn="built")), 0),
        (IMAGE, FOUND, (404, {"message": "manifest unknown"}), 0),
        ("app", FOUND, DENIED, 0),
        ("me/app", DENIED, DENIED, 0),
        (IMAGE, DOWN, DOWN, 0),
    ],
)
async def test_only_a_pull_needs_the_registry(shop, monkeypatch, image, first, later, code):  # noqa: F811
    exchange = Connection.exchange

    def answer(self, method, target, *rest):
        if target.startswith("/distribution/"):
            return status, json.dumps(body).encode()
        return exchange(self, method, target, *rest)

    monkeypatch.setattr(Connection, "exchange", answer)
    status, body = first
    await shop.deploy(1, image=image)
    status, body = later
    await shop("deploy")
    told = await shop("deploy --pull", code=code)
    assert ("leave out --pull" in told) == bool(code)
    assert not code or "Hosts may run" not in told
    shop.write(1, image=image, pull_policy="always")
    assert ("leave out pull_policy" in await shop("deploy", code=code)) == bool(code)
