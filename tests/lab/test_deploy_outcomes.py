"""What `swarm deploy` reports is true, and a project's folders last through the cluster's other operations."""

import json
import re
import shutil
import socket
import sys
import time
import urllib.request

import pytest

from tests.support import deploying
from tests.support.checkouts import Checkout
from tests.support.clusterkit import tasks
from tests.support.playbooks import play
from tests.support.routers import ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

QUICKLY = {"update_config": {"monitor": "2s"}, "rollback_config": {"monitor": "1s"}}
SLEEP = {"command": "sleep 1d", "restart": "always", "deploy": QUICKLY}
IDLE = {"image": "alpine", **SLEEP}


@pytest.fixture(scope="module")
def manager(lab):
    return deploying.project_cluster(lab)


@pytest.fixture
def project(manager, tmp_path_factory):
    """`project(name, services, …)` writes a compose file. A name has one folder, because its stack remembers that."""
    home = tmp_path_factory.getbasetemp() / "outcomes"
    shutil.rmtree(home, ignore_errors=True)

    def write(name, services, **more):
        found = deploying.Project(manager, home / name)
        found.write("compose.yaml", json.dumps({"services": services, **more}))
        return found

    yield write
    manager.docker("stack", "rm", *manager.docker("stack ls --format {{.Name}}").lines, check=False)


def test_a_starting_task_does_not_wait_an_interval_for_its_first_probe(manager, project):
    if int(manager.engine("version --format {{.Server.Version}}").out.split(".")[0]) < 25:
        pytest.skip("engines before 25 have no start interval")
    passes_the_third_time = "echo >> /tmp/probes; test $$(wc -l < /tmp/probes) -ge 3"
    probe = {"test": passes_the_third_time, "interval": "1h", "retries": 1}
    project("probed", {"web": {**IDLE, "healthcheck": probe}}).deploy()
    assert manager.docker("service ps probed_web --format {{.DesiredState}}").lines == ["Running"]


def test_hosts_get_the_image_during_the_migration_and_tasks_get_requests_when_they_listen(lab, manager, project):
    migrate = {"build": ".", "command": "sh -c 'until test -e /go; do sleep 0.2; done'"}
    web = {
        "build": ".",
        "command": "sh -c 'sleep 2; exec httpd -f -h /'",
        "healthcheck": {"test": "true"},  # it passes before the server listens
        "ports": ["8090:80"],
        "deploy": {"replicas": 3},
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
    }
    site = project("early", {"migrate": migrate, "web": web})
    site.write("Dockerfile", "FROM alpine\nRUN echo 1 > /version; touch /go")
    site.deploy()

    def version():
        with urllib.request.urlopen(f"http://{manager.address}:8090/version", timeout=30) as response:
            return response.read()

    eventually(lambda: all(host.exec("pgrep -x httpd", check=False).code == 0 for host in lab))
    site.write("Dockerfile", "FROM alpine\nRUN echo 2 > /version")
    with deploying.start(site.folder, site.variables) as process:
        (job,) = eventually(lambda: [it for it in tasks(manager, "early_migrate") if "Running" in it["current"]], 300)
        image = manager.engine("inspect --format {{.Id}} early-web").out
        eventually(lambda: all(image in host.engine("images -q --no-trunc").out for host in lab), timeout=300)
        assert version() == b"1\n"
        manager.docker("exec", job["id"], "touch", "/go", check=False)
        while process.poll() is None:
            version()
            time.sleep(0.05)
        output = process.stdout.read()
    assert process.returncode == 0 and version() == b"2\n", output
    assert re.search(r"web +live +the new version serves, 3/3 healthy.*web +ready", output, re.DOTALL), output


