"""The process that talks to one receiver (system/helper_process.py). It imports nothing of the agent.

Apprise escapes a text only for services that it knows to render markup, and it cuts by characters, often in the middle
of an escape. So this program makes the text harmless and short enough first.
"""

from __future__ import annotations

import bisect
import contextlib
import json
import logging
import logging.handlers
import os
import re
import ssl
import sys
from collections.abc import Callable
from typing import Any

NO_WIDTH = "\u200b"
CUT = "This message was truncated; run `swarm status`."
NTFY_BYTES = 3900  # a default server refuses 4,096
MARGIN = 16  # bytes for what Apprise puts between the title and the body

# These are Apprise's classes. A subclass counts too.
_WITHOUT_MENTIONS = {"NotifyEmail", "NotifyJSON", "NotifyForm", "NotifyXML", "NotifyNtfy", "NotifyGotify"}
_ALWAYS_MARKDOWN = {
    "NotifyDiscord", "NotifyFluxer", "NotifyMattermost", "NotifyNextcloudTalk", "NotifyRevolt", "NotifyRyver",
}  # fmt: skip

_MENTION = re.compile(r"@(?!sha256:)(?=\S)|<(?=\S)")  # such as @all, <!channel> and <users/all>
_MARKDOWN = re.compile(r"[\\`*_~|\[\]<>$&]|^[#=+-]|(?<=\d)[.)](?= )", re.MULTILINE)


def _service(url: str) -> Any:
    import apprise

    # Without the masks, chat programs would fetch Apprise's icons from its home page.
    asset = apprise.AppriseAsset(app_id="swarm", app_desc="swarm", image_url_mask="", image_url_logo="")
    service = apprise.Apprise.instantiate(url, asset=asset)
    return service if service is not None and service.enabled else None


def check(urls: list[str]) -> list[bool]:
    """Whether Apprise can use each address. It sends nothing."""
    return [_service(url) is not None for url in urls]


def _is_one_of(service: Any, names: set[str]) -> bool:
    return any(kind.__name__ in names for kind in type(service).__mro__)


def _as_text(service: Any, text: str, *, is_title: bool = False) -> str:
    """The text in a form that this service shows as it is. A backslash would not stop a mention in Mattermost."""
    if _is_one_of(service, _WITHOUT_MENTIONS):
        return text
    text = _MENTION.sub(rf"\g<0>{NO_WIDTH}", text)
    if service.resolve_format("text") != "text":
        return text  # Apprise converts it
    if _is_one_of(service, _ALWAYS_MARKDOWN):
        return _MARKDOWN.sub(r"\\\g<0>", text)
    if _is_one_of(service, {"NotifyZulip"}) and not is_title:  # its Markdown has no escapes
        return "```text\n" + text.replace("``", f"`{NO_WIDTH}`{NO_WIDTH}") + "\n```"
    return text


def _size(service: Any, text: str) -> int:
    """The bytes that the service gets. Some count characters, but nothing says which."""
    from apprise.conversion import convert_between

    form = service.resolve_format("text")
    converted = convert_between("text", form, text)  # type: ignore[no-untyped-call]
    sent: str = service.dialect_convert(converted, form)
    # Apprise makes a file of a message whose JSON is long, and a default ntfy server takes no files.
    return len(json.dumps(sent) if _is_one_of(service, {"NotifyNtfy"}) else sent.encode())


def _shortened(body: str, fits: Callable[[str], bool]) -> str:
    """The first paragraphs that fit, or else the beginning of the first one."""
    if fits(body):
        return body
    ending = f"…\n\n{CUT}"
    length = bisect.bisect(range(len(body)), False, key=lambda length: not fits(body[:length] + ending)) - 1
    if length <= 0:
        return body  # an SMS has no room for the ending, and Apprise cuts it
    paragraphs = body[:length].rpartition("\n\n")[0]
    return f"{paragraphs}\n\n{CUT}" if paragraphs else body[:length] + ending


def _for_service(service: Any, title: str, body: str) -> tuple[str, str]:
    import apprise

    title = _as_text(service, title, is_title=True)
    if service.overflow_mode == apprise.OverflowMode.TRUNCATE:
        shares_room = service.title_maxlen <= 0 or service.overflow_amalgamate_title
        room = service.body_maxlen - MARGIN - (_size(service, title) if shares_room else 0)
        body = _shortened(body, lambda text: _size(service, _as_text(service, text)) <= room)
    return title, _as_text(service, body)


def send(url: str, title: str, body: str, kind: str) -> None:
    import apprise

    heard = logging.handlers.BufferingHandler(1000)
    logging.getLogger("apprise").addHandler(heard)
    logging.getLogger("apprise").setLevel(logging.DEBUG)  # only this level has the cause of a failed connection
    service = _service(url)
    if service is not None:
        if "overflow=" not in url:
            service.overflow_mode = apprise.OverflowMode.TRUNCATE
        if _is_one_of(service, {"NotifyNtfy"}):
            service.body_maxlen = NTFY_BYTES
        title, body = _for_service(service, title, body)
    if service is None or not apprise.Apprise(service).notify(body, title, kind, body_format="text"):
        told = [(one.levelno >= logging.WARNING, one.getMessage()) for one in heard.buffer]
        raise OSError(" ".join(text for warns, text in told if warns or text.startswith("Socket Exception")))


def beat(url: str) -> None:
    import requests

    with requests.get(url, timeout=10, stream=True) as response:
        if not response.ok:
            raise OSError(f"it answered {response.status_code}")


def main() -> None:
    if roots := ssl.get_default_verify_paths().cafile:  # the host's, which may include a company's own
        os.environ.setdefault("REQUESTS_CA_BUNDLE", roots)
    steps: dict[str, Callable[..., object]] = {"check": check, "send": send, "beat": beat}
    try:
        with contextlib.redirect_stdout(sys.stderr):
            answer = {"result": steps[sys.argv[1]](**json.load(sys.stdin))}
    except Exception as error:
        answer = {"error": str(error) or "the receiver did not accept the message"}
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main()
