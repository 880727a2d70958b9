"""Named sequences of backups and restores. users/backups.py has what each step checks."""

import asyncio

import pytest

from swarm_agent.backups.meeting import Meeting
from swarm_agent.model.backup.backups import PauseGate
from tests.sim.users.backups import EVERY_TWO_MINUTES, AwaitSchedule, BackUp, LoseHostDuring, RestoreBackup
from tests.sim.users.project import Flaw, Project
from tests.sim.users.search import Sequence, check, run_sequence
from tests.sim.users.steps import Step, step
from tests.sim.users.updates import Install, Publish, ReturnWithData, SetDefaultBackups, Update
from tests.sim.users.wire import Fault, Strike

WIKI = Project(database=True, managers=True)
INSTALLED = SetDefaultBackups(), Install(has_files=True)


@step
class Type(Step):
    line: str = ""

    async def run(self, user):
        await user.act(user.terminal.type(self.line, as_admin=True), may_wait=True)


def test_a_restore_takes_both_volumes_back():
    *_, listing, restore = check(WIKI, *INSTALLED, BackUp(), BackUp(), Type(line="backup ls"), RestoreBackup(age=1))
    assert listing.text.count("manual") == 2 and restore.code == 0
    assert "These services stop until the data is back: db, web." in restore.text


def test_a_restore_whose_client_was_killed_does_not_stand_for_a_later_one():
    killed = RestoreBackup(fault=Fault(Strike.KILL, 1, follows=True))
    assert "Following" not in check(WIKI, *INSTALLED, BackUp(), killed, RestoreBackup())[-1].text


def test_the_schedule_saves_the_project_at_one_instant():
    steps = SetDefaultBackups(), Install(has_files=True, schedule=EVERY_TWO_MINUTES), AwaitSchedule(), RestoreBackup()
    assert "(scheduled)" in check(WIKI, *steps)[-1].text


def test_a_restore_while_backups_are_off_does_not_call_its_data_missing():
    *_, restore = check(WIKI, *INSTALLED, BackUp(), Type(line="backup off"), Type(line="backup restore --dry-run"))
    assert "go back to backup" in restore.text and "lacks" not in restore.text


def test_the_search_notices_hosts_that_do_not_wait_for_each_other(monkeypatch):
    wait = Meeting.wait
    monkeypatch.setattr(
        Meeting, "wait", lambda own, gate: asyncio.sleep(0, True) if gate is PauseGate.PAUSED else wait(own, gate)
    )
    run = run_sequence(Sequence(WIKI, (*INSTALLED, *[BackUp(hurries=True)] * 12)))
    assert run.violation.claim == "a backup has a row without its file"


@pytest.mark.parametrize("seconds", [0.5, 1.5, 2, 2.5, 3])
def test_a_lost_host_leaves_no_container_paused_and_no_half_backup(seconds):
    *_, backup = check(WIKI, *INSTALLED, LoseHostDuring(seconds=seconds, lasts=120), BackUp())
    assert backup.code == 0


@pytest.mark.parametrize("seconds", [0.5, 2.5, 4])
def test_a_host_that_is_lost_during_a_restore_leaves_no_mix(seconds):
    check(WIKI, *INSTALLED, BackUp(), LoseHostDuring(seconds=seconds, restores=True, lasts=120), RestoreBackup())


def test_a_rollback_takes_the_backup_before_the_release_that_it_undoes():
    failed = Publish(flaw=Flaw.CRASH), Update()
    converted = Publish(flaw=Flaw.DROP_AND_CRASH), Update()
    *earlier, rollback = check(WIKI, SetDefaultBackups(), Install(), *failed, *converted, ReturnWithData())
    made = [it.text.partition("Made backup ")[2][:8] for it in earlier if "Made backup" in it.text]
    assert rollback.code == 0 and f"go back to backup {made[1]}" in rollback.text
    assert "is not undone" not in rollback.text
    assert f"{made[0]}` goes back to before that" in rollback.text


def test_a_rollback_refuses_the_backup_of_a_later_version():
    unsaved = Install(), Publish(), Update(), SetDefaultBackups(), Publish(), Update()
    *_, rollback = check(WIKI, *unsaved, Type(line="rollback 1 --with-data --yes"))
    assert rollback.code == 1 and "no backup was made before deployment 2" in rollback.error


def test_an_old_version_is_not_started_on_the_backup_of_a_newer_one():
    steps = *INSTALLED, Publish(flaw=Flaw.DROP), Update(), BackUp(), Type(line="rollback 1 --with-data --yes")
    *_, rollback, restore = check(WIKI, *steps, Type(line="backup restore --yes"))
    assert (rollback.code, restore.code) == (0, 1) and "may have converted it" in restore.error
