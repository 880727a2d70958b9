"""The real providers of dns-lexicon against an API on loopback that answers in the providers' formats."""

import asyncio
import io
import json
import re
from urllib.parse import urlsplit

import pytest
from aiohttp import web
from requests.adapters import HTTPAdapter

from swarm_agent.manager.routes import dns_program
from swarm_agent.pki.dns_providers import read_options
from tests.unit.ports import free_port
from tests.unit.routes.kit import serve

TOKEN, RECORD, TEXT = "a-precious-token", "_acme-challenge.example.com", "proof"
ONE_PAGE = {"meta": {"pagination": {"page": 1, "last_page": 1}}}
CLOUDFLARE_ZONE, CLOUDFLARE_RECORDS = "GET /client/v4/zones/z1", "POST /client/v4/zones/z1/dns_records"
HETZNER_ZONE, HETZNER_SETS = "GET /v1/zones/example.com", "GET /v1/zones/7/rrsets"
HETZNER_ACTIONS = "POST /v1/zones/7/rrsets/_acme-challenge/TXT/actions"
LOCKED = {"action": {"id": 1, "status": "error", "error": {"code": "action_failed", "message": "the zone is locked"}}}


class Api:
    """`answers` has a status and a body for each method and path."""

    def __init__(self, monkeypatch, capsys):
        self.answers, self.asked = {}, []
        self._monkeypatch, self._capsys = monkeypatch, capsys

    async def handle(self, request):
        self.asked.append(f"{request.method} {request.path}")
        status, body = self.answers[self.asked[-1]]
        return web.Response(status=status, text=body if isinstance(body, str) else json.dumps(body))

    async def step(self, step, provider, zone="example.com", record=RECORD, **options):
        """The program's error, or ""."""
        given = {"provider": provider, "options": {"auth_token": TOKEN, **options}, "zone": zone, "record": record}
        self._monkeypatch.setattr("sys.argv", ["dns_program.py", step])
        self._monkeypatch.setattr("sys.stdin", io.StringIO(json.dumps(given | {"text": TEXT})))
        await asyncio.to_thread(dns_program.main)
        return json.loads(self._capsys.readouterr().out).get("error", "")


@pytest.fixture
async def api(monkeypatch, capsys):
    api, port, send = Api(monkeypatch, capsys), free_port(), HTTPAdapter.send

    def send_to_loopback(adapter, request, **settings):
        request.url = urlsplit(request.url)._replace(scheme="http", netloc=f"127.0.0.1:{port}").geturl()
        return send(adapter, request, **settings | {"proxies": {}})

    monkeypatch.setattr(HTTPAdapter, "send", send_to_loopback)
    server = await serve(api.handle, "127.0.0.1", port)
    yield api
    await server.cleanup()


async def test_cloudflares_reasons_are_shown(api):
    chain = [{"code": 6111, "message": "Invalid format for Authorization header"}]
    errors = [{"code": 6003, "message": "Invalid request headers", "error_chain": chain}]
    api.answers["GET /client/v4/zones"] = 400, {"success": False, "errors": errors, "messages": [], "result": None}
    error = await api.step("create", "cloudflare")
    assert error.startswith("Invalid request headers; Invalid format for Authorization header (HTTPError: 400")


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ({"error": {"code": "unauthorized", "message": "unable to authenticate"}}, "unable to authenticate"),
        ({"message": f"{TOKEN} is unknown", "session": "another-secret"}, "… is unknown"),
        (f"no access\nfor {TOKEN}", "no access for …"),
        ("x" * 190 + TOKEN + "y" * 999, "x" * 190 + "…" + "y" * 9),
        ("<html><h1>No</h1></html>", "the API answered 401 Unauthorized"),
        ("", "the API answered 401 Unauthorized"),
    ],
    ids=["json", "token", "text", "long", "page", "empty"],
)
async def test_a_wrong_token_at_hetzner_is_explained_and_not_shown(api, body, reason):
    api.answers[HETZNER_ZONE] = 401, body
    assert await api.step("create", "hetzner") == f"{reason} (AuthenticationError)"


async def test_an_action_that_fails_gives_its_reason(api):
    api.answers[HETZNER_ZONE] = 200, {"zone": {"id": 7}}
    api.answers[HETZNER_SETS] = 200, {"rrsets": [], **ONE_PAGE}
    api.answers[f"{HETZNER_ACTIONS}/add_records"] = 201, LOCKED
    assert await api.step("create", "hetzner") == "the zone is locked"


@pytest.mark.parametrize(("left", "error"), [(TEXT, "the zone is locked"), ("another", "")])
async def test_a_failed_removal_is_done_only_if_the_record_is_gone(api, left, error):
    found = {"name": "_acme-challenge", "type": "TXT", "ttl": 60, "records": [{"value": f'"{left}"'}]}
    api.answers[HETZNER_ZONE] = 200, {"zone": {"id": 7}}
    api.answers[HETZNER_SETS] = 200, {"rrsets": [found], **ONE_PAGE}
    api.answers[f"{HETZNER_ACTIONS}/remove_records"] = 201, LOCKED
    assert await api.step("remove", "hetzner") == error


@pytest.mark.parametrize(
    ("zone", "is_inside"),
    [("example.com", True), ("office.example.com", True), ("example.org", False), ("myexample.com", False)],
)
async def test_a_zone_id_takes_only_the_names_of_its_zone(api, zone, is_inside):
    api.answers[CLOUDFLARE_ZONE] = 200, {"success": True, "result": {"id": "z1", "name": "example.com"}}
    api.answers[CLOUDFLARE_RECORDS] = 200, {"success": True, "result": {"id": "r1"}}
    error = await api.step("create", "cloudflare", zone, f"_acme-challenge.{zone}", zone_id="z1")
    assert (CLOUDFLARE_RECORDS in api.asked) == is_inside
    assert error == "" if is_inside else re.search(r"zone_id .*zone example\.com", error)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"ddns_server": "localhost"}, r"ddns_server .*IP address"),
        ({"ddns_server": "127.0.0.1:53"}, r"ddns_server .*IP address"),
        ({}, r"ddns_server .*IP address"),
        ({"ddns_server": "127.0.0.1", "auth_token": TOKEN}, r"auth_token .*ALGORITHM:KEY_NAME:KEY"),
        ({"ddns_server": "127.0.0.1", "auth_token": "hmac-sha256:name:a"}, r"auth_token .*ALGORITHM:KEY_NAME:KEY"),
    ],
)
async def test_a_malformed_option_of_ddns_is_named(api, options, reason):
    assert re.search(reason, await api.step("create", "ddns", **{"auth_token": "hmac-sha256:name:a2V5"} | options))


async def test_an_address_that_is_no_api_is_explained(api):
    assert re.search(r"URL .*https:// .*http://", await api.step("create", "powerdns", pdns_server="localhost:8081"))
    api.answers["GET /api/v1/servers/localhost/zones/example.com."] = 200, "<html>Sign in</html>"
    assert re.search(r"not JSON.* URL", await api.step("create", "powerdns", pdns_server="http://localhost"))


@pytest.mark.parametrize("line", ["auth_token=", "auth_token = # later", 'auth_token=""', "auth_token=''"])
def test_an_empty_option_is_refused_as_such(line):
    with pytest.raises(ValueError, match=r"line 1 .*no value"):
        read_options(line)
