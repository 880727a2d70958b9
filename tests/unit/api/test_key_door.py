"""The listener for access keys: who gets in, which calls exist, and when a connection ends."""

from __future__ import annotations

import asyncio
import json
import logging
import re
from typing import Any

import pytest
from msgspec.structs import replace

from swarm_agent.access.calls import ADMINISTRATOR, DEPLOY, NEEDS
from swarm_agent.api import calls
from swarm_agent.api.keyed import door
from swarm_agent.api.keyed.handlers import HANDLERS
from swarm_agent.api.keyed.store import KeyStore
from swarm_agent.api.message import Request
from swarm_agent.model import limits, times
from swarm_agent.model.errors import NoLeader, Unauthorized
from swarm_agent.model.stack.access import AccessKey, Grant

from .keyed_kit import API, Keyed, request
from .kit import HttpEngine


@pytest.fixture(autouse=True)
def quick_watch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(door, "WATCH", 0.01)


def filled(path: str) -> str:
    return path.format(id="x", node="x", path="x")


def test_every_call_of_the_agent_is_classified() -> None:
    assert sorted(calls.CALLS.keys() - NEEDS.keys()) == [], "give each a role, or ADMINISTRATOR, in access/calls.py"


def test_every_call_of_a_role_has_a_handler_and_no_other_call_has_one() -> None:
    allowed = {call for call, need in NEEDS.items() if need is not ADMINISTRATOR}
    from_the_store = {call for call, found in calls.CALLS.items() if found.on_manager}
    assert allowed - from_the_store <= HANDLERS.keys() <= allowed


async def test_a_call_beyond_the_role_says_who_may_make_it(keyed: Keyed, engine: HttpEngine) -> None:
    engine.seen.clear()
    unlisted = [("POST", "/build"), ("GET", "/containers/x/archive"), ("POST", "/containers/x/start"), ("GET", "/x")]
    for call in [*NEEDS, *unlisted]:
        need = NEEDS.get(call, ADMINISTRATOR)
        if need in (ADMINISTRATOR, DEPLOY) and call[0] != "HEAD":
            key, text = ("watcher", "needs the role deploy") if need is DEPLOY else ("ci", "administrators only")
            status, answer = await keyed.call(call[0], filled(call[1]), {}, key)
            assert status == 403 and text in answer["message"], call
    assert engine.seen == keyed.host.seen == []


@pytest.mark.parametrize(
    "path",
    ["//swarm/unlockkey", "/swarm/unlockkey/", "/services/../swarm/unlockkey", "/swarm/%75nlockkey", "/Swarm/unlockkey",
     "/v1.41/swarm/unlockkey", "/v1.41/v1.41/swarm/unlockkey", "http://x/swarm/unlockkey", "/services/..%2fswarm",
     "/services/%2e%2e", "/tasks/x%3fy/logs", "/tasks/x%0d%0a/logs", "/services/%252e", "*"],
)  # fmt: skip
async def test_another_spelling_of_a_path_is_refused(keyed: Keyed, path: str) -> None:
    assert (await keyed.call("GET", path))[0] in (400, 403)


async def test_a_client_learns_who_it_is(keyed: Keyed) -> None:
    told = {"Name": "ci", "Role": "deploy", "Stacks": ["shop"], "Allow": []}
    assert await keyed.call("GET", f"{API}/caller") == (200, told)
    assert await keyed.admin.call("GET", f"{API}/caller") == (200, {})


async def test_a_connection_serves_several_requests(keyed: Keyed) -> None:
    answer = await keyed.raw(request("GET", "/_ping", connection="keep-alive") + request("GET", "/v1.41/swarm"))
    assert answer.count(b"HTTP/1.1 200") == 2 and b"SWMTKN" not in answer


async def test_an_unknown_or_expired_key_is_told_so(keyed: Keyed) -> None:
    await keyed.add_key("old", "deploy", expires_at="2020-01-02T03:04:05Z")
    for key, text in (
        ("old", r"2020-01-02 03:04:05 UTC.*swarm access grant old --expires"),
        ("c", "removed"),
        ("", "removed"),
    ):
        status, answer = await keyed.call("GET", "/_ping", key=key)
        assert (status, answer["kind"]) == (401, "access-key") and re.search(text, answer["message"])


async def test_a_host_that_cannot_confirm_the_keys_serves_none(keyed: Keyed) -> None:
    proposer: Any = keyed.admin.store.proposer
    proposer.refusal = NoLeader()
    status, answer = await keyed.call("GET", "/_ping")
    assert status == 503 and "does not have a leader" in answer["message"]
    keyed.admin.node.role = None
    assert (await keyed.call("GET", "/_ping"))[0] == 503