def test_a_base_is_built_first_and_a_broken_build_keeps_no_name(manager, project):
    probe = {"test": "cat /version", "interval": "1s", "retries": 1}
    app = {**SLEEP, "build": "app", "healthcheck": probe, "labels": {"swarm.task.start_within": "2s"}}
    last = {**IDLE, "environment": ["V"], "depends_on": {"app": {"condition": "service_healthy"}}}
    shop = project("shop", {"app": {**app, "depends_on": ["base"]}, "base": {**SLEEP, "build": "base"}, "last": last})
    shop.write("app/Dockerfile", "FROM shop-base\nRUN touch /app")
    shop.write("base/Dockerfile", "FROM alpine\nRUN echo 1 > /version")
    shop.deploy(V="1")
    good = manager.engine("inspect --format {{.Id}} shop-app").out

    shop.write("base/Dockerfile", "FROM alpine\nRUN touch /other")
    output = shop.deploy(V="2", code=1)
    assert "can't open '/version'" in output and "start_period" in output
    for line in ("rolled back to the old version: shop_base, shop_app", "left as they were: shop_last"):
        assert line in output
    assert manager.engine("inspect --format {{.Id}} shop-app").out == good
    assert len(manager.engine("images -q swarm-build/shop").lines) == 3 and shop.inside("app", "cat /version") == ["1"]


def test_builds_share_a_limit_of_memory_and_leave_the_tasks_alone(manager, project):
    def building(name, step):
        found = project(name, {"app": {**SLEEP, "build": "."}})
        found.write("Dockerfile", f"FROM alpine\nRUN {step}")
        return found

    hold = "dd if=/dev/zero bs=80M count=1 | sleep"  # dd waits with its full buffer
    first_to_go = "grep -x 1000 /proc/self/oom_score_adj"
    manager.docker("node update --label-add swarm.build.memory=128m host1")
    try:
        building("alone", f"{hold} 2 && {first_to_go}").deploy()
        tasks = manager.docker("stack ps alone --format {{.ID}}{{.DesiredState}}").lines
        greedy = building("greedy", "dd if=/dev/zero of=/dev/null bs=200M count=1").deploy(code=1)
        assert "memory limit of 128 MiB" in greedy and "--builder local" in greedy
        assert "memory limit" not in building("faulty", f"{hold} 1; false").deploy(code=1)

        one, two = (building(name, f"{hold} 6; false {name}") for name in ("one", "two"))
        with deploying.start(one.folder, one.variables) as first, deploying.start(two.folder, two.variables) as second:
            outputs = first.stdout.read() + second.stdout.read()
        assert "memory limit of 128 MiB" in outputs
        assert manager.docker("stack ps alone --format {{.ID}}{{.DesiredState}}").lines == tasks
    finally:
        manager.docker("node update --label-rm swarm.build.memory host1")


def test_images_are_for_the_hosts_and_folders_work_on_any(manager, project):
    far = {**SLEEP, "deploy": {**QUICKLY, "placement": {"constraints": ["node.hostname==host2"]}}}
    kinds = {"swarm.volumes.content": "./site", "swarm.volumes.merged": "./conf"}
    app = {**far, "build": "app", "volumes": ["./site:/site", "./conf:/conf"], "labels": kinds}
    shop = project("mixed", {"app": app})
    shop.write("site/a", "content\n")
    shop.write("conf/a", "merged\n")
    shop.write("app/Dockerfile", "FROM alpine\nENV A=1")
    # The folders get another architecture, as from another kind of manager.
    marking = 'case "$*" in *" import "*) export DOCKER_DEFAULT_PLATFORM=linux/s390x;; esac'
    docker = shop.write("bin/docker", f'#!/bin/sh\n{marking}\nexec {shutil.which("docker")} "$@"\n')
    docker.chmod(0o755)
    shop.deploy(DOCKER_DEFAULT_PLATFORM="linux/s390x", PATH=f"{docker.parent}:{shop.variables['PATH']}")
    assert shop.inside("app", "cat /site/a /conf/a") == ["content\nmerged"]
    images = manager.engine("images -q swarm-build/mixed").lines
    assert manager.engine("inspect", "--format={{.Architecture}}", *images).lines.count("s390x") == 2

    manager.exec("sh", "-c", "tar c /etc/hostname | docker import --platform linux/s390x - localhost/foreign")
    shop.write("app/Dockerfile", "FROM localhost/foreign\nENV A=1")
    assert "mixed-app:latest is for linux/s390x, but host2 is linux/" in shop.deploy(code=1)
    assert shop.inside("app", "cat /site/a") == ["content"]


