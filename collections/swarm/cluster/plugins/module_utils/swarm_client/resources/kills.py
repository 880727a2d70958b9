"""Tells the user of the tasks that a command has had killed. The agent's model/service/ends.py describes the answer."""

from __future__ import annotations

import time

from ..api.client import Client
from ..api.errors import ClientError
from ..api.polling import poll
from ..api.schema import RecentKills

PATH = "/swarm-agent/v1/kills"
LAST_STOP = 16.0  # seconds; open requests and the default grace period, after which a stopping task is killed
POLL = 0.2


class KillWatch:
    """Create it before the command's first change."""

    def __init__(self, client: Client) -> None:
        self._client, self._began = client, time.monotonic()

    def list_warnings(self, stack: str = "", host: str = "") -> list[str]:
        """Return a warning for each service of the stack, or on the host, that has had a task killed.

        A stack's old tasks may outlast its update, so it waits for those whose end is near."""
        try:
            for _waited in poll(LAST_STOP if stack else 0, POLL):
                seconds = f"{time.monotonic() - self._began:.3f}"
                answer: RecentKills = self._client.get(PATH, stack=stack or None, seconds=seconds)
                if not answer["Stopping"]:
                    break
        except ClientError:  # a lost cluster has an error of its own
            return []
        return list(dict.fromkeys(it["Text"] for it in answer["Kills"] if host in ("", it["Host"])))
