"""The base of all messages in a node's session. session.py lists them."""

from __future__ import annotations

import msgspec

from swarm_client.rules.levels import OLDEST

from .base import redacted_repr


class SessionMessage(msgspec.Struct, frozen=True, kw_only=True, tag_field="type", omit_defaults=True):
    """A message with its own `tag`."""

    def __repr__(self) -> str:
        return redacted_repr(self)

    @property
    def needs(self) -> int:
        """The feature level that the receiver must have."""
        return OLDEST
