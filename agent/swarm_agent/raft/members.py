"""Membership changes and leadership transfer, as calls that return when the change is done.

Only one change runs at a time, and it affects at most one voter (leader.py enforces this). Ids are never reused: a
member that lost its disk is a new member.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

from .core import RaftCore
from .errors import ChangeRefused, RequestTimeout
from .leader import Leadership
from .messages import NOBODY, RaftMember, RaftMembership
from .settings import MemberStatus, RaftSettings


class MembershipDriver(Protocol):
    """The part of `RaftNode` that membership changes use."""

    core: RaftCore
    settings: RaftSettings

    @property
    def membership(self) -> RaftMembership: ...
    def input(self, call: Callable[..., object], *arguments: Any) -> None: ...
    async def until(self, condition: Callable[[], bool]) -> None: ...
    async def proposed(self, append: Callable[[Leadership, RaftMembership], int], content: RaftMembership) -> int: ...


@dataclass(eq=False, repr=False)
class MemberChanges:
    """Only the leader can make changes. The methods raise NotLeader on other members, ChangeRefused if the change is
    invalid or not possible now, and LeadershipLost if the outcome is unknown."""

    _node: MembershipDriver

    def status(self) -> tuple[MemberStatus, ...]:
        """The members as this one sees them. Any member can call this."""
        core = self._node.core
        progress = core.leadership.progress if core.leadership is not None else {}
        return tuple(
            MemberStatus(
                member.id,
                member.address,
                member.voter,
                member.id == core.id or (member.id in progress and progress[member.id].active),
                progress[member.id].match if member.id in progress else 0,
            )
            for member in core.log.membership.members
        )

    async def add_learner(self, member_id: int, address: str) -> int:
        """Add a member that receives the log but does not vote yet."""
        if self._node.membership.get(member_id) is not None:
            raise ChangeRefused(f"raft: member {member_id:x} is a member already")
        return await self._change(member_id, RaftMember(member_id, address, False))

    async def promote(self, member_id: int, timeout: float = 20.0) -> int:
        """Make a learner a voter once it has nearly the whole log. An earlier promotion would endanger the quorum.

        Raises RequestTimeout when it does not catch up.
        """
        await self._until(lambda: self._caught_up(member_id), timeout)
        return await self._change(member_id, RaftMember(member_id, self._get(member_id).address, True))

    async def remove(self, member_id: int) -> int:
        """Remove a member permanently. A leader must transfer leadership before it removes itself."""
        return await self._change(self._get(member_id).id, None)

    async def set_address(self, member_id: int, address: str) -> int:
        """Change a member's address."""
        return await self._change(member_id, RaftMember(member_id, address, self._get(member_id).voter))

    async def transfer_leadership(self, to: int = NOBODY) -> None:
        """Transfer leadership to a voter, by default the most up-to-date one. Return when another member leads.

        Raises RequestTimeout when nobody takes over within two election timeouts.
        """
        core, leadership = self._node.core, self._node.core.leading()
        if to == NOBODY:
            others = [id_ for id_ in self._node.membership.voters if id_ != core.id]
            reachable = [id_ for id_ in others if leadership.progress[id_].active]
            if not reachable:
                raise ChangeRefused("raft: cannot transfer leadership: no other voter is reachable")
            to = max(reachable, key=lambda id_: leadership.progress[id_].match)
        self._node.input(leadership.transfer, to)

        def succeeded() -> bool:
            if core.leadership is not None and not core.leadership.transferee:
                raise RequestTimeout  # the core has given up
            return core.leader not in (core.id, NOBODY)

        await self._until(succeeded, 2 * self._node.settings.election_timeout)

    async def _until(self, condition: Callable[[], bool], timeout: float) -> None:
        try:
            async with asyncio.timeout(timeout):
                await self._node.until(condition)
        except TimeoutError:
            raise RequestTimeout from None

    def _get(self, member_id: int) -> RaftMember:
        member = self._node.membership.get(member_id)
        if member is None:
            raise ChangeRefused(f"raft: there is no member {member_id:x}")
        return member

    async def _change(self, member_id: int, new: RaftMember | None) -> int:
        """Add or replace one member's record, or remove it if `new` is None."""
        members = [member for member in self._node.membership.members if member.id != member_id]
        if new is not None:
            members.append(new)
        membership = RaftMembership(tuple(sorted(members, key=lambda member: member.id)))
        return await self._node.proposed(Leadership.propose_membership, membership)

    def _caught_up(self, member_id: int) -> bool:
        progress = self._node.core.leading().progress.get(member_id)
        # The member must have answered at least once, however short the log is.
        behind = self._node.core.log.committed - self._node.settings.keep_entries // 10
        return progress is not None and progress.match >= max(1, behind)
