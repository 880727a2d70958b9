"""Reports each member change of a real node to tests and benchmarks. The agent only needs to know that one occurred."""

from __future__ import annotations

from collections.abc import Callable

from swarm_agent.gossip import GossipNode
from swarm_agent.gossip.types import Effect, Member, MemberChanged, State


def watch_members(node: GossipNode, callback: Callable[[Member, State | None], None]) -> None:
    """Call callback(member, old state) for each change. The old state is None for a new member."""
    take = node.core.take

    def watched() -> list[Effect]:
        effects = take()
        for effect in effects:
            if isinstance(effect, MemberChanged):
                callback(effect.member, effect.old)
        return effects

    node.core.take = watched  # type: ignore[method-assign]
