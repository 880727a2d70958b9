"""`swarmctl notify` with Apprise, a real mail server and a real web server."""

from __future__ import annotations

import asyncio
import json
import re
import ssl

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from aiosmtpd.smtp import AuthResult

from swarm_agent.model.notification.notify_settings import read_addresses
from swarm_agent.model.objects import Secret
from swarm_agent.status.notifications.messages import Notification
from swarm_agent.status.notifications.sending import send
from swarm_client.api.errors import ClientError
from tests.support.mail import mail_server
from tests.support.router_rig import certificate

from .test_swarmctl_door import ctl


@pytest.fixture
async def declare(swarm, tmp_path, monkeypatch):
    monkeypatch.setattr("swarm_agent.node.introspection.Introspection._view", lambda _: swarm.store.view())

    async def declare(text, *options):
        (tmp_path / "addresses").write_text(text)
        return await ctl(swarm, "notify", "set", str(tmp_path / "addresses"), *options)

    return declare


@pytest.fixture
async def hooks():
    async def answer(request):
        server.got[request.path] = await request.text()
        if "slow" in request.path:
            await asyncio.Event().wait()
        return web.json_response({"path": request.path}, status=403 if "wrong" in request.path else 200)

    async with RawTestServer(answer) as server:
        server.got, server.at = {}, f"127.0.0.1:{server.port}"
        yield server


async def test_a_test_reaches_mail_ntfy_a_webhook_and_the_heartbeat(swarm, declare, hooks):
    with mail_server() as box:
        lines = (
            box.address,
            f"ntfy://{hooks.at}/ops",
            f"json://{hooks.at}/hook",
            f"heartbeat = http://{hooks.at}/beat",
        )
        await declare("\ufeff# team\r\n" + " \r\n".join(lines), "--name", "Büro")
        assert (await ctl(swarm, "notify", "test")).count(": sent") == 4
    assert box.subjects == ["[Büro] Test"]
    assert json.loads(hooks.got["/"])["topic"] == "ops"
    assert json.loads(hooks.got["/hook"])["title"] == "[Büro] Test"
    assert "/beat" in hooks.got
    assert "ntfy (line 3)" in (listed := await ctl(swarm, "notify", "ls")) and "127.0.0.1" not in listed


async def test_a_failed_test_fails_and_the_secret_lasts_as_long_as_its_setting(swarm, declare, hooks):
    await declare(f"heartbeat=http://{hooks.at}/old")
    await declare(f"heartbeat=http://{hooks.at}/wrong")
    with pytest.raises(ClientError, match="reach heartbeat"):
        await ctl(swarm, "notify", "test")
    [secret] = swarm.store.view().all(Secret)
    assert re.search(
        r"in use .*label swarm\.notify", (await swarm.call("DELETE", f"/secrets/{secret.id}"))[1]["message"]
    )
    await ctl(swarm, "notify", "off")
    assert swarm.store.view().all(Secret) == []
    with pytest.raises(ClientError, match="swarm notify set FILE"):
        await ctl(swarm, "notify", "test")


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("# nothing", r"\b0 addresses"),
        ("hunter2@example.test", r"line 1 .*neither"),
        ("json://localhost\nhttps://localhost/hunter2", r"https \(line 2\).*jsons://"),
        ("ntfy://me:a@hunter2@localhost/x", "%40"),
        ("json://localhost/hunter2,json://localhost/b", r"line 1 .*one address"),
        ("json://localhost/hunter2 # team", r"line 1 .*one address"),
        ("heartbeat=file:///hunter2", r"line 1.* heartbeat .*https://"),
        ("json://localhost/hunter2\n" * 2, "twice"),
        ("".join(f"json://localhost/{number}\n" for number in range(11)), "1 to 10"),
    ],
)
async def test_a_bad_address_is_refused_without_a_quote_and_changes_nothing(swarm, declare, text, error):
    with pytest.raises(ClientError, match=error) as refusal:
        await declare(text)
    assert "hunter2" not in str(refusal.value)
    assert swarm.store.view().all(Secret) == [] and not swarm.store.view().cluster().spec.labels


async def test_mail_needs_a_trusted_server_and_keeps_text_as_text(tmp_path, monkeypatch):
    own, context = certificate("localhost"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "pem").write_text(own.chain + own.private_key)
    context.load_cert_chain(tmp_path / "pem")

    def log_in(server, session, envelope, mechanism, data):
        return AuthResult(success=(data.login, data.password) == (b"me@x.test", b"p@s#;,%/"), handled=False)

    with mail_server(tls_context=context, authenticator=log_in, auth_required=True) as box:
        login = "mailtos://me%40x.test:p%40s%23%3B%2C%25%2F@localhost"
        [address] = read_addresses(box.address.replace("mailto://127.0.0.1", login))
        message = Notification("größe", "<img src=x> a\nb")
        assert "certificate verify failed" in await send(address, message)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "pem"))
        assert await send(address, message) == ""
    assert box.subjects == ["größe"]
    assert box.text().splitlines() == ["<img src=x> a", "b"] and box.messages[0].get_content_type() == "text/plain"


async def test_an_error_has_its_cause_but_no_token_and_a_slow_receiver_is_ended(hooks):
    lines = f"json://{hooks.at}/wrongTOKEN\njson://127.0.0.1:9/TOKEN?+Key=TOKEN2\njson://{hooks.at}/slow?rto=900"
    wrong, closed, slow = read_addresses(lines)
    for address, cause in ((wrong, "403"), (closed, "Connection refused")):
        assert cause in (error := await send(address, Notification("a", "b"))) and "TOKEN" not in error
    assert await send(slow, Notification("a", "b"), 2) == "no answer within 2 s"
