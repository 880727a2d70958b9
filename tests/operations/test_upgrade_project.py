"""Release 0.5 installs three managers and deploys its own example. This checkout upgrades them while clients write.

The tests share one cluster and run in order.
"""

import shutil
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from swarm_agent.model import levels
from tests.releases.starts import STARTS
from tests.support import deploying, stand_ins
from tests.support.checkouts import Checkout
from tests.support.clusterkit import outside, with_agents
from tests.support.playbooks import play
from tests.support.records import SAVED, Site, Writers, post, violations
from tests.support.tutorial import start_over
from tests.support.upgrading import containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]


@dataclass
class Notes:
    project: deploying.RemoteProject
    inventory: Path
    root: str

    def write(self, text):
        with closing(Site(self.project.manager, self.root)) as site:
            return post(site, text)[0] == SAVED

    def page(self):
        with closing(Site(self.project.manager, self.root)) as site:
            return site.ask("GET")[1].splitlines()

    def records(self):
        return [line.removeprefix("- ") for line in self.page()[1:]]

    def certificate(self, host):
        with closing(Site(host, self.root)) as site:
            site.connect()
            return site.sock.getpeercert(binary_form=True)


def inventory(lab):
    shared = yaml.safe_load(lab.home.inventory.read_text())["all"]["vars"]
    # An agent has three heartbeats to restart. A busy machine needs more than the default.
    shared |= {"swarm_router": True, "swarm_cluster_settings": {"heartbeat": "60s"}}
    hosts = {host.name: {"ansible_host": host.address} for host in lab}
    return {"all": {"vars": shared, "children": {"managers": {"hosts": hosts}}}}


@pytest.fixture(scope="module")
def notes(lab, tmp_path_factory):
    """The example as the release deployed it, with one note and a backup of it."""
    release = Checkout.of(STARTS["0.5"][0], tmp_path_factory.mktemp("release"))
    home, first = tmp_path_factory.mktemp("home"), lab.host("host1")
    (home / "hosts.yml").write_text(yaml.safe_dump(inventory(lab)))
    folder = shutil.copytree(release.folder / "examples" / "notes", home / "notes")
    project = deploying.RemoteProject(first, folder, deploying.laptop(lab, home, first))
    project.write(".env", "DB_PASSWORD=one\nBACKUP_PASSWORD=two\n")
    start_over(with_agents(lab))
    try:
        play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")
        release.play(home / "hosts.yml", "site.yml")
        stand_ins.load(lab.home, first.name)
        sources = ":".join(str(release.folder / name) for name in ("controller", "collections", "agent"))
        project.deploy(PYTHONPATH=sources, DOCKER_HOST=f"unix://{first.socket()}")
        notes = Notes(project, home / "hosts.yml", first.exec("swarmctl route ca").out)
        assert notes.write("from the release")
        first.exec("swarmctl volume backup notes_data", timeout=300)
        yield notes
    finally:
        start_over(lab)
        play("site.yml", "--skip-tags", "cluster")
        outside(lab)


def level(host):
    return host.exec("curl -sf --unix-socket /run/swarm-agent/docker.sock http://agent/swarm-agent/v1/level").json


def test_the_upgrade_keeps_each_container_certificate_and_write(lab, notes):
    first = notes.project.manager
    before = containers(lab), [notes.certificate(host) for host in lab]
    assert len(before[0]) == 3 and level(first)["Cluster"] == levels.V0_5
    with Writers(lab, notes.root) as writers:
        Checkout().play(notes.inventory, "playbooks/upgrade.yml")
        eventually(lambda: level(first)["Cluster"] == levels.CURRENT)
        upgraded = time.time()
        eventually(lambda: writers.saved_in_a_row(100, upgraded), 120)
    oldest, *written = notes.records()
    assert oldest == "from the release" and violations(writers.requests, [], written) == {}
    assert (containers(lab), [notes.certificate(host) for host in lab]) == before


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
