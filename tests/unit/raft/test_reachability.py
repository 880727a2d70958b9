"""Which members the leader counts as reachable. `docker node ls`, demotion and leadership transfer depend on it."""

import pytest

from tests.unit.raft.transcript import Story


@pytest.fixture
def story():
    """Three members with an election timeout of 10 ticks. Member 1 leads."""
    story = Story()
    for command in ("members 1 2 3", "campaign 1", "stabilize"):
        story.run(command)
    return story


def reachable(story):
    progress = story.nodes[1].core.leading().progress
    return [member for member in (2, 3) if progress[member].active]


def test_members_that_reply_are_reachable_at_every_tick(story):
    for _ in range(35):
        story.run("tick 1")
        assert reachable(story) == [2, 3]
        story.run("stabilize")


@pytest.mark.parametrize("last_reply", [0, 4, 9])
def test_a_silent_member_is_unreachable_after_one_election_timeout(story, last_reply):
    for _ in range(last_reply):
        story.run("tick 1")
        story.run("stabilize")
    seen = []
    for _ in range(12):
        story.run("tick 1")
        story.run("stabilize 1 2")
        seen.append(reachable(story))
    assert seen == [[2, 3]] * 9 + [[2]] * 3
    story.run("stabilize")
    assert reachable(story) == [2, 3]
