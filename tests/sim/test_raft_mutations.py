"""Mutation tests: each injects a bug into the real code, and the simulation must catch it."""

import dataclasses

import msgspec
import pytest

from swarm_agent.raft.core import RaftCore
from swarm_agent.raft.leader import Leadership, Reads
from swarm_agent.raft.log import RaftLog
from swarm_agent.raft.messages import AppendReply

from .raft_oracle import Violation
from .raft_world import World

LIMIT = 400
"""Seeds within which each bug has to be found."""


def vote_is_not_persisted(patch):
    ready = RaftCore.ready

    def forgetful(self):
        result = ready(self)
        if result.hard_state is None:
            return result
        return dataclasses.replace(result, hard_state=msgspec.structs.replace(result.hard_state, vote=0))

    patch.setattr(RaftCore, "ready", forgetful)


def entries_of_old_terms_are_committed_by_counting(patch):
    patch.setattr(Leadership, "_may_commit", lambda self, index: True)


def read_rounds_reuse_their_number(patch):
    begin = Reads.begin

    def reusing(self, commit):
        before = self.round
        begun = begin(self, commit)
        self.round = max(before, 1)
        return begun

    patch.setattr(Reads, "begin", reusing)


def reads_are_answered_without_a_round(patch):
    patch.setattr(Reads, "confirmed", lambda self, leader, voters: [self.opened.pop() for _ in tuple(self.opened)])


def entries_are_acknowledged_before_the_sync(patch):
    waits = RaftCore._needs_persistence
    patch.setattr(
        RaftCore,
        "_needs_persistence",
        lambda self, message: waits(self, message) and not (isinstance(message, AppendReply) and message.to != self.id),
    )


def votes_go_to_any_log(patch):
    patch.setattr(RaftLog, "up_to_date", lambda self, index, term: True)


def followers_commit_what_the_leader_has_committed_whatever_they_have(patch):
    handler = RaftCore._on_append

    def eager(self, append):
        handler(self, append)
        self.log.commit_to(append.commit)

    patch.setattr(RaftCore, "_on_append", eager)


def cut_entries_count_as_written(patch):
    cut = RaftLog._truncate

    def careless(self, index):
        in_flight = dict(self._in_flight)
        cut(self, index)
        self._in_flight = in_flight

    patch.setattr(RaftLog, "_truncate", careless)


USUAL = {"faults": ("crash", "cut", "cut one way", "isolate leader", "pause", "transfer", "slow disk")}
# Rare sequences of events need a higher rate of the faults that cause them.
FIGURE_8 = {"faults": ("churn", "isolate leader"), "members": 3, "max_append_bytes": 1, "fault_interval": 1000.0}
REWRITES = {"faults": ("slow disk", "isolate leader"), "members": 3}

BUGS = [
    (vote_is_not_persisted, USUAL, 20_000),
    (entries_of_old_terms_are_committed_by_counting, FIGURE_8, 60_000),
    (read_rounds_reuse_their_number, USUAL, 20_000),
    (reads_are_answered_without_a_round, USUAL, 20_000),
    (entries_are_acknowledged_before_the_sync, USUAL, 20_000),
    (votes_go_to_any_log, USUAL, 20_000),
    (followers_commit_what_the_leader_has_committed_whatever_they_have, USUAL, 20_000),
    (cut_entries_count_as_written, REWRITES, 20_000),
]

SHOWN = {entries_of_old_terms_are_committed_by_counting: 30}
"""Seeds that expose a rarely visible bug. They run first. A code change may require new ones."""


def simulate(seed, options, time):
    world = World(seed, **{"fault_interval": 300.0, **options})
    world.play(time)
    world.heal()
    world.demand_progress(20_000, 20_000)


@pytest.mark.parametrize(("bug", "options", "time"), BUGS, ids=[bug.__name__ for bug, _, _ in BUGS])
def test_the_simulation_catches(bug, options, time, monkeypatch):
    bug(monkeypatch)
    for seed in (SHOWN.get(bug, 1), *range(1, LIMIT)):
        try:
            simulate(seed, options, time)
        except Violation:
            return
    pytest.fail(f"{bug.__name__} was not noticed in {LIMIT} simulations")


@pytest.mark.parametrize("options", [USUAL, FIGURE_8, REWRITES], ids=["usual", "figure 8", "rewrites"])
def test_without_a_bug_it_finds_nothing(options):
    for seed in range(1, 16):
        simulate(seed, options, 20_000)
