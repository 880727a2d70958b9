"""What arrives at a real ntfy server and at stand-ins for chats. Apprise runs in this process."""

from __future__ import annotations

import html
import inspect
import json
import re
import subprocess

import apprise
import pytest
import requests
from markdown_it import MarkdownIt

from swarm_agent.status.notifications import program
from tests.support import programs
from tests.support.waiting import eventually
from tests.unit.ports import free_port

DISCORD = f"discord://{'1' * 18}/{'a' * 64}"
SLACK = "slack://T1JJ3T3L2/A1BRTD4JD/TIiajkdnlazkcOXrIdevi7FQ"
TELEGRAM = "tgram://123456789:abcdefg_hijklmnop/100"
MATTERMOST, ROCKET = "mmost://chat.test/token", "rocket://abc/def@chat.test"
MARKUP = "# @everyone x-@all <!here> <@1> <@&4> **b** _i_ ~~s~~ `c` ``` [a](b) ![a](b) <b>h</b> &#64;here app@sha256:1"


def outage(reason: str) -> str:
    return "\n\n".join(f"s{number}: 1 task does not run\n{reason}" for number in range(50))


@pytest.fixture(scope="module")
def ntfy(tmp_path_factory):
    """Debian's server with its default limits."""
    folder = tmp_path_factory.mktemp("ntfy")
    (folder / "server.yml").write_text("")
    command = [programs.from_debian("ntfy", "usr/bin/ntfy", "trixie"), "serve", "--config", folder / "server.yml"]
    with subprocess.Popen([*command, "--listen-http", f"127.0.0.1:{(port := free_port())}"]) as server:
        try:
            eventually(lambda: requests.get(f"http://127.0.0.1:{port}/v1/health", timeout=5).ok)
            yield f"127.0.0.1:{port}"
        finally:
            server.terminate()


@pytest.mark.parametrize(("letter", "length"), [("x", 100), ("ü", 600), ("語", 100), ("🔥", 600)], ids=ascii)
def test_ntfy_takes_the_message_about_a_large_outage(ntfy, letter, length):
    topic = f"ops-{ord(letter)}-{length}"
    program.send(f"ntfy://{ntfy}/{topic}", "[swarm] s0: 1 task does not run", outage(letter * length), "failure")
    arrived = requests.get(f"http://{ntfy}/{topic}/json?poll=1", timeout=5).json()
    assert arrived["title"] == "[swarm] s0: 1 task does not run"
    assert arrived["message"].startswith(f"s0: 1 task does not run\n{letter * 100}")
    assert arrived["message"].endswith("run `swarm status`.") and "attachment" not in arrived


@pytest.fixture
def posted(monkeypatch):
    """Sends a message and returns its JSON. These services have fixed addresses, so no request leaves the process."""
    bodies = []

    def answer(_adapter, request, **_options):
        bodies.append(json.loads(request.body))
        response = requests.Response()
        response.status_code, response._content = 200, b"ok" if "slack" in request.url else b'{"ok": true}'
        return response

    def post(url, body):
        program.send(url, "[swarm] a_b_: down", body, "failure")
        [only] = bodies
        return only

    monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", answer)
    return post


def assert_is_text(shown: str) -> None:
    """A reader sees the text as it was, and no chat finds a mention in it."""
    assert MARKUP in shown.replace(program.NO_WIDTH, "")
    assert not re.search(r"@(?!sha256:)[\w&]|<[!@]", shown)


@pytest.mark.parametrize(
    ("url", "field"),
    [(DISCORD, "content"), (f"guilded://{'1' * 18}/{'a' * 64}", "content"), (MATTERMOST, "text"), (ROCKET, "text")],
    ids=lambda text: text[:7],
)
def test_a_chat_that_renders_markdown_shows_text(posted, url, field):
    page = MarkdownIt().enable("strikethrough").render(posted(url, MARKUP)[field])
    assert set(re.findall(r"<(\w+)", page.partition("\n")[2])) <= {"p"}  # the title may be a heading
    assert_is_text(html.unescape(page))


def test_discord_with_markdown_in_its_address_escapes_once(posted):
    sent = posted(f"{DISCORD}?format=markdown&fields=no", MARKUP)
    assert_is_text(html.unescape(MarkdownIt().render(sent["embeds"][0]["description"])))
    assert "everyone" not in sent.get("content", "")  # Apprise repeats mentions there


def test_slack_shows_text(posted):
    sent = posted(SLACK, MARKUP)
    text = sent["attachments"][0]["text"]
    assert not sent["mrkdwn"] and not re.search("[<>]", text)
    assert_is_text(html.unescape(text))


def test_telegram_shows_text(posted):
    text = posted(TELEGRAM, MARKUP)["text"].partition("\n")[2]
    assert "<" not in text
    assert_is_text(html.unescape(text))


def test_every_service_can_measure_a_message():
    for kind in apprise.NotificationManager().plugins():
        parameters = inspect.signature(kind.dialect_convert).parameters
        assert list(parameters)[1:3] == ["body", "body_format"], kind


def test_a_webhook_gets_the_text_unchanged(posted):
    assert posted("json://hook.test", MARKUP)["message"] == MARKUP


@pytest.mark.parametrize(
    ("url", "field", "limit"),
    [(DISCORD, "content", 2000), (MATTERMOST, "text", 4000), (TELEGRAM, "text", 4096), (ROCKET, "text", 1000)],
    ids=lambda value: str(value)[:7],
)
def test_a_message_fits_after_its_escaping_and_says_that_it_was_cut(posted, url, field, limit):
    text = posted(url, outage("<_*ü> " * 100))[field]
    assert "s0: 1 task does not run" in text and "swarm status" in text
    assert len(text.encode()) <= limit
