"""Gossip: membership (SWIM with Lifeguard) and every node's endpoint rows. See docs/design/gossip.md."""

from .config import GossipConfig
from .driver import GossipNode
from .messages import Alive
from .streams import Guest
from .types import Member, State, TooLarge

__all__ = ["Alive", "GossipConfig", "GossipNode", "Guest", "Member", "State", "TooLarge"]
