"""Start order, limits and stop-first replacements on real hosts, through the docker CLI and swarmctl."""

from __future__ import annotations

import json

import pytest

from swarm_agent import __version__
from swarm_agent.model.levels import CURRENT
from tests.support.clusterkit import cluster, nodes, running, tasks
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

CTL = "/opt/swarm-agent/current/bin/swarmctl"
HEALTHY = "/var/tmp/db-is-healthy"
FOR_DB = "waiting for shop_db to be healthy"


@pytest.fixture(scope="module")
def first(lab):
    return cluster(lab)


def image(first):
    """The image that every host has, pinned to its id, so that no host asks a registry."""
    return "alpine@" + first.engine("image inspect --format {{.Id}} alpine").out


def create(first, name, options):
    quick = "--no-resolve-image --update-monitor 1s --stop-grace-period 0s"
    first.docker(f"service create --name {name} {quick} {options} {image(first)} sleep 1d", timeout=120)


def deploy(first, folder, version, migration):
    """Deploy a stack whose database is healthy while a file exists on host2."""
    db = {
        "volumes": ["/var/tmp:/var/tmp"],
        "healthcheck": {"test": ["CMD-SHELL", f"test -e {HEALTHY}"], "interval": "300ms", "retries": 100_000},
        "deploy": {"placement": {"constraints": ["node.hostname==host2"]}},
    }
    migrate = {
        "command": ["sh", "-c", migration],
        "deploy": {
            "mode": "replicated-job",
            "restart_policy": {"condition": "none"},
            "labels": {"swarm.task.depends_on": "db:healthy"},
        },
    }
    web = {
        "environment": {"VERSION": version},
        "deploy": {
            "mode": "global",
            "restart_policy": {"delay": "0s"},
            "update_config": {"parallelism": 0, "monitor": "100ms"},
            "labels": {"swarm.task.depends_on": "db:healthy,migrate:completed"},
        },
    }
    common = {"image": image(first), "command": ["sleep", "1d"], "stop_grace_period": "1s"}
    services = {name: {**common, **own} for name, own in {"db": db, "migrate": migrate, "web": web}.items()}
    (folder / "shop.yml").write_text(json.dumps({"version": "3.9", "services": services}))
    first.docker("stack", "deploy", "--resolve-image", "never", "-c", str(folder / "shop.yml"), "shop")


def waits(first, service):
    return [task["error"].strip('"') for task in tasks(first, service) if task["desired"] == "Ready"]


def versions(first):
    ids = [task["id"] for task in running(first, "shop_web")]
    found = first.docker("inspect", "--type", "task", *ids).json if ids else []
    return [task["Spec"]["ContainerSpec"]["Env"][0].removeprefix("VERSION=") for task in found]


def update_message(first, service):
    return first.docker("service", "inspect", service).json[0].get("UpdateStatus", {}).get("Message", "")


def test_a_stack_starts_in_order_and_its_old_version_outlives_a_failed_migration_and_a_reboot(lab, first, tmp_path):
    second = lab.host("host2")
    deploy(first, tmp_path, "1", "true")
    eventually(lambda: waits(first, "shop_migrate") == [FOR_DB])
    eventually(lambda: waits(first, "shop_web") == ["waiting for job shop_migrate to complete"] * 3)
    assert f"1 task: {FOR_DB}" in first.exec(CTL, "explain", "shop_migrate").out
    assert first.docker("service ls --filter name=shop_web --format {{.Replicas}}").out == "0/3"
    refused = first.docker("service update -d --label-add swarm.task.depends_on=web shop_db", check=False)
    assert "cycle: shop_db -> shop_web -> shop_db" in refused.err
    second.exec("touch", HEALTHY)
    eventually(lambda: versions(first) == ["1"] * 3)
    before = {task["id"] for task in running(first, "shop_web")}

    deploy(first, tmp_path, "2", "exit 3")
    eventually(lambda: update_message(first, "shop_web").startswith("update paused"), timeout=60)
    assert update_message(first, "shop_web").endswith("shop_migrate to complete: it failed: task: non-zero exit (3)")
    assert {task["id"] for task in running(first, "shop_web")} == before

    second.exec(f"rm {HEALTHY} && sync")
    for host in lab:
        host.kill()
    for host in lab:  # the manager first, so that it sees the database's stale state
        host.start()
    eventually(lambda: first.docker("node ls", check=False).code == 0, timeout=120)
    eventually(lambda: waits(first, "shop_web") == [FOR_DB] * 3, timeout=120)
    assert not running(first, "shop_web")
    second.exec("touch", HEALTHY)
    eventually(lambda: versions(first) == ["1"] * 3, timeout=60)

    deploy(first, tmp_path, "3", "true")
    eventually(lambda: versions(first) == ["3"] * 3, timeout=60)
    first.docker("stack rm shop")


def test_a_start_first_update_does_not_wait_for_its_own_port(first):
    create(first, "edge", "--mode global -p mode=host,published=8099,target=80 --update-order start-first")
    first.docker("service update --force --update-parallelism 0 edge", timeout=120)
    eventually(lambda: update_message(first, "edge").startswith("update completed"))
    assert "stop-first, because the old task holds host port 8099/tcp" in first.exec(CTL, "status").out
    first.docker("service rm edge")


def test_the_limit_of_tasks_is_refused_at_once_and_can_be_changed(first):
    create(first, "web", "--detach --replicas 0")
    assert "but the limit is 100,000" in first.docker("service scale web=5000000", check=False).err
    assert first.exec(CTL, "limits", "tasks", "250000").lines[1].split() == ["tasks", "250000", "100000"]
    assert "but the limit is 250,000" in first.docker("service scale web=5000000", check=False).err
    assert "is not a whole number" in first.exec(CTL, "limits", "tasks", "many", check=False).err
    first.exec(CTL, "limits", "tasks", "default")
    assert first.exec(CTL, "limits").lines[1].split() == ["tasks", "100000", "100000"]
    first.docker("service rm web")


def test_swarmctl_shows_versions_and_the_feature_level(first):
    assert first.exec(CTL, "--version").out == f"swarmctl {__version__}"
    shown = first.exec(CTL, "status").out
    assert f"feature level: cluster {CURRENT}," in shown and shown.count(__version__) == len(nodes(first))
