"""Release 0.5 installs three managers and deploys its own example. This checkout upgrades them while clients write.

The tests share one cluster and run in order.
"""

import pytest

from swarm_agent.model import levels
from tests.releases.starts import STARTS
from tests.support.released_notes import installed, upgrade_under_load
from tests.support.upgrading import containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def notes(lab, tmp_path_factory):
    """The example as the release deployed it, with one note and a backup of it."""
    with installed(lab, STARTS["0.5"][0], tmp_path_factory) as notes:
        notes.deploy_with_the_release()
        assert notes.write("from the release")
        notes.project.manager.exec("swarmctl volume backup notes_data", timeout=300)
        yield notes


def test_the_upgrade_keeps_each_container_certificate_and_write(lab, notes):
    assert (len(containers(lab)), notes.level(), notes.records()) == (3, levels.V0_5, ["from the release"])
    upgrade_under_load(lab, notes)


def test_the_next_deployments_keep_the_data(lab, notes):
    project, records, before = notes.project, notes.records(), containers(lab)
    project.deploy()
    assert containers(lab) == before
    project.type("""sed -i 's/^TITLE = .*/TITLE = "Upgraded"/' app/web.py; swarm deploy""")
    assert (notes.page()[0], notes.records()) == ("Upgraded", records)
    project.type("swarm rollback --yes")
    assert (notes.page()[0], notes.records()) == ("Notes", records)


def test_the_backup_of_the_release_is_restored(notes):
    assert notes.write("after the backup")
    notes.project.type("swarm volume restore notes_data --yes")
    eventually(lambda: notes.records() == ["from the release"], 120)


def test_the_backups_move_into_the_cluster_and_follow_the_volume(lab, notes):
    project = notes.project
    project.deploy(BACKUPS="cluster")
    assert notes.write("in the cluster")
    project.type("swarm volume backup notes_data")
    assert notes.write("a mistake")
    owner = project.type("swarm ps db | awk 'NR == 2 { print $3 }'")
    project.type(f"swarm volume move notes_data {min(lab.hosts.keys() - {owner})}")
    project.type("swarm volume restore notes_data --yes")
    eventually(lambda: notes.records() == ["from the release", "in the cluster"], 120)
