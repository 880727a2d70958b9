"""Built images outlast prunes and lost hosts, and old ones leave the disks. The tests share one story."""

import subprocess
import sys

import pytest

from tests.support.clusterkit import running
from tests.support.deploying import Project, project_cluster
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(store="classic"), pytest.mark.story, pytest.mark.timeout(900)]

SPARES = "/var/lib/swarm-agent/images/spares"
PAGE = "curl -s --unix-socket /run/swarm-agent/docker.sock http://x/swarm-agent/v1/ui/state"
COMPOSE = """
services:
  web:
    build: web
    image: kiosk-web:${VERSION}
    command: sleep 1d
    volumes: [./pages:/pages:ro]
    labels: {swarm.volumes.content: /pages}
    deploy:
      placement: {constraints: [node.labels.here == yes]}
      update_config: {monitor: 1s}
  idle:
    build: idle
    deploy: {replicas: 0}
"""


@pytest.fixture(scope="module")
def kiosk(lab, tmp_path_factory):
    """A project that host1 builds and runs. All three hosts are managers."""
    first = project_cluster(lab)
    first.docker("node promote host2 host3")
    first.docker("node update --label-add here=yes host1")
    first.docker("swarm update --task-history-limit 1")
    project = Project(first, tmp_path_factory.mktemp("spares") / "kiosk")
    project.write("compose.yaml", COMPOSE)
    project.write("idle/Dockerfile", 'FROM alpine\nCMD ["sleep", "2d"]\n')
    project.write("web/Dockerfile", "FROM alpine\nCOPY version /version\n")
    project.write("pages/index", "page")
    return project


def deploy(project, version):
    project.write("web/version", str(version))
    return project.deploy(VERSION=str(version))


def copies(host):
    return host.exec("swarmctl image copies --json").json


def storage_hosts(host):
    return {tuple(image["Spares"]) for image in copies(host)}


def versions(host):
    return set(host.engine("images --format {{.Tag}} kiosk-web").lines)


def test_a_deployment_ends_when_two_hosts_keep_each_image(kiosk):
    assert "only host1 has" not in deploy(kiosk, 1)
    assert [(it["State"], len(it["Spares"])) for it in copies(kiosk.manager)] == [("safe", 2)] * 3


def test_builds_and_spares_go_with_their_deployments_and_the_owners_images_stay(kiosk, lab):
    first = kiosk.manager
    deploy(kiosk, 2)
    first.engine("tag kiosk-web:2 mine:1")
    for version in range(3, 8):
        deploy(kiosk, version)
    eventually(lambda: versions(first) == set("234567"), timeout=180)
    eventually(lambda: sum(len(host.exec(f"ls {SPARES}", check=False).lines) for host in lab) == 2 * 7, timeout=180)
    assert first.engine("images -q mine:1").out and first.engine("images -q alpine").out


def test_a_prune_on_all_hosts_takes_nothing_that_is_needed(kiosk, lab):
    first = kiosk.manager
    for host in lab:
        host.engine("system prune --all --force")
    try:
        assert versions(first) <= {"7"}
        first.docker("service scale --detach kiosk_idle=3")
        eventually(lambda: len(kiosk.running("idle")) == 3, timeout=120)
        command = [sys.executable, "-m", "swarm_cli", "rollback", "3", "--yes"]
        subprocess.run(command, cwd=kiosk.folder, env=kiosk.variables | {"VERSION": "3"}, check=True)
        assert kiosk.inside("web", "cat /version") == ["3"]
    finally:
        lab.images()


def test_a_full_disk_is_reported_and_avoided(kiosk, lab):
    first, [(name, _)] = kiosk.manager, storage_hosts(kiosk.manager)
    host, rest = lab.host(name), tuple(sorted({it.name for it in lab} - {name}))
    as_agent = "nsenter --mount --target $(systemctl show --value -p MainPID swarm-agent)"
    host.exec(f"{as_agent} sh -ec 'mount -t tmpfs -o size=1m tmpfs {SPARES}; fallocate -l 1M {SPARES}/ballast'")
    try:
        problem = f"a disk of {name} is almost out of space"
        eventually(lambda: problem in first.exec(PAGE).out, timeout=120)
        first.docker("service create --detach --name wide --replicas 4 alpine sleep 1d")
        eventually(lambda: len(running(first, "wide")) == 4, timeout=120)
        assert {task["node"] for task in running(first, "wide")} == set(rest)
        eventually(lambda: storage_hosts(first) == {rest}, timeout=120)
    finally:
        host.exec(f"{as_agent} umount --lazy {SPARES}")
        first.docker("service rm wide", check=False)


def test_logs_rotate_and_can_be_followed(kiosk):
    first = kiosk.manager
    script = "echo first; until [ -e /go ]; do sleep 1; done; yes $(printf %09999d 0) | head -4500; "
    script += "while echo last; do sleep 1; done"
    first.docker(f"service create -d --name noisy --constraint node.hostname==host2 alpine sh -c '{script}'")
    [task] = eventually(lambda: running(first, "noisy"))
    follow = ["docker", "--host", f"unix://{first.socket()}", "service", "logs", "--raw", "--follow", "noisy"]
    with subprocess.Popen(follow, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "first\n"
            first.docker("exec", task["id"], "touch", "/go")
            assert "last\n" in process.stdout
        finally:
            process.kill()
    assert 19e6 < len(first.docker("service logs --raw noisy").out) < 32e6
    first.docker("service rm noisy")


def test_a_service_comes_back_when_its_builder_loses_power(kiosk, lab):
    second = lab.host("host2")
    deploy(kiosk, 8)
    second.docker("node update --label-add here=yes host2")
    second.docker("swarm update --dispatcher-heartbeat 5s")
    kiosk.manager.kill()
    try:
        survivor = Project(second, kiosk.folder)
        eventually(lambda: [task["node"] for task in survivor.running("web")] == ["host2"], timeout=180)
        assert survivor.inside("web", "cat /version /pages/index") == ["8page"]
        eventually(lambda: storage_hosts(second) == {("host2", "host3")}, timeout=120)
    finally:
        kiosk.manager.start()


def test_a_host_hands_its_spares_over_before_it_is_removed(kiosk, lab):
    second = lab.host("host2")
    eventually(lambda: set(second.docker("node ls --format {{.Status}}").lines) == {"Ready"}, timeout=180)
    eventually(lambda: "Unreachable" not in second.docker("node ls").out)
    play("playbooks/remove_node.yml", "-e", "swarm_node=host3")
    assert storage_hosts(second) == {("host1", "host2")}
    assert lab.host("host3").exec(f"ls {SPARES}", check=False).code
