"""An emulated arm64 host works in a cluster with x86-64 hosts.

`make test-release PART=test-arm` runs this file, and no share does.

The tests are the steps of one story.
"""

from __future__ import annotations

import json
import shlex
import urllib.request
from collections.abc import Iterator

import pytest

from tests.support.arm_host import NAME, PATIENCE, ArmHost, arm_host
from tests.support.clusterkit import nodes, running
from tests.support.labkit import Host, Lab
from tests.support.new_hosts import lab
from tests.support.playbooks import play
from tests.support.waiting import eventually

__all__ = ["lab"]
pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(3 * 3600)]

PORT = 8123
IMPORT_BUSYBOX = """
root=$(mktemp -d) && mkdir $root/bin && cp /usr/bin/busybox $root/bin/ &&
for applet in sh httpd uname wget; do ln -s busybox $root/bin/$applet; done &&
tar --create --directory $root . | docker import - processor-$(uname -m)
"""
SERVER = ("sh", "-c", "uname -m > /index.html && exec httpd -f -h /")


@pytest.fixture(scope="module")
def arm(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ArmHost]:
    with arm_host(lab, tmp_path_factory.mktemp("arm")) as host:
        yield host


@pytest.fixture(scope="module")
def first(lab: Lab, arm: ArmHost, tmp_path_factory: pytest.TempPathFactory) -> Host:
    """The manager, after site.yml has run on the lab's hosts and the arm64 worker."""
    variables = {
        "ansible_host": arm.address,
        "ansible_ssh_common_args": shlex.join(arm.ssh_options),
        "ansible_ssh_timeout": 300,
        "swarm_agent_tools": [],
    }
    inventory = tmp_path_factory.mktemp("inventory") / "arm.json"
    inventory.write_text(json.dumps({"workers": {"hosts": {NAME: variables}}}))
    settings = {"swarm_cluster_settings": {"heartbeat": "2m"}}  # an emulated host must not count as dead
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.support.playbooks.PATIENCE", 3 * PATIENCE)
        play("site.yml", "-i", str(inventory), "-e", json.dumps(settings))
    return lab.host("host1")


def start(first: Host, name: str, processor: str, *options: str) -> dict[str, str]:
    """Run a server that answers with its processor's name, and return its task."""
    place = ("--constraint", f"node.platform.arch=={processor}", "--network", "mixed")
    image = f"processor-{processor}"  # a service is pinned to one image, and runs only on that image's platform
    first.docker("service", "create", "--detach", "--name", name, *place, *options, image, *SERVER)
    [task] = eventually(lambda: running(first, name), timeout=PATIENCE, every=2)
    return task


def test_the_host_joins_and_reports_its_processor(first: Host, lab: Lab) -> None:
    assert [node["Status"] for node in nodes(first)] == ["Ready"] * (len(lab.hosts) + 1)
    processors = first.docker("node inspect --format {{.Description.Platform.Architecture}} host1 " + NAME)
    assert processors.lines == ["x86_64", "aarch64"]


def test_tasks_of_both_processors_reach_each_other(first: Host, lab: Lab, arm: ArmHost) -> None:
    for host in (*lab, arm):
        host.exec(IMPORT_BUSYBOX)
    first.docker("network create --driver overlay mixed")
    on_arm = start(first, "arm", "aarch64", "--publish", f"{PORT}:80")
    on_x86 = start(first, "x86", "x86_64")
    assert on_arm["node"] == NAME

    def ask(task: dict[str, str], service: str) -> str:
        return first.docker("exec", task["id"], "wget", "-qO-", f"http://{service}", timeout=PATIENCE).out

    assert eventually(lambda: ask(on_x86, "arm"), timeout=300) == "aarch64"
    assert eventually(lambda: ask(on_arm, "x86"), timeout=300) == "x86_64"


def test_its_task_answers_at_the_published_port_of_every_host(first: Host, lab: Lab, arm: ArmHost) -> None:
    def ask(address: str) -> bytes:
        with urllib.request.urlopen(f"http://{address}:{PORT}", timeout=30) as response:
            return response.read()

    for host in (*lab, arm):
        assert eventually(lambda host=host: ask(host.address), timeout=300) == b"aarch64\n"


def test_it_becomes_a_manager(first: Host, arm: ArmHost) -> None:
    first.docker("node", "promote", "host2", NAME)
    listing = "docker --host unix:///run/swarm-agent/docker.sock service ls --format {{.Name}}"
    assert eventually(lambda: arm.exec(listing).lines, timeout=PATIENCE, every=5) == ["arm", "x86"]
    status = "node inspect --format {{.ManagerStatus.Reachability}} " + NAME
    eventually(lambda: first.docker(status).out == "reachable", timeout=300)
