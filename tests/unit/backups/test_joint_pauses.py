"""The gates of a backup on several hosts: the leader opens one only for hosts that are in the same attempt."""

import asyncio

import pytest

from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.meeting import Meeting
from swarm_agent.manager.backups.joint_pauses import advance_pause
from swarm_agent.model.backup.backup_messages import JobProgress, PartResult
from swarm_agent.model.backup.backups import JointPause, PauseGate

NONE, COPIED, CAUGHT_UP, PAUSED, CAPTURED = PauseGate
FAILED = JobProgress(id="job", results=[PartResult(volume_id="db", error="the disk is full")])


def report(**gates):
    """Return the hosts' reports. Each keyword is a ticket."""
    return [JobProgress(id="job", ticket=ticket, gate=gate) for ticket, gate in gates.items()]


def opened(gate, instant=""):
    return JointPause(tickets=["a", "b"], gate=gate, instant=instant)


def test_each_gate_opens_when_the_last_host_arrives_and_the_instant_is_that_of_the_pause():
    joint = JointPause()
    for before, gate in zip(PauseGate, list(PauseGate)[1:], strict=False):
        assert advance_pause(joint, report(a=gate, b=before), "too early") == joint
        joint = advance_pause(joint, report(a=gate, b=gate), gate.name)
        assert (joint.gate, joint.tickets) == (gate, ["a", "b"])
        assert joint.instant == ("PAUSED" if gate >= PAUSED else "")


@pytest.mark.parametrize("other", [None, FAILED])
def test_no_gate_opens_without_a_host(other):
    assert advance_pause(JointPause(), [*report(a=COPIED), other], "now") == JointPause()
    assert advance_pause(opened(CAUGHT_UP), [*report(a=PAUSED), other], "now") == opened(CAUGHT_UP)


@pytest.mark.parametrize("others", [report(b=CAPTURED), [None]])
def test_a_host_that_begins_anew_closes_all_gates(others):
    assert advance_pause(opened(PAUSED, "then"), [*report(again=NONE), *others], "now") == JointPause()


@pytest.mark.parametrize("gate", [CAUGHT_UP, PAUSED, CAPTURED])
def test_the_pause_of_an_earlier_attempt_does_not_count_for_a_new_one(gate):
    assert advance_pause(JointPause(), report(again=COPIED, b=gate), "now") == JointPause()


def test_an_outdated_report_closes_no_gate():
    assert advance_pause(opened(PAUSED, "then"), report(a=CAUGHT_UP, b=PAUSED), "now") == opened(PAUSED, "then")


def test_a_captured_backup_stays_so_when_an_agent_restarts():
    assert advance_pause(opened(CAPTURED, "then"), report(again=NONE, b=CAPTURED), "now") == opened(CAPTURED, "then")


@pytest.fixture
def attempt():
    """A host's meeting, and the ticket of its attempt."""
    tickets = []
    meeting = Meeting(lambda ticket, _gate: tickets.append(ticket))
    meeting.begin_attempt()
    return meeting, tickets[0]


async def test_a_host_passes_only_a_gate_that_is_open_for_its_ticket(attempt):
    meeting, ticket = attempt
    meeting.hear(opened(PAUSED))
    waiting = asyncio.create_task(meeting.meet(COPIED))
    await asyncio.sleep(0)
    assert not waiting.done()
    meeting.hear(JointPause(tickets=[ticket, "b"], gate=COPIED))
    assert await waiting
    meeting.hear(JointPause())
    assert not await meeting.meet(CAUGHT_UP)


async def test_a_restarted_host_does_not_join_a_backup_that_the_others_have_captured(attempt):
    meeting, _ = attempt
    meeting.hear(opened(CAPTURED))
    with pytest.raises(BackupError, match="interrupted"):
        await meeting.meet(COPIED)
