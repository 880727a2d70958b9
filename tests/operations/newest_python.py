"""The command, Ansible, the modules and the agent all run on the Python that runs this file.

`tests/pythons` runs it with the newest supported one, and the file's name keeps other runs from collecting it. The
host is a bare one, because Debian sid offers that Python.
"""

from __future__ import annotations

import sys
import sysconfig

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE

from tests.support.deploying import RemoteProject, laptop
from tests.support.labkit import ROOT, Host, Lab, run

pytestmark = [pytest.mark.lab(count=1, engine=BARE, installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

PYTHON = f"python{sysconfig.get_python_version()}"
COMPOSE = """\
services:
  web:
    build: .
    volumes: [data:/data]
    deploy:
      labels: {swarm.http.host: shop.test, swarm.backup.repository: cluster, swarm.backup.password: password}
volumes: {data: }
secrets: {password: {file: password}}
"""
PLAYBOOK = """\
- hosts: all
  tasks:
    - swarm.cluster.swarm_stack: {name: shop, file: [compose.yaml], mode: compose}
"""


@pytest.fixture(scope="module")
def shop(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> RemoteProject:
    host, home = lab.host("host1"), tmp_path_factory.mktemp("laptop")
    variables = laptop(lab, home, host) | {"ANSIBLE_CONFIG": str(ROOT / "ansible.cfg")}
    del variables["DOCKER_HOST"]
    return RemoteProject(host, home / "shop", variables)


def read_release(host: Host) -> str:
    route = ["--noproxy", "*", "--resolve", f"shop.test:443:{host.address}"]
    return run(["curl", "-sS", "--insecure", *route, "https://shop.test"]).json["env"]["RELEASE"]


def test_init_installs_the_agent_on_that_python(lab: Lab, shop: RemoteProject) -> None:
    [host] = lab
    host.exec(f"apt-get update && apt-get install --yes {PYTHON}", timeout=600)
    shop.type(f"swarm init root@{host.address}")
    program = host.exec("readlink /proc/$(systemctl show --value --property=MainPID swarm-agent)/exe").out
    assert program == f"/usr/bin/{PYTHON}"


def test_the_command_deploys_a_site_and_backs_it_up(lab: Lab, shop: RemoteProject) -> None:
    [host] = lab
    lab.images("whoami")
    shop.write("compose.yaml", COMPOSE)
    shop.write("password", "for the backups of the shop")
    shop.write("Dockerfile", "FROM whoami\nENV RELEASE=1\n")
    shop.type("swarm deploy && swarm volume backup shop_data")
    assert read_release(host) == "1"


def test_a_module_deploys_the_next_release(lab: Lab, shop: RemoteProject) -> None:
    [host] = lab
    shop.write("Dockerfile", "FROM whoami\nENV RELEASE=2\n")
    shop.write("deploy.yml", PLAYBOOK)
    options = f"--inventory {host.address}, --user root --extra-vars ansible_python_interpreter={PYTHON}"
    shop.type(f"{sys.prefix}/bin/ansible-playbook {options} deploy.yml")
    assert read_release(host) == "2"
    journal = host.exec("journalctl --unit swarm-agent").out
    assert "Traceback" not in journal and "Warning:" not in journal
