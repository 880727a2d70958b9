"""Each `--allow-*` flag of release 0.8 still lets its own change through after the upgrade, and no other change.

The release installs one host and deploys a project. Its command lines and its playbook then run with the release's own
client, and with that of this checkout.
"""

import json
from dataclasses import dataclass
from pathlib import Path

import pytest

from swarm_agent.model import levels
from tests.support import deploying, stand_ins
from tests.support.checkouts import Checkout
from tests.support.released_notes import read_level
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=1, installed=False), pytest.mark.story, pytest.mark.timeout(1200)]

RELEASE = "898cc56d"  # the last one without `--allow KIND:SUBJECT`
COMPOSE = """\
name: till
services:
  db:
    image: database
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/password
      PGDATA: /data/${FOLDER}
      BANNER: ${BANNER}
    secrets: [password]
    volumes: [data:/data, files:/files]
    healthcheck: {test: pg_isready --host 127.0.0.1 --username postgres, interval: 1s, retries: 120}
    deploy:
      update_config: {monitor: 1s}
      labels: {swarm.backup.repository: cluster, swarm.backup.password: password}
volumes: {data: {}, files: {}}
secrets: {password: {file: password}}
"""
COMMIT = "git -c user.name=test -c user.email=test@example.com commit --quiet --allow-empty --message"
REFUSALS = {
    "allow_empty": "BANNER",
    "allow_local": "FOLDER",
    "allow_older": "commit",
    "allow_database_change": "would start empty",
}
"""The options that the colleague's deployment needs, each with a part of the error without it."""


@dataclass
class Client:
    """The command and the collection of one checkout."""

    name: str
    checkout: Checkout
    admin: deploying.RemoteProject
    inventory: Path

    def type(self, script, code=0):
        return self.admin.type(f"export PYTHONPATH={self.checkout.python_path}; {script}", code)

    def run_module(self, module, options, code=0):
        play = {"hosts": "managers[0]", "gather_facts": False, "tasks": [{f"swarm.cluster.{module}": options}]}
        playbook = self.admin.write("../play.yml", json.dumps([play]))
        played = self.checkout.play(self.inventory, str(playbook), check=False)
        assert bool(played.returncode) == bool(code), played.stdout
        return played.stdout

    def deploy_by_command(self, user, allowed, code=0):
        flags = " ".join("--" + option.replace("_", "-") for option in allowed)
        return self.type(f"cd ../{user}; swarm deploy {flags}", code).partition("error:")[2]

    def deploy_by_playbook(self, user, allowed, code=0):
        stack = {"name": "till", "mode": "compose", "file": str(self.admin.folder.parent / user / "compose.yaml")}
        return self.run_module("swarm_stack", stack | dict.fromkeys(allowed, True), code).partition("msg:")[2]

    def read(self, script):
        return eventually(lambda: self.admin.inside("db", script), 120)[0]


@pytest.fixture(scope="module")
def released(lab, tmp_path_factory):
    """The release's client after the upgrade. The clone `colleague` lacks the deployed commit of the clone `till`."""
    release, [host] = Checkout.of(RELEASE, tmp_path_factory.mktemp("release")), lab
    home = tmp_path_factory.mktemp("home")
    admin = deploying.RemoteProject(host, home / "till", deploying.laptop(lab, home, host))
    admin.write("compose.yaml", COMPOSE)
    admin.write("password", "secret")
    admin.type(f"git init -q; git add .; {COMMIT} first; git clone -q . ../colleague; {COMMIT} second")
    admin.type("git -C ../colleague fetch -q")
    admin.write(".env", "FOLDER=admin\nBANNER=open\n")
    release.play(lab.home.inventory, "site.yml")
    stand_ins.load(lab.home, host.name)
    host.engine("build --tag database -", stdin="FROM postgres:17-trixie\nENV PG_MAJOR=17")  # as the official image
    client = Client("release", release, admin, lab.home.inventory)
    client.type("swarm deploy")
    client.read("echo saved > /files/page")
    client.type("swarm volume backup till_files")
    Checkout().play(lab.home.inventory, "playbooks/upgrade.yml")
    eventually(lambda: read_level(host) == levels.CURRENT)
    return client


@pytest.fixture(params=["checkout", "release"])
def client(request, released):
    is_released = request.param == released.name
    return released if is_released else Client(request.param, Checkout(), released.admin, released.inventory)


def test_each_client_is_the_one_that_it_claims_to_be(client):
    assert ("--preview" in client.type("swarm deploy --help")) == (client.name == "checkout")


@pytest.mark.parametrize("deploy", [Client.deploy_by_command, Client.deploy_by_playbook])
def test_a_deployment_needs_each_flag_and_passes_with_all(client, deploy):
    folder = f"{client.name}-{deploy.__name__}"
    client.admin.write("../colleague/.env", f"FOLDER={folder}\n")
    for option, cause in REFUSALS.items():
        refusal = deploy(client, "colleague", REFUSALS.keys() - {option}, code=1)
        assert cause in " ".join(refusal.split()), option
    assert client.read("echo $PGDATA $BANNER") == "/data/admin open"
    deploy(client, "colleague", REFUSALS)
    assert client.read("echo $PGDATA $BANNER") == f"/data/{folder}"
    client.type("swarm rollback --yes --allow-older --allow-database-change")
    assert client.read("echo $PGDATA $BANNER") == "/data/admin open"


def test_a_stored_variable_is_emptied_only_with_the_flag(client):
    client.type("swarm env set A=1 B=1")
    assert "--allow-empty" in client.type("swarm env set A=", code=1)
    client.type("swarm env set A= --allow-empty")
    emptied = {"stack": "till", "variables": {"B": ""}}
    assert "allow_empty" in client.run_module("swarm_env", emptied, code=1)
    client.run_module("swarm_env", emptied | {"allow_empty": True})
    client.type("swarm env set A= B=")  # needs no flag, because both are empty


def test_a_volume_is_emptied_or_restored_alone_only_with_the_flag(client):
    empty, restore = "mkdir -p ../none; swarm volume import --yes till_files ../none", "swarm volume restore till_files"
    assert "--allow-empty" in client.type(empty, code=1)
    client.type(f"{empty} --allow-empty")
    assert client.read("ls /files") == ""
    assert "--allow-mix" in client.type(f"{restore} --yes", code=1)
    client.type(f"{restore} --yes --allow-mix")
    assert client.read("cat /files/page") == "saved"
