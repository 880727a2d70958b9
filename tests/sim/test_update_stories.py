"""Named sequences of updates. users/updates.py has what each step checks."""

import pytest

from tests.sim.users.project import PUBLISHED, Flaw, Project
from tests.sim.users.search import check
from tests.sim.users.sight import look
from tests.sim.users.steps import Repeat
from tests.sim.users.updates import BreakRegistry, Install, Publish, ReturnWithData, SetDefaultBackups, TakeDown, Update
from tests.sim.users.wire import Fault, Strike

WIKI = Project(database=True, visitors=True)
CONVERTS_AND_FAILS = Publish(flaw=Flaw.DROP_AND_CRASH)


def test_a_tag_that_moves_each_night_is_updated_to_an_earlier_digest():
    *_, update = check(WIKI, Install(), Publish(), Publish(is_seen=False), Update())
    assert update.code == 0 and "~ service shop_web" in update.text and "has seen it for only" in update.text


def test_a_key_gets_the_default_backup_before_a_new_image():
    *_, update = check(Project(database=True, key=True), Install(), SetDefaultBackups(), Publish(), Update())
    assert update.code == 0 and "Made backup" in update.text


@pytest.mark.parametrize("has_files", [False, True])
def test_the_printed_command_undoes_a_conversion_and_the_digest_is_not_tried_again(has_files):
    steps = Install(has_files=has_files), SetDefaultBackups(), CONVERTS_AND_FAILS, Update(), ReturnWithData(), Update()
    *_, failure, rollback, update = check(WIKI, *steps)
    assert (failure.code, rollback.code, update.code) == (1, 0, 0)
    assert "That discards all that was written there" in rollback.text and "web does not get" in update.text


@pytest.mark.parametrize("number", range(1, 5))
def test_an_interrupted_rollback_with_data_ends_or_can_be_repeated(number):
    fault = Fault(Strike.KILL, number, writes=True, late=True)
    steps = Install(has_files=True), SetDefaultBackups(), CONVERTS_AND_FAILS, Update(), ReturnWithData(fault=fault)
    *_, update = check(WIKI, *steps, Repeat(), Update())
    assert update.code == 0 and "web does not get" in update.text


def test_a_check_that_fails_is_not_taken_for_a_tag_that_stays():
    *_, update = check(WIKI, Install(), BreakRegistry(), Update(by_module=True))
    assert update.code == 1 and "limits the requests" in update.error


@pytest.mark.parametrize("has_site", [False, True])
def test_the_error_has_the_way_back_if_the_old_image_refuses_the_data(has_site):
    steps = (
        Install(has_files=True, has_site=has_site),
        SetDefaultBackups(),
        Publish(),
        Update(),
        CONVERTS_AND_FAILS,
        Update(),
    )
    assert "`swarm rollback -p shop 2 --with-data`" in check(WIKI, *steps)[-1].error


def test_a_project_that_was_down_returns_on_its_last_digest():
    *_, update = check(WIKI, Install(), SetDefaultBackups(), TakeDown(), Publish(is_seen=False), Update())
    assert update.code == 0


@pytest.mark.parametrize("is_old_enough", [False, True])
def test_a_new_worker_gets_the_digest_that_the_minimum_age_gives_the_application(is_old_enough):
    class AddWorker(Update):
        async def execute(self, user):
            user.installation.document["services"]["worker"] = {"image": PUBLISHED, "command": "worker"}
            user.terminal.write("compose.yaml", user.installation.document)
            await super().execute(user)
            declared = look(user.cluster).declared
            assert [declared[it].version.number for it in ("web", "worker")] == [is_old_enough] * 2

    check(WIKI, Install(), Publish(is_seen=is_old_enough), Publish(is_seen=False), AddWorker())


def test_an_untried_version_is_still_due_after_a_rollback_to_a_digest_that_no_check_has_seen():
    unseen = Publish(flaw=Flaw.DROP_AND_CRASH, is_seen=False), Update()
    failed = Publish(flaw=Flaw.CRASH), Update()
    steps = *unseen, *failed, ReturnWithData(), *failed, Update(), ReturnWithData(), Update()
    *_, update = check(WIKI, Install(has_files=True), SetDefaultBackups(), *steps)
    assert "~ service shop_web" in update.text