def test_a_project_that_the_command_of_0_5_deployed_keeps_its_tasks(manager, project, tmp_path_factory):
    job = {"build": "app", "command": "true", "volumes": ["data:/d"]}
    after = {"job": {"condition": "service_completed_successfully"}}
    web = {**SLEEP, "build": "app", "volumes": ["./conf:/c:ro"], "ports": ["127.0.0.1:8110:80"], "depends_on": after}
    db = {**IDLE, "volumes": ["data:/d", "/srv:/srv"], "secrets": ["key"]}
    more = {"volumes": {"data": None}, "secrets": {"key": {"file": "conf/a"}}}
    old = project("old", {"job": job, "web": web, "db": db}, **more)
    old.write("app/Dockerfile", "FROM alpine\nRUN touch /old")
    old.write("conf/a", "a")
    release = Checkout.of("57f1fcbc", tmp_path_factory.mktemp("release")).folder
    old.deploy(PYTHONPATH=f"{release / 'controller'}:{release / 'collections'}:{release / 'agent'}")
    tasks = sorted(manager.docker("stack ps -q old").lines)
    assert {line for line in old.deploy().splitlines() if line.startswith(("+", "-"))} == {
        "+     labels: swarm.task.compose=true"
    }
    assert sorted(manager.docker("stack ps -q old").lines) == tasks


def test_two_deployments_at_once_run_one_after_the_other(manager, project):
    probe = {"test": "test $$V = 2 -o -e /ok", "interval": "1s"}
    twice = project("twice", {"web": {**IDLE, "environment": ["V"], "healthcheck": probe}})
    with deploying.start(twice.folder, twice.variables | {"V": "1"}) as first:
        assert any("not healthy yet" in line for line in first.stdout)
        with deploying.start(twice.folder, twice.variables | {"V": "2"}) as second:
            told = second.stdout.readline()
            manager.docker("exec twice_web.1 touch /ok")
            outputs = first.stdout.read(), second.stdout.read()
    assert told.startswith("Waiting: root@") and "has been deploying twice" in told
    assert (first.returncode, second.returncode) == (0, 0), outputs
    assert twice.inside("web", "echo $V") == ["2"] and manager.docker("config ls -q").out == ""


def test_objects_that_exist_are_used_and_each_port_has_its_address(lab, manager, project):
    common = {"default": {"name": "common"}}
    web = {"image": "whoami", "ports": ["8100-8101:80", "127.0.0.1:8102:80"], "deploy": QUICKLY}
    once = {"image": "alpine", "command": "true", "restart": "no"}
    services = {"web": web, "once": once, "job": {**once, "deploy": {"mode": "replicated-job"}}}
    assert "127.0.0.1:8102 (only from the hosts themselves)" in project("front", services, networks=common).deploy()
    assert manager.http(8100) and manager.http(8101) and manager.exec("curl -fs 127.0.0.1:8102").out
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((manager.address, 8102), timeout=30)
    assert manager.docker("stack services front --format {{.Replicas}}").lines == ["0/0 (1/1 completed)", "0/0", "1/1"]

    back = project(
        "back", {"db": {**IDLE, "volumes": ["old:/d"]}}, networks=common, volumes={"old": {"external": True}}
    )
    assert "docker volume create old" in back.deploy(code=1)
    lab.host("host2").engine("run --rm -v old:/d alpine touch /d/before")
    back.deploy()
    assert back.inside("db", "wget -qO /dev/null web && ls /d") == ["before"]

    # A port passes between two services that both stay.
    project("front", {"proxy": web, **services, "web": {**web, "ports": []}}, networks=common).deploy()
    assert manager.http(8100)


def test_a_guarded_path_stays_closed_while_it_moves_to_another_service(manager, project):
    site, guard = {"swarm.http.host": "m.test"}, {"path": "/admin", "allow": "192.0.2.1"}

    def serving(prefix="", **more):
        own = {f"swarm.http.{prefix}{name}": text for name, text in more.items()}
        return {"image": "whoami", "labels": site | own, "deploy": QUICKLY}

    with routers(manager, [manager]) as trust:
        project("moving", {"web": serving("routes.a.", **guard)}).deploy()
        eventually(lambda: ask(manager, "m.test", trust))
        moving = project("moving", {"web": serving(), "admin": serving(**guard)})
        with deploying.start(moving.folder, moving.variables) as process:
            while process.poll() is None:
                with pytest.raises(ValueError, match=r"^403"):
                    ask(manager, "m.test", trust, "/admin")
                time.sleep(0.05)
            assert process.returncode == 0, process.stdout.read()


