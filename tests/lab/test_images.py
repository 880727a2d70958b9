"""Images that exist on only one host: `docker build`, then `docker service create`, without a registry."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.support import registry, tiny
from tests.support.clusterkit import BRIEFLY, cluster, running, task_containers, tasks
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually
from tests.unit.collection.conftest import run_module

pytestmark = [pytest.mark.lab(store="classic"), pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def first(lab: Lab) -> Host:
    """A manager of three hosts."""
    return cluster(lab)


def build(host: Host, tag: str, content: str, megabytes: int = 2) -> str:
    """Build an image on this host with the real CLI and return its id."""
    host.exec(
        f"mkdir -p /tmp/build && cd /tmp/build && head -c {megabytes}000000 /dev/urandom > blob && "
        f'printf \'FROM alpine\\nCOPY blob /blob\\nENV BUILD={content}\\nCMD ["sleep", "1d"]\\n\' > Dockerfile && '
        f"DOCKER_HOST=unix:///run/swarm-agent/docker.sock docker build -q -t {tag} .",
        timeout=120,
    )
    return host.engine("image", "inspect", "-f", "{{.Id}}", tag).out


def images_of(host: Host, service: str) -> set[tuple[str, str]]:
    """The names and ids of the images that a service's containers run on this host."""
    ids = host.engine("ps", "-q", "--filter", f"label=com.docker.swarm.service.name={service}").out.split()
    return {tuple(host.engine("inspect", "-f", "{{.Config.Image}} {{.Image}}", id_).out.split()) for id_ in ids}  # type: ignore[misc]


def test_a_local_build_runs_on_all_hosts_and_an_update_takes_no_other_of_its_tag(first: Host, lab: Lab) -> None:
    image = build(first, "app", "one")
    created = first.docker("service", "create", BRIEFLY, "--name", "app", "--replicas", "5", "app", timeout=120)
    assert "registry" not in created.err + created.out
    assert {task["node"] for task in running(first, "app")} == {"host1", "host2", "host3"}
    assert [task["error"] for task in tasks(first, "app")] == [""] * 5
    assert {task["image"].partition("@")[0] for task in tasks(first, "app")} == {"app:latest"}
    for host in lab:
        assert images_of(host, "app") == {("app:latest", image)}
        assert {line.split()[0] for line in host.engine("ps", "--format", "{{.Image}}").lines} == {"app:latest"}

    other = build(lab.host("host2"), "app:2", "older")
    image = build(first, "app:2", "newer")
    first.docker("service", "update", "--update-parallelism", "0", "--image", "app:2", "app", timeout=120)
    eventually(lambda: len(running(first, "app")) == 5)
    assert {id_ for host in lab for _, id_ in images_of(host, "app")} == {image}
    assert lab.host("host2").engine("image", "inspect", "-f", "{{.Id}}", "app:2").out == other
    assert all(name.startswith("app:2") for host in lab for name, _ in images_of(host, "app"))
    first.docker("service", "rm", "app")


def test_build_and_deploy_through_an_ssh_context(first: Host, lab: Lab, tmp_path: Path) -> None:
    """A Docker context that reaches the agent over ssh is enough. The ssh wrapper only adds the lab's keys."""
    options = f"-i {lab.home.directory}/id_ed25519 -o UserKnownHostsFile={lab.home.known_hosts}"
    ssh = tmp_path / "ssh"
    ssh.write_text(f'#!/bin/sh\nexec /usr/bin/ssh {options} "$@"\n')
    ssh.chmod(0o755)
    (tmp_path / "Dockerfile").write_text("FROM alpine\nENV FROM=laptop\n")
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "DOCKER_CONFIG": str(tmp_path / "config")}
    for line in (
        f"context create prod --docker host=ssh://root@{first.address}/run/swarm-agent/docker.sock",
        f"--context prod build -t laptop:1 {tmp_path}",
        f"--context prod service create {BRIEFLY} --name laptop --mode global laptop:1 sleep 1d",
    ):
        subprocess.run(["docker", *line.split()], env=environment, check=True, timeout=120)
    assert {task["node"] for task in running(first, "laptop")} == {"host1", "host2", "host3"}
    first.docker("service", "rm", "laptop")


