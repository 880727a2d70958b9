"""Our images have the files that the real `docker compose build` gives, whichever docker CLI runs the build."""

import hashlib
import io
import json
import os
import signal
import subprocess
import tarfile

import pytest

from tests.support import build_corpus, deploying, programs
from tests.support.build_corpus import BASE, CASES
from tests.support.buildx import hide_buildx
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2, engine="28.5"), pytest.mark.timeout(900)]

SERVE_REPOSITORY = f"""git init -q /srv/site.git; cd /srv/site.git; echo '{build_corpus.COPY_ALL}' > Dockerfile
git add .; git -c user.name=a -c user.email=a@test commit -qm one
git daemon --detach --listen=127.0.0.1 --export-all --base-path=/srv"""
ONE_BUILD = "services: {web: {build: ., command: [x], scale: 0}}"


@pytest.fixture(scope="module")
def user(lab, tmp_path_factory):
    host, home = deploying.project_cluster(lab), tmp_path_factory.mktemp("builds")
    for builder in lab:
        builder.engine("tag", "alpine", BASE)
    host.exec("sh", "-ec", SERVE_REPOSITORY)
    build_corpus.write_project(home / "corpus")
    return deploying.RemoteProject(host, home / "corpus", deploying.laptop(lab, home, host))


def list_files(host, image):
    container = host.engine("create", "--pull=never", image, "x").out
    exported = subprocess.check_output(["docker", f"--host=unix://{host.socket('engine.sock')}", "export", container])
    with tarfile.open(fileobj=io.BytesIO(exported)) as archive:
        contents = {it.name: hashlib.sha256(archive.extractfile(it).read()).hexdigest() for it in archive if it.isreg()}
        return {it.name: (it.type, oct(it.mode), it.uid, it.gid, it.linkname, contents.get(it.name)) for it in archive}


@pytest.fixture(scope="module")
def of_compose(user):
    compose = programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")
    user.type(f"DOCKER_HOST=unix://{user.manager.socket('engine.sock')} {compose} --project-name=peer build")
    return {name: list_files(user.manager, f"peer-{name}") for name in CASES}


def deploy_by(way, project, stack, variables_without_buildx):
    if way == "module":
        stacks = [{"name": stack, "file": str(project.folder / "compose.yaml"), "mode": "compose"}]
        play("playbooks/services.yml", "-e", json.dumps({"swarm_services_stacks": stacks}))
    else:
        project.deploy(f"--project-name={stack}", **(variables_without_buildx if way == "no-buildx" else {}))


@pytest.mark.parametrize("way", ["command", "no-buildx", "module"])
def test_the_images_have_the_files_of_compose(user, of_compose, way, tmp_path):
    deploy_by(way, user, way, hide_buildx(tmp_path))
    differences = {name: list_files(user.manager, f"{way}-{name}").items() ^ of_compose[name].items() for name in CASES}
    assert not any(differences.values()), str(differences)
    assert "swarm-build" not in user.manager.exec("ls /var/tmp /dev/shm").out


@pytest.mark.parametrize("way", ["command", "no-buildx"])
def test_an_edit_that_keeps_size_and_time_reaches_the_image(user, way, tmp_path):
    project, without_buildx = (
        deploying.RemoteProject(user.manager, tmp_path / "p", user.variables),
        hide_buildx(tmp_path),
    )
    project.write("compose.yaml", ONE_BUILD)
    project.write("Dockerfile", f"FROM {BASE}\nCOPY line /\n")
    for text in ("one", "two"):
        os.utime(project.write("line", text), (1, 1))
        deploy_by(way, project, f"edit-{way}", without_buildx)
        assert user.manager.engine(f"run --rm edit-{way}-web cat /line").out == text


def test_another_host_builds_with_buildkit_for_a_laptop_without_buildx(lab, user, tmp_path):
    project = deploying.RemoteProject(user.manager, tmp_path / "far", user.variables | hide_buildx(tmp_path))
    project.write("compose.yaml", ONE_BUILD)
    project.write("Dockerfile", f"FROM {BASE}\nRUN --network=none <<EOT\necho ran > /proof\nEOT\n")
    project.deploy("--builder=host2")
    assert lab.host("host2").engine("run --rm far-web cat /proof").out == "ran"


@pytest.mark.parametrize("option", ["", "--builder=host2"])
def test_ctrl_c_ends_a_build_that_the_managers_cli_runs(lab, user, option, tmp_path):
    host, builder = user.manager, lab.host("host2") if option else user.manager
    project = deploying.RemoteProject(host, tmp_path / "stuck", user.variables | hide_buildx(tmp_path))
    project.write("compose.yaml", ONE_BUILD)
    project.write("Dockerfile", f"FROM {BASE}\nRUN --network=none sleep 9999\n")
    with project.started(f"exec swarm deploy {option}") as process:
        eventually(lambda: "sleep 9999" in builder.exec("ps ax").out)
        os.killpg(process.pid, signal.SIGINT)
        process.communicate()
    eventually(lambda: "sleep 9999" not in builder.exec("ps ax").out)
    eventually(lambda: "swarm-build" not in host.exec("ls /var/tmp /dev/shm").out)
