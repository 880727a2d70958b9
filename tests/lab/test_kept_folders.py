"""Data without a named volume lasts under `swarm deploy`, and a renamed service never writes beside its old self."""

import itertools
import json
import shutil

import pytest

from tests.support import deploying, postgres, registry
from tests.support.buildx import configure_buildx
from tests.support.clusterkit import running
from tests.support.commits import PORT, Commits, session
from tests.support.deploying import deploy
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.ends_lab, pytest.mark.timeout(900)]

PGDATA = "/var/lib/postgresql/data"
VOLUME = "kept_db.1.var.lib.postgresql.data"
BACKUPS = "/var/backups/kept"
QUICKLY = {"update_config": {"monitor": "2s"}, "rollback_config": {"monitor": "1s"}}


@pytest.fixture
def manager(lab):
    first = deploying.project_cluster(lab)
    first.docker("swarm update --task-history-limit 1")  # old containers go at once
    return first


@pytest.fixture
def folder(tmp_path_factory):
    """The project's folder. It is the same in all tests, or they would be different projects of one name."""
    path = tmp_path_factory.getbasetemp() / "kept"
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir()
    return path


@pytest.fixture
def cli_config(tmp_path_factory):
    """The docker CLI's folder. buildx writes there, so it is not in the build context."""
    return tmp_path_factory.mktemp("docker")


@pytest.fixture
def up(manager, folder, cli_config):
    """`up(services, …)` writes the compose file and deploys it."""
    variables = deploying.environment(DOCKER_HOST=f"unix://{manager.socket()}", **configure_buildx(cli_config))

    def run(services, *arguments, code=0, **more):
        (folder / "compose.yaml").write_text(json.dumps({"name": "kept", "services": services, **more}))
        return deploy(folder, variables, *arguments, code=code)

    return run


def host_of(lab, service):
    [task] = eventually(lambda: running(lab.host("host1"), service))
    return lab.host(task["node"])


def inside(lab, service, script):
    host = host_of(lab, service)
    [container] = host.engine("ps", "-q", "--filter", f"label=com.docker.swarm.service.name={service}").lines
    return host.engine("exec", container, "sh", "-c", script).out


def numbers(host):
    with session(host.address) as sql:
        return set(map(int, sql("SELECT number FROM commits")))


def test_a_database_without_a_volumes_key_keeps_every_commit(lab, manager, up, folder):
    postgres.context(folder / "db", f"VOLUME {PGDATA}\n")
    manager.docker("secret create password -", stdin="for the backups\n")
    settings = {"FSYNC": "on", "POSTGRES_PASSWORD": "unused", "POSTGRES_HOST_AUTH_METHOD": "trust"}
    ports = [{"mode": "host", "host_ip": "0.0.0.0", "target": PORT, "published": PORT}]
    db = {"build": "db", "environment": settings, "ports": ports, "deploy": QUICKLY}

    # The task runs on an anonymous volume, as one that an earlier release deployed.
    assert VOLUME not in up({"db": {**db, "labels": {"swarm.volumes.scratch": PGDATA}}})
    with Commits(lab.hosts.values()) as commits:
        first = host_of(lab, "kept_db")
        commits.check(first)

        # The deployment that begins to keep the folder fails. Its rollback must find the data too.
        output = up({"db": {**db, "command": "false"}}, code=1)
        assert f"+ volume {VOLUME} keeps {PGDATA} of service kept_db" in output
        commits.check(first)

        db["labels"] = {"swarm.backup.repository": BACKUPS, "swarm.backup.password": "password"}
        up({"db": {**db, "environment": {**settings, "VERSION": "2"}}})
        commits.check(first)

        manager.docker("node", "update", "--availability", "drain", first.name)
        second = eventually(lambda: (host := host_of(lab, "kept_db")) is not first and host, timeout=120)
        commits.check(second)

        manager.docker("stack rm kept")
        eventually(lambda: not second.engine("ps -aq --filter name=kept_db").out)
        for host in lab:
            host.docker("system prune --force --volumes")
            host.docker("volume prune --all --force")
        up({"db": db})
        commits.check(second)

    acknowledged = set(itertools.chain(*commits.acknowledged.values()))
    manager.exec("swarmctl", "volume", "backup", VOLUME, timeout=240)
    with session(second.address) as sql:
        sql("DELETE FROM commits")
    manager.exec("swarmctl", "volume", "restore", VOLUME, "--yes", timeout=240)
    eventually(lambda: numbers(second) >= acknowledged, timeout=120)