@pytest.mark.parametrize("cause", ["removal", "expiry", "grant", "no leader"])
async def test_streams_end_with_the_key(keyed: Keyed, cause: str) -> None:
    follow = request("GET", "/services/shop_web/logs?stdout=1&follow=1")
    port = request("POST", f"{API}/nodes/x/ports/{keyed.tasks['shop'].id}?port=80")
    ending, other = [await keyed.open(follow), await keyed.open(port)], await keyed.open(follow, "watcher")
    for reader, _writer in (*ending, other):
        assert (await reader.readuntil(b"\r\n\r\n"))[9:12] in (b"200", b"101")
    store: Any = keyed.admin.store
    key = store.view().get(AccessKey, "ci")
    if cause == "no leader":
        store.proposer.refusal = NoLeader()
    elif cause == "removal":
        await store.update(lambda tx: tx.delete(AccessKey, "ci"))
    else:
        change = {"expires_at": times.now()} if cause == "expiry" else {"grant": Grant(role="deploy", stacks=["x"])}
        await store.update(lambda tx: tx.update(replace(key, **change)))
    async with asyncio.timeout(10):
        assert [await reader.read() for reader, _writer in ending] == [b"", b"hello "]
    assert other[0].at_eof() is (cause == "no leader")
    for _reader, writer in (*ending, other):
        writer.close()


async def test_a_key_has_a_limited_number_of_connections(keyed: Keyed, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "KEY_CONNECTIONS", limits.Limit("connections", 2))
    held = [await keyed.open(request("GET", "/swarm", connection="keep-alive")) for _ in range(2)]
    for reader, _writer in held:
        assert b"200" in await reader.readline()
    assert (await keyed.call("GET", "/swarm"))[0] == 429
    assert (await keyed.call("GET", "/swarm", key="watcher"))[0] == 200
    for _reader, writer in held:
        writer.close()


async def test_a_silent_stream_frees_its_place_when_the_client_has_gone(
    keyed: Keyed, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "KEY_CONNECTIONS", limits.Limit("connections", 1))
    keyed.host.silence = 600
    reader, writer = await keyed.open(request("POST", f"{API}/nodes/x/ports/shop_web.1?port=80"))
    writer.write_eof()
    await reader.readuntil(b"hello ")
    assert (await keyed.call("GET", "/swarm"))[0] == 429
    writer.close()
    async with asyncio.timeout(10):
        while (await keyed.call("GET", "/swarm"))[0] != 200:  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def test_a_silent_client_is_disconnected(keyed: Keyed, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(door, "PATIENCE", 0.05)
    for data in (b"", request("POST", "/configs/create", {"Name": "x"})[:-3]):
        reader, writer = await keyed.open(data)
        assert await reader.read() == b""
        writer.close()


async def test_the_leader_decides_again_about_a_forwarded_request(keyed: Keyed) -> None:
    manager: Any = keyed.admin.node.manager()
    manager.is_leader = False
    await keyed.call("DELETE", "/services/blog_web")
    [forwarded] = keyed.admin.node.asked
    assert (forwarded.key_id, forwarded.caller) == ("ci", "access key ci")
    assert (await calls.handle(manager, forwarded)).status == 404
    own = replace(forwarded, path="/services/shop_web")
    assert (await calls.handle(manager, replace(own, key_id="watcher"))).status == 403
    assert (await calls.handle(manager, replace(own, key_id="gone"))).status == 401
    assert (await calls.handle(manager, Request(method="GET", path="/swarm/unlockkey", key_id="ci"))).status == 403
    assert (await calls.handle(manager, own)).status == 200


async def test_a_write_that_waits_behind_the_removal_of_its_key_fails(keyed: Keyed) -> None:
    store = keyed.admin.store
    limited = KeyStore(store, store.view().all(AccessKey)[0])
    removal = store.update(lambda tx: tx.delete(AccessKey, "ci"))
    results = await asyncio.gather(removal, limited.update(lambda tx: None), return_exceptions=True)
    assert isinstance(results[1], Unauthorized)


async def test_the_audit_log_names_the_key_in_changes_and_refusals(
    keyed: Keyed, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "swarm_agent.audit")
    caplog.clear()
    await keyed.raw(b"DELETE /services/shop_web HTTP/1.1\r\nX-Swarm-User: root\r\n\r\n")
    await keyed.call("GET", "/services")
    await keyed.call("GET", "/swarm/unlockkey")
    assert [json.loads(it.message) for it in caplog.records if it.name == "swarm_agent.audit"] == [
        {"change": "DELETE /services/shop_web", "by": "access key ci", "status": 200},
        {"refused": "GET /swarm/unlockkey", "by": "access key ci", "status": 403},
    ]
