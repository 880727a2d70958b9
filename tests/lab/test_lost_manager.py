"""The manager that a deployment uses loses power. tests/unit/collection/test_lost_manager.py has each single write."""

import contextlib
import json

import pytest

from swarm_client.resources.patch import read
from swarm_client.resources.service import IMAGE
from tests.support import deploying
from tests.support.clusterkit import cluster, nodes, promote_workers, tasks
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

ALPINE = "localhost:5000/alpine"  # a deployment asks the registry, and this one is the host itself
HISTORY = "swarm history --json"
RELEASES = f"curl -s --unix-socket /run/swarm-agent/docker.sock http://agent{deploying.RELEASES}?stack=fetching"


@pytest.fixture(scope="module")
def managers(lab):
    promote_workers(cluster(lab))


@pytest.fixture
def hosts(lab, managers):
    """The leader, which the deployment uses, and then the other managers."""
    for host in lab:
        if host.state != "running":
            host.start()

    def find_leader():
        found = nodes(lab.host("host1"))
        assert all(node["Status"] == "Ready" and node["ManagerStatus"] != "Unreachable" for node in found)
        return [node["Hostname"] for node in found if node["ManagerStatus"] == "Leader"]

    [leader] = eventually(find_leader, 120)
    return sorted(lab, key=lambda host: host.name != leader)


def make_project(lab, hosts, home, name, web, **more):
    """Return a project of an administrator whose machine remembers the cluster. Its tasks avoid the first host."""
    variables = deploying.laptop(lab, home, hosts[0])
    del variables["DOCKER_HOST"]
    project = deploying.RemoteProject(hosts[1], home / name, variables)
    project.write("../swarm/current", "mine")
    project.write("../swarm/clusters/mine/managers", " ".join(f"ssh://root@{host.address}" for host in hosts))
    placed = {"deploy": {"placement": {"constraints": [f"node.hostname=={hosts[2].name}"]}}}
    services = {"web": {"command": "sleep 1d", **web}, **more}
    project.write("compose.yaml", json.dumps({"services": {short: placed | it for short, it in services.items()}}))
    return project


@contextlib.contextmanager
def deploying_through_a_failover(project, *earlier):
    with project.started("swarm deploy 2>&1") as process:
        yield
        output = process.communicate()[0]
    print(output)
    assert process.returncode == 0 and "has stopped answering; continuing with" in output
    assert [entry["Result"] for entry in json.loads(project.type(HISTORY))] == [*earlier, "succeeded"]


def test_during_a_build_and_a_rival_with_the_same_files_makes_no_second_release(lab, hosts, tmp_path):
    project = make_project(lab, hosts, tmp_path, "building", {"build": "."})
    project.write("Dockerfile", "FROM alpine\nRUN sleep 11 && echo built > /mark")
    with contextlib.ExitStack() as stack:
        with deploying_through_a_failover(project):
            eventually(lambda: hosts[0].exec("pgrep -xf 'sleep 11'"), 120)
            rival = stack.enter_context(project.started(f"swarm deploy --host ssh://root@{hosts[2].address} 2>&1"))
            eventually(lambda: hosts[2].exec("pgrep -xf 'sleep 11'"), 120)
            hosts[0].kill()
        output = rival.communicate()[0]
        assert rival.returncode == 0, output
    assert project.inside("web", "cat /mark") == ["built"] and len(tasks(hosts[1], "building_web")) == 1
    assert len(json.loads(project.type(HISTORY))) == 1


def test_with_an_access_key_during_a_migration_after_only_that_manager_has_got_the_files(lab, hosts, tmp_path):
    for host in hosts:
        host.engine(f"tag alpine {ALPINE}")
    web = {"image": ALPINE, "volumes": ["./site:/site"], "labels": {"swarm.volumes.content": "/site"}}
    web["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    project = make_project(lab, hosts, tmp_path, "keyed", web, migrate={"image": ALPINE, "command": "sleep 15"})
    project.write("site/mark", "sent")
    project.type("ssh-keygen -q -t ed25519 -N '' -f ../ci")
    project.type(f"swarm access add ci --key ../ci.pub --role deploy --stack keyed --allow image={ALPINE}")
    project.variables |= {
        "SWARM_HOST": ",".join(f"ssh://swarm-access@{host.address}" for host in hosts),
        "SWARM_SSH_KEY": (tmp_path / "ci").read_text(),
    }
    with deploying_through_a_failover(project):
        eventually(lambda: tasks(hosts[1], "keyed_migrate")[0]["current"].startswith("Running"), 120)
        hosts[0].kill()
    assert project.inside("web", "cat /site/mark") == ["sent"] and len(tasks(hosts[1], "keyed_migrate")) == 1


def test_while_a_second_host_fetches_the_image_from_that_manager(lab, hosts, tmp_path):
    project = make_project(lab, hosts, tmp_path, "fetching", {"build": "."})
    project.write("Dockerfile", "FROM alpine\nRUN echo old > /mark")
    project.type("swarm deploy")
    [old] = hosts[1].docker("service inspect fetching_web").json
    project.write("Dockerfile", "FROM alpine\nRUN head -c 20000000 /dev/urandom > /bulk && echo built > /mark")
    hosts[0].exec("tc qdisc replace dev eth0 root tbf rate 8mbit burst 64kb latency 50ms")
    with deploying_through_a_failover(project, "succeeded", "failed"):
        eventually(lambda: "Waiting until a second host has the image" in hosts[1].exec(RELEASES).out, 120)
        assert len(tasks(hosts[1], "fetching_web")) == 1
        hosts[0].kill()
    assert project.inside("web", "cat /mark") == ["built"] and len(tasks(hosts[1], "fetching_web")) == 2
    [new] = hosts[1].docker("service inspect fetching_web").json
    assert read(new["PreviousSpec"], IMAGE) == read(old["Spec"], IMAGE)