def test_twenty_services_with_new_images_at_once(first: Host) -> None:
    for number in range(20):
        build(first, f"many:{number}", str(number), megabytes=1)
    for number in range(20):
        first.docker(f"service create --detach --name many{number} --mode global many:{number}")
    eventually(lambda: all(len(running(first, f"many{number}")) == 3 for number in range(20)), timeout=180)
    assert [task["error"] for number in range(20) for task in tasks(first, f"many{number}")] == [""] * 60
    first.docker("service", "rm", *(f"many{number}" for number in range(20)))


def test_hosts_share_an_image_when_its_registry_is_down(first: Host) -> None:
    first.engine("tag", "alpine:latest", "registry.invalid:5000/team/tool:3")
    create = f"service create {BRIEFLY} --name tool --mode global"
    first.docker(f"{create} registry.invalid:5000/team/tool:3 sleep 1d", timeout=120)
    assert len(running(first, "tool")) == 3
    first.docker("service", "rm", "tool")


def test_an_image_on_only_one_worker_needs_an_explicit_push(first: Host, lab: Lab) -> None:
    image = build(lab.host("host3"), "own:1", "worker")
    first.docker("service create --detach --name own --replicas 3 --restart-delay 1s own:1")
    advice = "run: swarm image push own:1 --from host3"
    eventually(lambda: any(advice in task["error"] for task in tasks(first, "own")), timeout=60)
    assert {task["node"] for task in running(first, "own")} <= {"host3"}
    explained = first.exec("swarmctl", "explain", "own").out
    assert advice in re.sub(r"\s+", " ", explained)
    pushed = first.exec("swarmctl", "image", "push", "own:1", "--from", "host3", timeout=60).out
    assert sorted(pushed.splitlines()) == ["host1: has it", "host2: has it", "host3: has it"]
    eventually(lambda: len(running(first, "own")) == 3, timeout=60)
    assert {id_ for host in lab for _, id_ in images_of(host, "own")} == {image}
    first.docker("service", "rm", "own")


def test_the_module_copies_an_image_to_hosts(first: Host) -> None:
    image = build(first, "early:1", "module")
    given = {"socket": str(first.socket()), "name": "early:1", "nodes": ["host2"]}
    for check in (True, False):
        assert run_module("swarm_image", given, check)["actions"] == ["copied early:1 to host2"]
    assert run_module("swarm_image", given, False)["changed"] is False
    whole = run_module("swarm_image", {"socket": str(first.socket()), "name": "early:1"}, False)
    assert whole["actions"] == ["copied early:1 to host3"] and whole["image_id"] == image
    refused = run_module("swarm_image", {**given, "name": "nowhere:1"}, False)
    assert refused["msg"] == "host1 has no image nowhere:1: the host does not have it"


def test_the_list_shows_which_hosts_have_an_image(first: Host, lab: Lab) -> None:
    lab.host("host2").engine("tag", "alpine:latest", "only:here")
    listed = first.exec("swarmctl", "image", "ls").out
    assert re.search(r"^alpine:latest +[0-9a-f]{12} +[\d.]+ MB +host1, host2, host3 *$", listed, re.M), listed
    assert re.search(r"^only:here .* host2 *$", listed, re.M), listed
    states = first.exec("swarmctl", "image", "ls", "only:here").out
    assert "host2" in states and states.count("the host does not have it") == 2


def test_sharing_can_be_turned_off(first: Host) -> None:
    build(first, "secret:1", "off")
    first.exec("swarmctl", "image", "sharing", "off")
    try:
        created = first.docker("service create --detach --name off --mode global --restart-delay 1s secret:1")
        assert "could not be accessed on a registry" in created.err
        eventually(lambda: any("image sharing is off" in task["error"] for task in tasks(first, "off")), timeout=60)
        eventually(lambda: {task["node"] for task in running(first, "off")} == {"host1"})
    finally:
        first.exec("swarmctl", "image", "sharing", "on")
    eventually(lambda: len(running(first, "off")) == 3, timeout=60)
    first.docker("service", "rm", "off")
    labels = json.loads(first.exec("curl -s --unix-socket /run/swarm-agent/docker.sock http://x/swarm").out)
    assert "swarm.images" not in (labels["Spec"].get("Labels") or {})


