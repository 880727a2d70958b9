"""A production stack: Traefik and Prometheus on the Docker socket, and an application from a registry with a login.

The tests are the steps of one story and share the stack.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support import programs, registry
from tests.support.clusterkit import cluster, http, running, task_containers
from tests.support.labkit import Host, Lab, Result
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(900)]

STACK = Path(__file__).with_name("tools_stack.yml")
APP = f"{registry.ADDRESS}/app:latest"
TRAEFIK, PROMETHEUS = 8088, 9090
ASK = r"""
import socket
client = socket.socket(socket.AF_UNIX)
client.connect("/s")
client.sendall(b"GET /nodes HTTP/1.0\r\n\r\n")
print(client.recv(12).split()[1].decode())
"""
"""Prints the status of a request that only a manager's agent can answer."""


@dataclass
class Shop:
    lab: Lab
    first: Host
    login: Path

    def logged_in(self, host: Host, *arguments: str) -> Result:
        return host.docker("--config", str(self.login), *arguments, timeout=180)

    def publish(self, build: str) -> None:
        """Push a new build of the tag from a worker, and remove it there. So only the registry has it."""
        builder = self.lab.host("host3")
        builder.docker("build", "--quiet", "--tag", APP, "-", stdin=f"FROM whoami\nENV BUILD={build}\n", timeout=120)
        self.logged_in(builder, "push", APP)
        builder.docker("image", "rm", APP)

    def routed(self) -> set[tuple[str, str] | None]:
        """The container and build behind each of some requests to Traefik; None for a failed request."""
        answers = [http(self.lab.host("host2"), TRAEFIK) for _ in range(6)]
        return {answer and (answer["hostname"], answer["env"]["BUILD"]) for answer in answers}

    def discovered(self) -> set[str]:
        targets = self.first.http(PROMETHEUS, "/api/v1/targets?state=active")["data"]["activeTargets"]
        return {target["labels"]["task"] for target in targets}

    def wait_for(self, build: str) -> None:
        """Wait until Traefik and Prometheus know exactly the three tasks of this build."""

        def know_them() -> bool:
            assert [one and one[1] for one in self.routed()] == [build] * 3
            assert self.discovered() == {task["id"] for task in running(self.first, "shop_app")}
            return True

        eventually(know_them, timeout=120)


@pytest.fixture(scope="module")
def shop(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    first = cluster(lab)
    tools = Path(*first.socket().parts[:4], "opt/tools")  # the socket's path is below /proc/PID/root
    tools.mkdir(exist_ok=True)
    for program in (programs.traefik(), programs.prometheus()):
        shutil.copy(program, tools)
    with registry.private(lab.home):
        shop = Shop(lab, first, registry.docker_config(tmp_path_factory.mktemp("login")))
        shop.publish("one")
        shop.logged_in(first, "pull", APP)  # this copy of the tag gets stale
        shop.logged_in(first, "stack", "deploy", "--with-registry-auth", "--compose-file", str(STACK), "shop")
        yield shop


def test_traefik_routes_and_prometheus_finds_the_tasks(shop: Shop) -> None:
    shop.wait_for("one")
    for host in shop.lab:  # each host has pulled it with the credentials
        [container] = task_containers(host, "shop_app")
        image = host.engine("inspect", "--format", "{{.Image}}", container).out
        assert host.engine("inspect", "--format", "{{json .RepoDigests}}", image).json
    mounts = shop.first.docker(
        "service", "inspect", "-f", "{{json .Spec.TaskTemplate.ContainerSpec.Mounts}}", "shop_traefik"
    )
    assert "/var/run/docker.sock" in [mount["Source"] for mount in mounts.json]


def test_both_follow_a_new_build_after_a_restart_of_every_agent(shop: Shop) -> None:
    def tools() -> list[list[str]]:
        return [task_containers(shop.first, f"shop_{name}") for name in ("traefik", "prometheus")]

    before = tools()
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda host: host.exec("systemctl restart swarm-agent", timeout=180), shop.lab))
    shop.wait_for("one")
    shop.publish("two")
    updated = shop.logged_in(shop.first, "service", "update", "--with-registry-auth", "--image", APP, "shop_app")
    assert "registry" not in updated.err
    shop.wait_for("two")
    assert tools() == before


def test_ansible_rolls_out_a_new_build(shop: Shop) -> None:
    shop.publish("three")
    variables = {
        "swarm_registry_auth": [
            {"registry": registry.ADDRESS, "username": registry.USER, "password": registry.PASSWORD}
        ],
        "swarm_services_stacks": [{"name": "shop", "file": [str(STACK)], "resolve_image": "always"}],
    }
    play("playbooks/services.yml", "--extra-vars", json.dumps(variables))
    shop.wait_for("three")


def test_a_label_gives_the_plain_engine(shop: Shop) -> None:
    mount = ("--mount", "type=bind,source=/var/run/docker.sock,target=/s")
    plain, first = ("--label", "swarm.task.socket=engine"), shop.first
    assert first.docker("run", "--rm", "-v", "/var/run/docker.sock:/s", "whoami", "python3", "-c", ASK).out == "200"
    assert first.docker("run", "--rm", *mount, *plain, "whoami", "python3", "-c", ASK).out == "503"
    job = ("--name", "plain", "--mode", "replicated-job", "--constraint", "node.role==manager")
    first.docker("service", "create", *job, *mount, *plain, "whoami", "python3", "-c", ASK, timeout=120)
    assert first.docker("service logs --raw plain").out == "503"


def test_the_user_is_told_when_the_registry_does_not_decide(shop: Shop) -> None:
    create = ("service", "create", "--detach", "--replicas", "0", "--name")
    image = ("service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}")
    assert "could not be accessed on a registry" in shop.first.docker(*create, "refused", APP).err
    assert shop.first.docker(*image, "refused").out == APP
    registry.stop(shop.lab.home)
    assert "may be outdated" in shop.logged_in(shop.first, *create, "down", "--with-registry-auth", APP).err
    assert shop.first.docker(*image, "down").out.startswith(f"{APP}@sha256:")
