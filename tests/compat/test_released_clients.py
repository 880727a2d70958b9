"""Released clients on a running cluster: each makes the dozen calls that its users make most (folder `released`)."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from tests.compat.clients import CLIENTS, COMMUNITY, Client, environment, install
from tests.compat.community import collection
from tests.support.clusterkit import cluster
from tests.support.labkit import Host, Lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

PROGRAMS = Path(__file__).parent / "released"
RUNNERS = {".py": "python", ".js": "node", ".sh": "sh", ".yml": "ansible-playbook"}


@pytest.fixture(scope="module")
def installed() -> Path:
    try:
        return install()
    except subprocess.CalledProcessError as error:
        pytest.fail(f"cannot install the clients: {error}\n{error.stderr}")


@pytest.fixture(scope="module")
def first(lab: Lab) -> Host:
    return cluster(lab)


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
def test_the_most_common_calls_work(client: Client, installed: Path, first: Host) -> None:
    variables = environment(installed, first.socket())
    if client is COMMUNITY:
        del variables["PYTHONPATH"]  # Ansible has its own libraries
        variables["ANSIBLE_COLLECTIONS_PATH"] = str(collection())
    program = PROGRAMS / client.program
    done = subprocess.run(
        [RUNNERS[program.suffix], str(program)], env=variables, capture_output=True, text=True, timeout=200, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert first.docker("service ls --quiet").out == ""


def test_the_collection_has_the_documented_version() -> None:
    manifest = collection() / "ansible_collections" / "community" / "docker" / "MANIFEST.json"
    assert json.loads(manifest.read_text())["collection_info"]["version"] == COMMUNITY.version
