"""Errors of raft. Callers of the cluster may see the ClusterErrors. The others end the process."""

from __future__ import annotations

from swarm_agent.model.errors import WAY_TO_QUORUM, ClusterError


class RaftError(ClusterError):
    """A request that raft did not carry out, for a reason that is not a defect."""

    code = "Unknown"
    text = ""  # default message, for errors with a fixed text

    def __init__(self, description: str = "") -> None:
        super().__init__(description or self.text)


class NotLeader(RaftError):
    """Only the leader can do this. `leader`: its id as far as known, or 0."""

    def __init__(self, leader: int) -> None:
        no_leader = f"raft: no elected cluster leader. {WAY_TO_QUORUM}"
        super().__init__("raft: this member is not the leader" if leader else no_leader)


class ProposalDropped(RaftError):
    """Nothing was appended. Try again."""


class LeadershipLost(RaftError):
    """This member lost leadership while the proposal was pending. It may or may not be committed."""

    text = "raft: leadership was lost while the change was under way; it may or may not take effect"


class RequestTimeout(RaftError):
    """No answer in time. A proposal may or may not be committed."""

    text = "context deadline exceeded"


class ChangeRefused(RaftError):
    """A membership change is invalid, or not possible now."""


class Stopped(RaftError):
    """This member was stopped meanwhile. The request may be half done."""

    text = "raft: this member is being stopped"


class FatalError(Exception):
    """The process must exit now: continuing could break guarantees given to other members."""


class DiskFailed(FatalError):
    """A write or sync failed. There is no retry: the kernel may have dropped the data and falsely report success."""


REJOIN = (
    "If other managers have a quorum: remove this node from the cluster, rename the directory and join again. If it is "
    "the only manager: restore a backup"
)


class LogCorrupt(FatalError):
    """The log or a snapshot on disk cannot be trusted. The message says how to recover."""


class InvariantBroken(FatalError):
    """A Raft invariant is violated: there is a bug, or a disk lost acknowledged data."""