@pytest.fixture
def containerd_store(first: Host, lab: Lab) -> None:
    """host1 and host2 use the containerd image store, which is the default of engine 29. host3 uses the classic one."""
    if int(first.engine("version --format {{.Server.Version}}").out.partition(".")[0]) < 28:
        pytest.skip("this engine has no complete containerd image store")
    if services := first.docker("service ls --quiet").lines:
        first.docker("service", "rm", *services)
    for host, store in zip(lab, ("containerd", "containerd", "classic"), strict=True):
        eventually(lambda host=host: not host.engine("ps -aq --filter label=com.docker.swarm.task").out)
        lab.use_store(store, on=[host.name])


@pytest.mark.ends_lab
def test_builds_reach_hosts_with_either_image_store(
    first: Host, lab: Lab, containerd_store: None, tmp_path: Path
) -> None:
    assert "io.containerd.snapshotter" in first.engine("info").out
    lab.images("alpine", on=["host1"])
    for content, command in (
        ("one", f"service create {BRIEFLY} --name stores --mode global stores:1"),
        ("two", "service update --update-parallelism 0 --image stores:1 stores"),
    ):
        build(first, "stores:1", content)
        first.docker(command, timeout=120)
        for host in lab:
            [container] = task_containers(host, "stores")
            assert host.engine("exec", container, "sh", "-c", "echo $BUILD").out == content
    assert {task["error"] for task in tasks(first, "stores")} == {""}

    # Between containerd stores, an image keeps its id, and only missing layers are sent.
    second, counter = lab.host("host2"), "cat /sys/class/net/eth0/statistics/rx_bytes"
    build(first, "stores:2", "large", megabytes=20)
    first.exec("swarmctl image push stores:2", timeout=120)
    first.docker("service update --update-parallelism 0 --image stores:2 stores", timeout=120)
    first.exec("swarmctl image copies --wait 100", timeout=120)  # the first spare needs all layers
    first.exec(
        "cd /tmp/build && printf 'FROM stores:2\\nCOPY Dockerfile /new' > Dockerfile && docker build -t stores:3 ."
    )
    before = int(second.exec(counter).out)
    first.docker("service update --update-parallelism 0 --image stores:3 stores", timeout=120)
    assert int(second.exec(counter).out) - before < 10_000_000
    assert images_of(second, "stores") == images_of(first, "stores")

    # A spare serves both stores after every engine has lost the image.
    first.docker("service update --detach --constraint-add node.labels.nowhere==1 stores")
    assert {it["State"] for it in first.exec("swarmctl image copies --json --wait 100", timeout=120).json} == {"safe"}
    for host in lab:
        eventually(lambda host=host: not task_containers(host, "stores"))
        host.engine("container prune --force")
        host.engine("rmi stores:3")
    first.docker("service update --detach --constraint-rm node.labels.nowhere==1 stores")
    eventually(lambda: len(running(first, "stores")) == 3, timeout=120)

    # A pulled image is pinned to its id too. When its only holder has removed it, the registry must supply it.
    with registry.private(lab.home):
        [archive] = tiny.build(lab.home, lab.home.load().image, ["redis:3.0.6"])
        pulled = registry.push(lab.home, archive, "pulled:1")
        login = f"--config {registry.docker_config(tmp_path)}"
        first.docker(f"{login} pull {pulled}")
        first.docker("service rm stores")
        create = (
            f"{login} service create {BRIEFLY} --with-registry-auth --name stores --constraint node.hostname==host2"
        )
        first.docker(f"{create} {pulled}", timeout=120)
        first.docker("service rm stores")
        for host in (first, second):
            eventually(lambda host=host: not host.engine("ps -aq --filter label=com.docker.swarm.task").out)
            host.engine("image prune --all --force")
        first.docker(f"{create} {pulled}", timeout=120)
        assert [task["error"] for task in tasks(first, "stores")] == [""]
