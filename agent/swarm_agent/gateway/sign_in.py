"""How a browser proves who uses it.

The browser keeps one secret in a cookie. A page for one person has a secret of its own, which the browser gets for the
one-time token in the printed address. A page for many takes tokens of the cluster, and the cookie holds the token: so
it ends with the token, and signing in on one host is enough for all behind one name.

Both kinds of page have the same methods. `exchange` gives the cookie's content for a token, "" for a wrong one. `who`
tells whose cookie it is, if anyone's. `trouble` says why tokens cannot be checked now, or is empty.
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

from .rules import Role, User

TOKENS_TTL = 5.0
"""Seconds for which the cluster's list of tokens is used. A revoked token works for that long."""


class LocalSignIn:
    """For the person who started the program. `invite(token)` is called with each token that works next, once."""

    trouble = ""

    def __init__(self, user: User, invite: Callable[[str], None] = lambda token: None) -> None:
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
    """For everybody with a token of the cluster. `ask()`: status and body of GET /swarm-agent/v1/page-tokens."""

    def __init__(self, ask: Callable[[], Awaitable[tuple[int, bytes]]], clock: Callable[[], float] = time.time) -> None:
        self._ask = ask
        self._clock = clock
        self._known: list[dict[str, Any]] = []
        self._at = 0.0
        self._asking = asyncio.Lock()
        self.trouble = ""

    async def exchange(self, token: str) -> str:
        """A token that is not known yet may have been made a moment ago."""
        if await self.who(token) is None:
            await self._learn(self._clock())
        return token if self._owner(token) is not None else ""

    async def who(self, cookie: str) -> User | None:
        await self._learn(self._clock() - TOKENS_TTL)
        return self._owner(cookie)

    async def _learn(self, since: float) -> None:
        """Ask for the tokens unless that was done since then. One request at a time, however many strangers try to sign
        in. While the managers do not answer, the last known tokens count."""
        async with self._asking:
            if self._at > since:
                return
            asked_at = self._clock()
            status, body = await self._ask()
            answer = json.loads(body)
            self._known = answer if status == 200 else self._known
            self.trouble = "" if status == 200 else str(answer.get("message", status))
            self._at = asked_at

    def _owner(self, text: str) -> User | None:
        given = hashlib.sha256(text.encode()).hexdigest()
        for token in self._known:
            expires = token.get("ExpiresAt", "")
            if _same(given, token["Hash"]) and (not expires or _now(self._clock()) < expires):
                return User(token["Name"], Role(token["Role"]))
        return None


def _same(one: str, other: str) -> bool:
    return hmac.compare_digest(one.encode(), other.encode())


def _now(seconds: float) -> str:
    """In the form of the cluster's times, which compare as texts."""
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
