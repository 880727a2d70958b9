"""The check of a tag against a server that asks for tokens as Docker Hub does. tests/lab has a real registry."""

import base64
import hashlib
import json
from types import SimpleNamespace

import pytest
from aiohttp import web

from swarm_agent.images.registries import RegistryError, resolve_tag

INFO = {"RegistryConfig": {"InsecureRegistryCIDRs": ["127.0.0.0/8"]}}
PART = "sha256:" + "a" * 64
INDEX = json.dumps({"manifests": [{"digest": PART}, {"digest": "<script>"}]}).encode()
DIGEST = f"sha256:{hashlib.sha256(INDEX).hexdigest()}"


def encode_login(password):
    return base64.urlsafe_b64encode(json.dumps({"username": "ci", "password": password}).encode()).decode()


@pytest.fixture
async def registry():
    """`pulls` counts the downloads of a manifest. Only the password `good` opens a private repository."""
    state = SimpleNamespace(pulls=0, status=200, body=INDEX, is_private=False, tag="")

    async def issue_token(request):
        assert request.query["scope"] == "repository:team/app:pull"
        login = request.headers.get("Authorization")
        if login and login != f"Basic {base64.b64encode(b'ci:good').decode()}":
            raise web.HTTPUnauthorized
        return web.json_response({"token": "user" if login else "guest"})

    async def serve_manifest(request):
        if request.headers.get("Authorization") not in ("Bearer user", *["Bearer guest"] * (not state.is_private)):
            challenge = f'Bearer realm="http://{request.host}/token",service="test"'
            raise web.HTTPUnauthorized(headers={"WWW-Authenticate": challenge})
        state.pulls += request.method == "GET"
        headers = {"Docker-Content-Digest": f"sha256:{hashlib.sha256(state.body).hexdigest()}"}
        return web.Response(status=state.status, body=state.body, headers=headers)

    application = web.Application()
    application.add_routes([web.get("/token", issue_token), web.get("/v2/team/app/manifests/1", serve_manifest)])
    runner = web.AppRunner(application, logger=None, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    state.tag = f"127.0.0.1:{runner.addresses[0][1]}/team/app:1"
    yield state
    await runner.cleanup()


async def test_a_tag_that_stays_costs_no_pull(registry):
    assert await resolve_tag(registry.tag, "", "", INFO) == (DIGEST, [PART])
    assert await resolve_tag(registry.tag, DIGEST, "", INFO) == (DIGEST, None) and registry.pulls == 1
    registry.body = b'{"layers": []}'
    assert (await resolve_tag(registry.tag, DIGEST, "", INFO)).digest != DIGEST and registry.pulls == 2


async def test_an_expired_login_spoils_only_a_private_image(registry):
    assert (await resolve_tag(registry.tag, "", encode_login("expired"), INFO)).digest == DIGEST
    registry.is_private = True
    assert (await resolve_tag(registry.tag, "", encode_login("good"), INFO)).digest == DIGEST
    with pytest.raises(RegistryError, match="refuses the stored one"):
        await resolve_tag(registry.tag, "", encode_login("expired"), INFO)


@pytest.mark.parametrize(
    ("status", "body", "reason"),
    [
        (429, b"", "limits the requests"),
        (404, b"", "does not have this tag"),
        (502, b"", "status 502"),
        (200, b"<html>Log in to this network", "no manifest"),
        (200, b" " * (5 << 20), "too long"),
    ],
    ids=["limit", "gone", "proxy", "portal", "endless"],
)
async def test_a_failure_has_its_reason(registry, status, body, reason):
    registry.status, registry.body = status, body
    with pytest.raises(RegistryError, match=reason):
        await resolve_tag(registry.tag, DIGEST, "", INFO)


async def test_plain_http_needs_the_engines_consent(registry):
    with pytest.raises(RegistryError, match="cannot reach"):
        await resolve_tag(registry.tag, "", encode_login("good"), {})
    assert registry.pulls == 0
