"""Gossip: membership (SWIM with Lifeguard) and every node's endpoint rows. See docs/design/gossip.md."""

from .config import GossipConfig
from .driver import GossipNode
from .messages import Alive
from .streams import Guest
from .types import Member, RowTooLarge, State

__all__ = ["Alive", "GossipConfig", "GossipNode", "Guest", "Member", "RowTooLarge", "State"]
