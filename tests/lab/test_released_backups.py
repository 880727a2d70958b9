"""The state backup of each release becomes a cluster that takes a deployment, once its lost hosts are removed."""

import base64
import json

import pytest

from swarm_client.rules.levels import RELEASE_OBJECTS
from tests.support import deploying
from tests.support.checked_out import ROOT
from tests.support.clusterkit import nodes, outside
from tests.support.released_notes import read_level
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=1), pytest.mark.timeout(300)]

RECORDS = sorted((ROOT / "tests" / "releases" / "data").iterdir())
CTL = "/opt/swarm-agent/current/bin/swarmctl"
COMPOSE_FILE = """
    services:
      app:
        image: alpine
        command: sh -c 'echo $VERSION >> /data/starts; exec sleep 1d'
        restart: always
        stop_grace_period: 0s
        volumes: [data:/data]
        deploy:
          update_config: {monitor: 1s}
    volumes:
      data:
"""


@pytest.fixture(scope="module")
def host(lab):
    host = lab.host("host1")
    # The backups name servers of the labs in which they were made.
    host.exec("iptables -I OUTPUT -o eth0 -m conntrack --ctstate NEW -j REJECT")
    return host


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: record.name)
def test_a_restored_cluster_keeps_its_services_and_takes_a_deployment(lab, host, record, tmp_path):
    facts = json.loads((record / "record.json").read_text())
    services = {it["Spec"]["Name"] for it in facts["api"] if "TaskTemplate" in it.get("Spec", {})}
    outside(lab)
    host.exec("base64 -d > /root/saved", stdin=base64.b64encode((record / "cluster.snapshot").read_bytes()).decode())
    host.exec("cat > /root/key", stdin=facts["passphrase"])
    host.exec(f"{CTL} state restore --key-file /root/key /root/saved")
    assert set(host.docker("service ls --format {{.Name}}").lines) == services != set()

    project = deploying.Project(host, tmp_path / f"after-{record.name}")
    project.write("compose.yaml", COMPOSE_FILE)
    if read_level(host) < RELEASE_OBJECTS and (lost := [it["ID"] for it in nodes(host) if not it["Self"]]):
        assert "swarm host rm" in project.deploy(VERSION="1", code=1)
        for node_id in lost:
            host.docker("node", "demote", node_id)
            eventually(lambda node_id=node_id: host.docker("node", "rm", "--force", node_id).code == 0)
    eventually(lambda: read_level(host) >= RELEASE_OBJECTS)
    project.deploy(VERSION="1")
    project.deploy(VERSION="2")
    assert project.inside("app", "cat /data/starts") == ["1\n2"]
