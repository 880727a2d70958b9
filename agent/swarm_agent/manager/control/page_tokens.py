"""Creates, lists and revokes named tokens for the web page."""

from __future__ import annotations

import re

from msgspec.structs import replace

from swarm_agent.model import limits, times
from swarm_agent.model.errors import BadRequest, Conflict, NotFound
from swarm_agent.model.objects import Cluster, PageToken
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .cluster import get_cluster

ROLES = ("view", "operate")
MAX_TOKENS = limits.PAGE_TOKENS.most
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}")
_HASH = re.compile(r"[0-9a-f]{64}")


def valid(view: Reader, now: int) -> list[PageToken]:
    """The tokens that have not expired at `now` (nanoseconds since the epoch)."""
    tokens = [token for cluster in view.all(Cluster) for token in cluster.page_tokens]
    return [token for token in tokens if not token.expires_at or times.parse_rfc3339(token.expires_at) > now]


def create(tx: Tx, token: PageToken) -> None:
    """Add a token and drop expired ones. Raises BadRequest, Conflict."""
    now = times.parse_rfc3339(tx.now)
    if not _NAME.fullmatch(token.name):
        raise BadRequest(f"{token.name!r} is not a valid token name; use up to 64 letters, digits and _ . @ -")
    if token.role not in ROLES:
        raise BadRequest(f"the token's role must be {' or '.join(ROLES)}, not {token.role!r}")
    if not _HASH.fullmatch(token.hash):
        raise BadRequest("the token's hash must be a SHA-256 digest in lower-case hexadecimal")
    try:
        past = bool(token.expires_at) and times.parse_rfc3339(token.expires_at) <= now
    except ValueError:
        raise BadRequest(f"{token.expires_at!r} is not an RFC 3339 time") from None
    if past:
        raise BadRequest(f"cannot create the token: its expiry time {token.expires_at} is in the past")
    kept = valid(tx, now)
    if any(one.name == token.name for one in kept):
        raise Conflict(f"token {token.name} already exists; remove it first, or use another name")
    if len(kept) >= MAX_TOKENS:
        raise BadRequest(f"there are {MAX_TOKENS} tokens already; remove some first")
    tx.update(replace(get_cluster(tx), page_tokens=[*kept, replace(token, created_at=tx.now)]))


def remove(tx: Tx, name: str) -> None:
    """Revoke a token. Raises NotFound."""
    cluster = get_cluster(tx)
    kept = [token for token in cluster.page_tokens if token.name != name]
    if len(kept) == len(cluster.page_tokens):
        raise NotFound(f"there is no token {name}")
    tx.update(replace(cluster, page_tokens=kept))
