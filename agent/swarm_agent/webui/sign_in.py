"""Browser authentication.

The browser keeps one secret in a cookie. A single-user page generates its own secret and exchanges it for the one-time
token in the printed URL. A multi-user page accepts cluster tokens and stores the token itself in the cookie. So the
session ends with the token, and one sign-in works for all hosts behind the same name.

Both classes have the same interface. `exchange` returns the cookie value for a token, or "" for an invalid token. `who`
returns the cookie's user, or None. `error` says why tokens cannot be checked now, or is empty. `ENDED` says why a
cookie may no longer work.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import json
import secrets
import time
from collections.abc import Awaitable, Callable
from typing import Any

from swarm_agent.model.times import SECOND, parse_rfc3339

from .rules import Role, User

TOKENS_TTL = 5.0
"""Seconds for which the cluster's token list is cached. A revoked token keeps working for up to that long."""


class LocalSignIn:
    """Sign-in for the user who started the program. `invite(token)` is called with each new one-time token."""

    ENDED = "`swarm ui` was started again. Open the address that it has printed."
    error = ""

    def __init__(self, user: User, invite: Callable[[str], None]) -> None:
        self._user = user
        self._invite = invite
        self._cookie = secrets.token_urlsafe(32)
        self.invitation = secrets.token_urlsafe(16)

    async def exchange(self, token: str) -> str:
        if not _same(token, self.invitation):
            return ""
        self.invitation = secrets.token_urlsafe(16)
        self._invite(self.invitation)
        return self._cookie

    async def who(self, cookie: str) -> User | None:
        return self._user if _same(cookie, self._cookie) else None


class ClusterTokens:
    """Sign-in with cluster tokens. `ask()` returns the status and body of GET /swarm-agent/v1/page-tokens."""

    ENDED = "Your token has expired or was removed."

    def __init__(self, ask: Callable[[], Awaitable[tuple[int, bytes]]], clock: Callable[[], float] = time.time) -> None:
        self._ask = ask
        self._clock = clock
        self._known: list[dict[str, Any]] = []
        self._at = 0.0
        self._asking = asyncio.Lock()
        self.error = ""

    async def exchange(self, token: str) -> str:
        """Return the token if it is valid. An unknown token refreshes the list, because it may be new."""
        if await self.who(token) is None:
            await self._refresh(self._clock())
        return token if self._owner(token) is not None else ""

    async def who(self, cookie: str) -> User | None:
        await self._refresh(self._clock() - TOKENS_TTL)
        return self._owner(cookie)

    async def _refresh(self, since: float) -> None:
        """Fetch the tokens unless they were fetched after `since`. One request runs at a time, however many clients
        try to sign in. While the managers are unavailable, the last known tokens stay valid."""
        async with self._asking:
            if since < self._at <= self._clock():  # a later time is from before the clock was set back
                return
            asked_at = self._clock()
            status, body = await self._ask()
            answer = json.loads(body)
            self._known = answer if status == 200 else self._known
            self.error = "" if status == 200 else str(answer.get("message", status))
            self._at = asked_at

    def _owner(self, text: str) -> User | None:
        given = hashlib.sha256(text.encode(errors="replace")).hexdigest()
        for token in self._known:
            expires = token.get("ExpiresAt", "")
            if _same(given, token["Hash"]) and (not expires or self._clock() * SECOND < parse_rfc3339(expires)):
                return User(token["Name"], Role(token["Role"]))
        return None


def _same(one: str, other: str) -> bool:
    return hmac.compare_digest(one.encode(errors="replace"), other.encode())
