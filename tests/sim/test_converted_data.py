"""No old version opens data that a newer one has converted. `check` fails if one does (users/user.py)."""

import re

import pytest

from tests.sim.users.databases import ReleaseWorker, RevertDatabase, RollBackDatabase, UpgradeDatabase
from tests.sim.users.project import Flaw, Project
from tests.sim.users.search import check
from tests.sim.users.steps import Repeat
from tests.sim.users.updates import Install, ReturnWithData, SetDefaultBackups, TakeDown
from tests.sim.users.wire import Fault, Strike

WIKI = Project(database=True)
CONVERTS, CONVERTS_AND_CRASHES = UpgradeDatabase(), UpgradeDatabase(ending="crash")
CONSENT = "--allow database:db"


@pytest.mark.parametrize("by_module", [False, True])
def test_a_database_that_crashes_after_its_conversion_stays_on_the_new_image(by_module):
    _, failure = check(WIKI, Install(), UpgradeDatabase(ending="crash", by_module=by_module))
    assert failure.code == 1 and "shop_db is not rolled back" in failure.error
    assert f"`swarm rollback 1 {CONSENT}`" in failure.error


@pytest.mark.parametrize("strike", [Strike.KILL, Strike.CTRL_C])
@pytest.mark.parametrize("number", [1, 3, 6])
def test_it_stays_without_a_client_too(strike, number):
    upgrade = UpgradeDatabase(ending="crash", fault=Fault(strike, number, follows=True))
    check(WIKI, Install(), upgrade, ReleaseWorker(flaw=Flaw.WORKER), RollBackDatabase())


@pytest.mark.parametrize(
    "then",
    [Repeat(), CONVERTS_AND_CRASHES, UpgradeDatabase(ending="missing"), ReleaseWorker(flaw=Flaw.WORKER)],
    ids=["retry", "next-version", "failed-pull", "other-failure"],
)
def test_no_later_failure_brings_the_old_version_back(then):
    assert check(WIKI, Install(), CONVERTS_AND_CRASHES, then, RollBackDatabase())[2].code == 1


@pytest.mark.parametrize("upgrade", [CONVERTS, CONVERTS_AND_CRASHES])
@pytest.mark.parametrize("between", [[], [TakeDown()]], ids=["up", "down"])
@pytest.mark.parametrize("way_back", [RollBackDatabase(is_to_first=True), RevertDatabase()])
def test_the_way_back_needs_consent(upgrade, between, way_back):
    *_, refusal = check(WIKI, Install(), upgrade, *between, way_back)
    assert refusal.code == 1 and CONSENT in refusal.error


def test_an_image_that_never_started_has_converted_nothing():
    _, failure, revert = check(WIKI, Install(), UpgradeDatabase(ending="missing"), RevertDatabase())
    assert (failure.code, revert.code) == (1, 0) and "rolled back to the old version: shop_db" in failure.error


def test_a_rollback_with_the_data_needs_no_consent():
    class TakeAdvice(ReturnWithData):
        async def execute(self, user):
            [line] = re.findall(r"`swarm (rollback [^`]+ --with-data)`", errors(user)[-1])
            user.installation.way_back = line
            await super().execute(user)

    def errors(user):
        return [result.error for result in user.terminal.results if result.code]

    *_, rollback = check(WIKI, Install(), SetDefaultBackups(), CONVERTS_AND_CRASHES, TakeAdvice())
    assert rollback.code == 0
