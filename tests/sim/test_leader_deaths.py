"""The leader dies after each entry that the log gains during a named release, and the release ends as it would have.

Each death is a run of its own. EVERY_WRITE=1 makes all runs; by default, the file makes a sample of each release.
"""

import os
from dataclasses import replace

import pytest

from tests.sim.users.backups import BackUp, RestoreBackup
from tests.sim.users.databases import UpgradeDatabase
from tests.sim.users.project import Flaw, Project
from tests.sim.users.search import check
from tests.sim.users.steps import Deploy, Down, RollBack
from tests.sim.users.updates import Install, Publish, ReturnWithData, SetDefaultBackups, Update

SAMPLE = 0 if os.environ.get("EVERY_WRITE") else 4
SHOP = Project(healthcheck=True, worker=True, migration=True, managers=True)
WIKI = Project(database=True, managers=True)
CONVERTED = Install(has_files=True), SetDefaultBackups(), Publish(flaw=Flaw.DROP_AND_CRASH), Update()

RELEASES = {
    "good, with a backup and a migration": (replace(SHOP, database=True), [Deploy()], Deploy(flaw=Flaw.DROP)),
    "good, with a built image": (Project(managers=True, builds=True), [Deploy()], Deploy()),
    "bad answers": (SHOP, [Deploy()], Deploy(flaw=Flaw.ERRORS)),
    "forward again": (SHOP, [Deploy()], Deploy(flaw=Flaw.DROP_AND_WORKER)),
    "renamed behind a proxy": (Project(proxy=True, healthcheck=True, key=True), [Deploy()], Deploy(flaw=Flaw.OLD_NAME)),
    "a database that converts its data": (WIKI, [Install()], UpgradeDatabase(ending="crash")),
    "rollback": (Project(worker=True, smoke_test=True), [Deploy(), Deploy()], RollBack()),
    "rollback with data": (WIKI, CONVERTED, ReturnWithData()),
    "backup on two hosts": (WIKI, CONVERTED[:2], BackUp()),
    "restore": (WIKI, [*CONVERTED[:2], BackUp()], RestoreBackup()),
    "down": (Project(worker=True), [Deploy()], Down()),
}


@pytest.mark.timeout(0)
@pytest.mark.parametrize("name", RELEASES)
def test_a_release_ends_as_it_would_have_after_the_death_of_the_leader(name):
    project, earlier, step = RELEASES[name]
    earlier = [replace(it, hurries=True) for it in earlier]
    *_, undisturbed = check(project, *earlier, step)
    entries = range(1, undisturbed.entries + 1)
    assert len(entries) > 5
    for entry in entries[len(name) % 7 :: len(entries) // SAMPLE] if SAMPLE else entries:
        *_, result = check(project, *earlier, replace(step, leader_dies_after=entry))
        assert result.code == undisturbed.code, f"after entry {entry}:\n{result.text}"
    print(f"{name}: {len(entries)} entries")


def test_a_new_leader_gives_no_time_to_start_to_a_task_that_has_passed_the_site_check():
    project, step = Project(proxy=True, visitors=True), Deploy(flaw=Flaw.OLD_NAME)
    *_, undisturbed = check(project, Deploy(), step)
    for entry in range(undisturbed.entries // 3, undisturbed.entries * 2 // 3, 3):
        *_, result = check(project, Deploy(), replace(step, leader_dies_after=entry))
        assert result.seconds < undisturbed.seconds + 30, f"after entry {entry}:\n{result.text}"
