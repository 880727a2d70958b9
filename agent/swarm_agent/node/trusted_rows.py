"""The gossiped rows that this host trusts: readable, and signed by the leader for their owner."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import lru_cache
from typing import Generic, TypeVar

import msgspec

from swarm_agent.gossip import GossipNode
from swarm_agent.model.rows import EndpointRow, PeerRow
from swarm_agent.pki.row_signatures import is_signed

R = TypeVar("R", EndpointRow, PeerRow)

log = logging.getLogger(__name__)


class TrustedRows(Generic[R]):
    """Decodes and verifies one table's rows. Every change triggers a pass over all rows, so results are cached."""

    def __init__(self, table: str, decode: Callable[[bytes], R]) -> None:
        self._table = table
        self._decode = decode
        self._cache: dict[tuple[bytes, str, str], R | None] = {}

    def read(self, gossip: GossipNode, own: str, key: str) -> list[tuple[str, R]]:
        """The rows, each with its owner. `own`: this node's id; its rows are not verified. `key`: the leader's public
        signing key, "" while the cluster has agents without signature support."""
        before = self._cache
        found = self._cache = {}
        for row in gossip.rows(self._table):
            source = (row.value, row.owner, "" if row.owner == own else key)
            found[source] = before[source] if source in before else _verified(self._decode, *source)
        return [(owner, row) for (_, owner, _), row in found.items() if row is not None]


def _verified(decode: Callable[[bytes], R], value: bytes, owner: str, key: str) -> R | None:
    try:
        row = decode(value)
    except msgspec.MsgspecError:
        return None  # from another version of the agent, or forged
    if not key or is_signed(key, owner, row):
        return row
    _warn_once(owner)
    return None


@lru_cache(maxsize=1 << 10)
def _warn_once(owner: str) -> None:
    """Log this once for each node."""
    log.warning("ignoring announcements in the name of node %s: the leader did not sign them", owner)
