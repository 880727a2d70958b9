"""The gossiped rows that this host trusts: readable, and signed by the leader for their owner."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import lru_cache
from typing import Any, TypeVar

import msgspec

from swarm_agent.gossip import GossipNode
from swarm_agent.model.rows import ENDPOINTS, PEERS, EndpointRow, PeerRow, decode_endpoint, decode_peer
from swarm_agent.pki.row_signatures import is_signed

R = TypeVar("R", EndpointRow, PeerRow)

log = logging.getLogger(__name__)


class TrustedRows:
    """Decodes and verifies rows. Every change triggers a pass over all rows, so results are cached per row."""

    def __init__(self) -> None:
        self._read: dict[str, dict[tuple[bytes, str, str], Any]] = {}

    def endpoints(self, gossip: GossipNode, own: str, key: str) -> list[tuple[str, EndpointRow]]:
        """The rows of running tasks, each with its owner. `own`: this node's id; its rows are not verified. `key`: the
        leader's public signing key, "" while the cluster has agents without signature support."""
        return self._trusted(gossip, ENDPOINTS, decode_endpoint, own, key)

    def peers(self, gossip: GossipNode, own: str, key: str) -> list[tuple[str, PeerRow]]:
        """The hosts' addresses on networks, each with its owner. Arguments as above."""
        return self._trusted(gossip, PEERS, decode_peer, own, key)

    def _trusted(
        self, gossip: GossipNode, table: str, decode: Callable[[bytes], R], own: str, key: str
    ) -> list[tuple[str, R]]:
        before = self._read.get(table, {})
        found = self._read[table] = {}
        for row in gossip.rows(table):
            source = (row.value, row.owner, "" if row.owner == own else key)
            found[source] = before[source] if source in before else _verified(decode, *source)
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
