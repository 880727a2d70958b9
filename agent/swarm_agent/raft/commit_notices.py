"""Lets the next append carry the commit index of the previous one.

After each commit, the core sends every follower an append without entries, and the follower replies. For writes that
follow each other, these notices are half of all messages. So a notice waits briefly, and a later append replaces it.

Raft allows any message to be late or lost, and no caller waits for a notice. A follower's linearizable read causes a
heartbeat, which sends the waiting notice first.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from .messages import Append, Message

DELAY = 0.005
"""Seconds that a notice waits: enough for a client's next write. A follower applies the last write this much later."""


class CommitNotices:
    """Passes messages to `transmit`, in their order for each member."""

    def __init__(self, transmit: Callable[[Message], None]) -> None:
        self._transmit = transmit
        self._waiting: dict[int, tuple[Message, asyncio.TimerHandle]] = {}  # by member

    def hold(self, notice: Message) -> None:
        """Send a notice after DELAY, unless an append replaces it."""
        self._release(notice.to)
        self._waiting[notice.to] = notice, asyncio.get_running_loop().call_later(DELAY, self._release, notice.to)

    def send(self, message: Message) -> None:
        """Send a message now."""
        self._release(message.to, is_replaced=isinstance(message, Append))
        self._transmit(message)

    def release_all(self) -> None:
        """Send the waiting notices now."""
        for member in list(self._waiting):
            self._release(member)

    def _release(self, member: int, *, is_replaced: bool = False) -> None:
        if member not in self._waiting:
            return
        notice, timer = self._waiting.pop(member)
        timer.cancel()
        if not is_replaced:
            self._transmit(notice)
