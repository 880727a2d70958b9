"""Every change writes one audit line. The line names the user and contains no secret."""

from __future__ import annotations

import json
import os

import pytest

from tests.unit.api.kit import Door


def lines(caplog: pytest.LogCaptureFixture) -> list[dict[str, object]]:
    return [json.loads(record.getMessage()) for record in caplog.records if record.name == "swarm_agent.audit"]


async def test_a_cluster_change_is_logged_with_user_and_status(swarm: Door, caplog: pytest.LogCaptureFixture) -> None:
    caplog.clear()
    assert (await swarm.call("POST", "/v1.41/secrets/create", {"Name": "key", "Data": "aGlkZGVu"}))[0] == 201
    assert (await swarm.call("DELETE", "/v1.41/secrets/key"))[0] == 204
    assert (await swarm.call("DELETE", "/v1.41/secrets/key"))[0] == 404
    found = lines(caplog)
    assert [(line["change"], line.get("name"), line["status"]) for line in found] == [
        ("POST /secrets/create", "key", 201),
        ("DELETE /secrets/key", None, 204),
        ("DELETE /secrets/key", None, 404),
    ]
    assert all(f"(uid {os.getuid()}, " in str(line["by"]) for line in found)
    assert "aGlkZGVu" not in caplog.text


async def test_reads_are_not_logged(swarm: Door, caplog: pytest.LogCaptureFixture) -> None:
    caplog.clear()
    assert (await swarm.call("GET", "/v1.41/services"))[0] == 200
    assert lines(caplog) == []


async def test_changes_proxied_to_the_engine_are_logged(swarm: Door, caplog: pytest.LogCaptureFixture) -> None:
    caplog.clear()
    await swarm.call("POST", "/v1.41/containers/prune")
    (line,) = lines(caplog)
    assert (line["change"], line["to"]) == ("POST /containers/prune", "engine")
