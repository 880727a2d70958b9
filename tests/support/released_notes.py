"""The example `notes` on three managers of an earlier release, and their upgrade while clients write."""

import shutil
import time
from contextlib import closing
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import yaml

from swarm_agent.model import levels
from tests.support import deploying, stand_ins
from tests.support.checkouts import Checkout
from tests.support.records import SAVED, Site, Writers, post, violations
from tests.support.upgrading import containers
from tests.support.waiting import eventually

OLD_CLIENT = "upgrade the command swarm, or the Ansible collection"
"""What an upgraded cluster advises when the release's client wants to change a stack."""


@dataclass
class Notes:
    project: deploying.RemoteProject
    inventory: Path
    release: Checkout

    def deploy_with_the_release(self):
        self.project.deploy(PYTHONPATH=self.release.python_path, DOCKER_HOST=f"unix://{self.project.manager.socket()}")

    def type_with_the_release(self, script, code=0):
        """Run a script in which `swarm` is the release's command, and return its output."""
        return self.project.type(f"export PYTHONPATH={self.release.python_path}; {script}", code)

    def type_with_key(self, name, script, code=0):
        """Run a script that logs in with the access key in the file `name`, which is beside the project's folder."""
        key, address = self.project.folder.parent / name, self.project.manager.address
        login = f"unset DOCKER_HOST; export SWARM_HOST=ssh://swarm-access@{address} SWARM_SSH_KEY={key}"
        return self.project.type(f"{login}; {script}", code)

    @cached_property
    def root(self):
        return self.project.manager.exec("swarmctl route ca").out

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


def read_level(manager):
    asked = "curl -sf --unix-socket /run/swarm-agent/docker.sock http://agent/swarm-agent/v1/level"
    return manager.exec(asked).json["Cluster"]


def inventory(lab):
    shared = yaml.safe_load(lab.home.inventory.read_text())["all"]["vars"]
    # An agent has three heartbeats to restart. A busy machine needs more than the default.
    shared |= {"swarm_router": True, "swarm_cluster_encryption": True, "swarm_cluster_settings": {"heartbeat": "60s"}}
    hosts = {host.name: {"ansible_host": host.address} for host in lab}
    return {"all": {"vars": shared, "children": {"managers": {"hosts": hosts}}}}


def add_backups(path):
    document = yaml.safe_load(path.read_text())
    labels = {"swarm.backup.repository": "cluster", "swarm.backup.password": "backup_password"}
    document["services"]["db"]["deploy"] = {"labels": {**labels, "swarm.backup.schedule": "0 3 * * *"}}
    document["secrets"]["backup_password"] = {"environment": "BACKUP_PASSWORD"}
    path.write_text(yaml.safe_dump(document, sort_keys=False))


def installed(lab, commit, tmp_path_factory):
    """Return the release's own example, not yet deployed, and its encrypted cluster."""
    release = Checkout.of(commit, tmp_path_factory.mktemp("release"))
    home, first = tmp_path_factory.mktemp("home"), lab.host("host1")
    (home / "hosts.yml").write_text(yaml.safe_dump(inventory(lab)))
    folder = shutil.copytree(release.folder / "examples" / "notes", home / "notes")
    project = deploying.RemoteProject(first, folder, deploying.laptop(lab, home, first))
    add_backups(folder / "compose.yaml")
    project.write(".env", "DB_PASSWORD=one\nBACKUP_PASSWORD=two\n")
    release.play(home / "hosts.yml", "site.yml")
    lab.images("alpine")
    stand_ins.load(lab.home, first.name)
    return Notes(project, home / "hosts.yml", release)


def upgrade_under_load(lab, notes, upgrade=None):
    """Upgrade to this checkout, by default with its playbook. No request may fail, and each container, certificate and
    record must stay."""
    earlier = notes.records()
    before = containers(lab), [notes.certificate(host) for host in lab]
    with Writers(lab, notes.root) as writers:
        if upgrade:
            upgrade()
        else:
            Checkout().play(notes.inventory, "playbooks/upgrade.yml")
        eventually(lambda: read_level(notes.project.manager) == levels.CURRENT)
        upgraded = time.time()
        eventually(lambda: writers.saved_in_a_row(100, upgraded), 120)
    records = notes.records()
    assert records[: len(earlier)] == earlier
    assert violations(writers.requests, [], records[len(earlier) :]) == {}
    assert (containers(lab), [notes.certificate(host) for host in lab]) == before
