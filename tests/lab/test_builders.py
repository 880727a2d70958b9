"""Images that are not built on the manager: they run everywhere, get spares and roll back. The tests share one story.

The pipeline's engine is one of this machine. tests/unit/collection/test_builders.py has each pair of image stores."""

import json
import subprocess
import sys

import pytest

from tests.support.deploying import Project, project_cluster
from tests.support.playbooks import play
from tests.support.private_engine import PrivateEngine
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(900)]

COMPOSE = """
services:
  web:
    build: web
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: [./pages:/pages:ro]
    labels: {swarm.volumes.content: /pages}
    deploy:
      mode: global
      update_config: {monitor: 1s, parallelism: 0}
"""


@pytest.fixture(scope="module")
def pipeline():
    engine = PrivateEngine()
    try:
        engine.start("--bridge=none")
        engine.load_image()
        yield {"SWARM_LOCAL_ENGINE": f"unix://{engine.socket}"}, engine
    finally:
        engine.close()


@pytest.fixture(scope="module")
def stall(lab, tmp_path_factory):
    """host1 and host2 are managers."""
    first = project_cluster(lab)
    first.docker("node promote host2")
    project = Project(first, tmp_path_factory.mktemp("builders") / "stall")
    project.write("compose.yaml", COMPOSE)
    project.write("web/Dockerfile", "FROM localhost/tiny:1\nCOPY version /version\n")
    project.write("pages/index", "page ")
    return project


def shown(project):
    """An engine drops the output that it has not read two seconds after an exec's end, and still reports success. So
    this asks again until a task prints something, and takes that first text."""

    def answer(task):
        return eventually(lambda: project.manager.docker("exec", task["id"], "cat", "/pages/index", "/version").out)

    return [answer(task) for task in project.running("web")]


def test_a_local_build_sends_only_what_is_new_through_any_manager(lab, stall, pipeline):
    variables, _engine = pipeline
    stall.write("web/version", "1")
    assert " MB." in stall.deploy("--builder", "local", **variables)
    assert shown(stall) == ["page 1"] * 3
    assert {it["State"] for it in stall.manager.exec("swarmctl image copies --json").json} == {"safe"}

    second = Project(lab.host("host2"), stall.folder)
    assert "no changes" in second.deploy("--builder", "local", SWARM_LOCAL_ENGINE="unix:///no/engine")
    stall.write("web/version", "2")
    assert " MB." not in second.deploy("--builder", "local", **variables)
    assert shown(stall) == ["page 2"] * 3


def test_ansible_sends_the_tested_image(stall, pipeline):
    variables, engine = pipeline
    stall.write("web/version", "tested")
    engine.docker("build", "--tag", "stall-web", str(stall.folder / "web"))
    stall.write("web/version", "untested")
    stack = {"name": "stall", "file": str(stall.folder / "compose.yaml"), "mode": "compose", "no_build": True}
    play("playbooks/services.yml", "-e", json.dumps({"swarm_services_stacks": [stack]}), env=variables)
    assert shown(stall) == ["page tested"] * 3


def test_a_worker_builds_and_a_rollback_needs_no_builder(lab, stall):
    worker = lab.host("host3")
    stall.write("web/Dockerfile", "FROM alpine\nRUN echo -n 3 > /version\n")
    stall.deploy("--builder", "host3")
    assert shown(stall) == ["page 3"] * 3
    assert [bool(host.engine("images -q stall-web").out) for host in lab] == [False, False, True]
    assert "no changes" in stall.deploy()
    assert "swarm-build/stall" in worker.exec("cat /var/lib/swarm-agent/images/brought.json").out  # for the clean-up
    command = [sys.executable, "-m", "swarm_cli", "rollback", "--yes"]
    subprocess.run(command, cwd=stall.folder, env=stall.variables, check=True)
    assert shown(stall) == ["page tested"] * 3