def test_folders_last_and_a_renamed_service_ends_before_its_successor_starts(lab, manager, up, folder):
    (folder / "Dockerfile").write_text("FROM alpine\nRUN mkdir -p /d/in && echo seed > /d/in/seed\nVOLUME /d/in\n")
    idle = {"command": "sleep 1d", "init": True, "deploy": QUICKLY}

    def writer(name):
        script = f"trap exit TERM; while :; do echo {name} >> /d/log; sleep 0.05; done"
        mounts = ["data:/d", "/listed"]
        return {"image": "alpine", "command": ["sh", "-c", script], "volumes": mounts, "ports": ["8123:80"]}

    services = {
        "old": writer("old"),
        "nested": {**idle, "build": ".", "volumes": ["outer:/d"]},
        "many": {**idle, "build": ".", "scale": 2},
    }
    volumes = {"data": None, "outer": None}
    assert "No host has the image of nested, many" in up(services, "--dry-run", volumes=volumes)
    output = up(services, volumes=volumes)
    assert output.index("+ volume kept_nested.1.d.in keeps /d/in") < output.index("Services")
    assert "+ volume kept_many.{{.Task.Slot}}.d.in keeps /d/in" in output
    assert "no changes" in up(services, volumes=volumes)
    inside(lab, "kept_nested", "echo written > /d/in/file")

    del services["old"]
    services["new"], services["nested"]["environment"] = writer("new"), {"V": "2"}
    assert "while kept_old, which is not in the files, still does" in up(services, volumes=volumes, code=1)
    assert "the data of old is in kept_old.1.listed" in up(services, "--prune", volumes=volumes, code=1)
    renamed = up(services, "--prune", "--allow", "new-volume:kept_new.1.listed", volumes=volumes)
    assert "volume kept_old.1.listed has the data" in renamed
    assert [name for name, _ in itertools.groupby(inside(lab, "kept_new", "cat /d/log").split())] == ["old", "new"]
    assert inside(lab, "kept_nested", "cat /d/in/seed /d/in/file").split() == ["seed", "written"]

    # Other clients get no volume for the folder, but a warning.
    image = manager.docker("service inspect kept_many --format {{.Spec.TaskTemplate.ContainerSpec.Image}}").out
    options = ["--mount=source=kept_plain,target=/d", "--stop-grace-period=1s"]
    manager.docker("service", "create", "--detach", "--name=kept_plain", *options, image, "sleep", "1d")
    warning = "service kept_plain has /d/in in an anonymous volume"
    eventually(lambda: warning in str(manager.exec("swarmctl volume ls")))
    manager.docker("service update --detach --label-add swarm.volumes.scratch=/d/in kept_plain")
    assert "anonymous" not in str(manager.exec("swarmctl volume ls"))


def test_a_stack_files_volume_follows_its_task_through_a_drain(lab, manager):
    service = {"image": "alpine", "command": "sleep 1d", "init": True, "volumes": ["data:/d"]}
    stack = json.dumps({"version": "3.8", "services": {"db": service}, "volumes": {"data": None}})
    deploy_stack = "stack deploy --resolve-image never --compose-file - plain"
    manager.docker(deploy_stack, stdin=stack)
    first = host_of(lab, "plain_db")
    inside(lab, "plain_db", "echo written > /d/file; echo same > /container")
    manager.docker(deploy_stack, stdin=stack)
    assert inside(lab, "plain_db", "sleep 3; cat /container") == "same"

    manager.docker("node", "update", "--availability", "drain", first.name)
    eventually(lambda: host_of(lab, "plain_db").name != first.name, timeout=120)
    assert inside(lab, "plain_db", "cat /d/file") == "written"


def test_an_image_that_only_a_private_registry_has_is_read_before_its_first_task(lab, manager, up, cli_config):
    with registry.private(lab.home) as address:
        image, login = f"{address}/kept:1", registry.docker_config(cli_config)
        manager.docker("build", "--force-rm", "--tag", image, "-", stdin="FROM alpine\nVOLUME /db\n")
        manager.docker(f"--config {login} push {image}")
        manager.docker("rmi", image)
        services = {"db": {"image": image, "command": "sleep 1d", "init": True, "deploy": QUICKLY}}
        assert "No host has the image of db" in up(services, "--dry-run")
        assert "+ volume kept_db.1.db keeps /db" in up(services)
        assert "no changes" in up(services)
