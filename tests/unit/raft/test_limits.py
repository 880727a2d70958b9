"""Limits on proposals, reads, outgoing messages and membership changes, and changes of the election timeout."""

import random

import pytest

from swarm_agent.raft import core as core_module
from swarm_agent.raft import leader
from swarm_agent.raft.core import RaftCore
from swarm_agent.raft.errors import ChangeRefused, ProposalDropped
from swarm_agent.raft.leader import Reads
from swarm_agent.raft.log import RaftLog
from swarm_agent.raft.messages import (
    EntryKind,
    HardState,
    LogEntry,
    RaftHeartbeat,
    RaftMember,
    RaftMembership,
    ReadRequest,
    SnapshotMeta,
    VoteRequest,
    encode_membership,
)


def member(*voters, id_=1):
    """A member of a group whose first entry, the membership, is committed."""
    first = RaftMembership(tuple(RaftMember(voter, f"host{voter}") for voter in voters))
    log = RaftLog(SnapshotMeta(), [LogEntry(1, 1, EntryKind.MEMBERSHIP, encode_membership(first))], 1)
    return RaftCore(id_, log, HardState(1, 0, 1), random.Random(id_))


def leading_alone():
    core = member(1)
    core.campaign()
    settle(core)
    assert core.leadership is not None
    return core


def settle(core):
    while core.has_ready():
        core.advance(core.ready())


def test_proposals_beyond_the_limit_are_dropped_until_others_are_committed(monkeypatch):
    monkeypatch.setattr(leader, "MAX_UNCOMMITTED_BYTES", 1000)
    core = leading_alone()
    core.leading().propose(b"a" * 600)
    with pytest.raises(ProposalDropped, match="too much"):
        core.leading().propose(b"b" * 600)
    settle(core)
    core.leading().propose(b"b" * 600)


def test_a_single_entry_is_accepted_whatever_its_size(monkeypatch):
    monkeypatch.setattr(leader, "MAX_UNCOMMITTED_BYTES", 10)
    core = leading_alone()
    core.leading().propose(b"a" * 600)


def test_reads_beyond_the_limit_are_dropped(monkeypatch):
    monkeypatch.setattr(leader, "MAX_READS", 3)
    waiting = Reads()
    for id_ in range(10):
        waiting.add(ReadRequest(1, 1, 1, id_))
    assert waiting.begin(0) and [read.id for read in waiting.opened] == [0, 1, 2]


def test_undelivered_messages_are_bounded_and_the_newest_are_kept(monkeypatch):
    monkeypatch.setattr(core_module, "MAX_UNDELIVERED", 10)
    core = member(1, 2, 3)
    for term in range(2, 100):
        core.step(VoteRequest(2, 1, term, 1, 1, True, False))
        core.step(RaftHeartbeat(2, 1, 1, 1, term))
    ready = core.ready()
    assert 0 < len(ready.messages) <= 10 and ready.messages[-1].round == 99


def test_members_change_one_at_a_time_and_one_voter_must_remain():
    core = leading_alone()
    for voters in ((1, 2, 3), (), (2, 3)):
        with pytest.raises(ChangeRefused, match="one voter"):
            core.leading().propose_membership(RaftMembership(tuple(RaftMember(voter, "") for voter in voters)))


def test_new_tick_counts_apply_to_the_running_election_timer():
    """A timeout chosen under the old settings would expire between two of the slower heartbeats."""
    core = member(1, 2, 3)
    core.configure(election_ticks=100, heartbeat_ticks=30)
    for _ in range(99):
        core.tick()
        assert core.candidacy is None
    for _ in range(100):
        core.tick()
    assert core.candidacy is not None


def test_unchanged_settings_do_not_delay_an_election():
    core = member(1, 2, 3)
    for _ in range(20):
        core.tick()
        core.configure(core.election_ticks, core.heartbeat_ticks)
    assert core.candidacy is not None