@pytest.mark.ends_lab
def test_folders_last_through_an_import_a_prune_a_drain_a_reboot_a_rename_and_a_restore(lab, manager, project):
    manager.docker("secret create password -", stdin="for the backups\n")
    backups = {"swarm.backup.repository": "/var/backups/site", "swarm.backup.password": "password"}
    app = {**IDLE, "user": "nobody", "volumes": ["./data:/data", "./www:/www", "./data/up:/up"], "labels": backups}
    kinds = {"swarm.volumes.data": "/data", "swarm.volumes.content": "/www"}
    site = project("site", {"app": {**app, "labels": backups | kinds}})
    site.write("data/imported", "a")
    site.write("www/page", "1")
    owner, look = lab.host("host2"), "cat /data/imported /up/new /www/page"

    # The plan's command for the import works as it is printed.
    [advice] = [line for line in site.deploy("--dry-run").splitlines() if "To import them" in line]
    command = f"{sys.executable} -m swarm_cli {advice.partition('run: swarm ')[2]} --yes --node {owner.name}"
    shell = deploying.RemoteProject(manager, site.folder, site.variables)
    shell.type(command)
    site.deploy()
    site.inside("app", "printf b > /up/new; echo draft > /www/draft")

    # Without labels and with other files, the folders keep their kinds, also for Ansible.
    project("site", {"app": app}).write("data/imported", "local")
    site.write("www/page", "2")
    stack = {"name": "site", "file": str(site.folder / "compose.yaml"), "mode": "compose", "drop_writes": True}
    play("playbooks/services.yml", "-e", json.dumps({"swarm_services_stacks": [stack]}))
    output = site.deploy()
    assert "no changes" in output and site.inside("app", look) == ["ab2"]
    saving = re.search(r"`swarm (docker cp \w+:/www/draft \.)`", output)[1]
    shell.type(f"{sys.executable} -m swarm_cli {saving}")
    assert (site.folder / "draft").read_text() == "draft\n"

    # Afterwards only the task's own host has the content.
    for host in lab:
        host.engine("system prune --all --volumes --force", timeout=300)
    lab.images()
    manager.docker("node update --availability pause host1")
    manager.docker("node update --availability drain host2")
    eventually(lambda: [task["node"] for task in site.running("app")] == ["host3"], 180)
    assert site.inside("app", look) == ["ab2"]
    for name in ("host1", "host2"):
        manager.docker(f"node update --availability active {name}")
    (owner := lab.host("host3")).kill()
    owner.start()
    eventually(lambda: site.inside("app", look) == ["ab2"], 180)

    project("site", {"renamed": app}).deploy("--prune")
    manager.exec("swarmctl volume backup site.data", timeout=240)
    site.inside("renamed", "rm /up/new")
    manager.exec("swarmctl volume restore site.data --yes", timeout=240)
    eventually(lambda: site.inside("renamed", look) == ["ab2"], 120)
    manager.docker("stack rm site")
    for host in lab:
        eventually(lambda host=host: not host.engine("ps -aq --filter label=swarm.content.image").out)
        eventually(lambda host=host: not host.engine("volume ls -q --filter label=swarm.content.task").out)


def test_a_project_with_a_fixed_host_keeps_its_data_and_gets_a_url(lab, manager, project):
    note, service = "/var/lib/docker/volumes/app_data/_data/note", {"image": "whoami", "volumes": ["data:/d"]}
    lab.host("host3").engine("run --rm -v app_data:/d alpine sh -c 'echo stale > /d/note'")
    fixed = {"labels": {"swarm.volumes": "local"}, "deploy": {"placement": {"constraints": ["node.hostname==host2"]}}}
    project("app", {"web": service | fixed}, volumes={"data": None}).deploy()
    lab.host("host2").exec(f"echo current > {note}")
    labels = {"swarm.http.host": "app.test", "swarm.http.port": "80"}
    app = project("app", {"web": service | {"labels": labels}}, volumes={"data": None})
    with routers(manager, [manager]):
        output = app.deploy()
        assert "swarm.volumes=managed" in output and "  web  https://app.test/" in output.splitlines()
        assert [task["node"] for task in app.running("web")] == ["host2"]
        assert lab.host("host2").exec(f"cat {note}").out == "current"
        assert "no changes" in app.deploy()
