"""The process that talks to one receiver (helper_process.py). It imports nothing of the agent."""

from __future__ import annotations

import contextlib
import json
import logging
import logging.handlers
import os
import ssl
import sys
from collections.abc import Callable
from typing import Any


def _service(url: str) -> Any:
    import apprise

    # Without the masks, chat programs would fetch Apprise's icons from its home page.
    asset = apprise.AppriseAsset(app_id="swarm", app_desc="swarm", image_url_mask="", image_url_logo="")
    service = apprise.Apprise.instantiate(url, asset=asset)
    return service if service is not None and service.enabled else None


def check(urls: list[str]) -> list[bool]:
    """Whether Apprise can use each address. It sends nothing."""
    return [_service(url) is not None for url in urls]


def send(url: str, title: str, body: str, kind: str) -> None:
    import apprise

    heard = logging.handlers.BufferingHandler(1000)
    logging.getLogger("apprise").addHandler(heard)
    logging.getLogger("apprise").setLevel(logging.DEBUG)  # only this level has the cause of a failed connection
    service = _service(url)
    if service is not None and "overflow=" not in url:
        service.overflow_mode = apprise.OverflowMode.TRUNCATE  # a receiver would refuse a long message at each attempt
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
