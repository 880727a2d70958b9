"""A task that allocates a known amount for a known time shows that, after a redeployment, a drain and a reboot."""

import json
import time

import pytest

from swarm_client.rules.words import parse_stamp
from tests.support.clusterkit import nodes, task_containers
from tests.support.deploying import RemoteProject, laptop, project_cluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(600)]

MIB = 1 << 20
PROJECT = """
services:
  web:
    image: whoami
    mem_limit: 256m
    environment: {VERSION: "%d"}
    deploy: {placement: {constraints: [node.role==worker]}}
  db: {image: whoami, volumes: [data:/data], deploy: {placement: {constraints: [node.role==manager]}}}
volumes: {data: }
"""
HELD, HELD_SECONDS = 100 * MIB, 60


@pytest.fixture(scope="module")
def shop(lab, tmp_path_factory):
    first, folder = project_cluster(lab), tmp_path_factory.mktemp("stats")
    project = RemoteProject(first, folder / "shop", laptop(lab, folder, first))
    project.write("compose.yaml", PROJECT % 1)
    project.deploy()
    project.type("swarm exec -T db dd if=/dev/urandom of=/data/file bs=1000000 count=5")
    return project


def read_stats(shop, words="web"):
    return json.loads(shop.type(f"swarm stats {words} --since 30m --json"))


def allocate(shop, size, seconds, code=0):
    program = f"import time; held = b'x' * {size}; time.sleep({seconds})"
    shop.type(f'swarm exec -T web python3 -c "{program}"', code=code)


def find_host(lab, shop):
    return next(host for host in lab if task_containers(host, "shop_web"))


def test_memory_agrees_with_docker_stats_and_with_top(lab, shop):
    host = find_host(lab, shop)
    shown = host.engine("stats", "--no-stream", "--format={{.MemUsage}}", *task_containers(host, "shop_web")).out
    [row] = read_stats(shop)["Services"]
    assert row["Used"] / MIB == pytest.approx(float(shown.partition("MiB")[0]), abs=0.5) and row["Limit"] == 256 * MIB
    assert " MiB " in shop.type("swarm top | grep '^shop_web'")


def test_the_amount_and_the_time_survive_a_redeployment_a_drain_and_a_reboot(lab, shop):
    base, host = read_stats(shop)["Services"][0]["Used"], find_host(lab, shop)
    eventually(lambda: read_stats(shop)["Services"][0]["CPU"] is not None, timeout=60)
    began = time.time()
    allocate(shop, HELD, HELD_SECONDS)
    ended = time.time()
    eventually(lambda: time.time() > ended + 11, timeout=20)  # the next sample
    shop.write("compose.yaml", PROJECT % 2)
    shop.deploy()
    shop.manager.docker(f"node update --availability drain {host.name}")
    eventually(lambda: not task_containers(host, "shop_web") and shop.running("web"), timeout=120)
    read_stats(shop)  # a loss of power takes the last minute, unless somebody has asked for it

    host.kill()
    report = read_stats(shop)
    assert report["Services"][0]["Peak"] < HELD and host.name in report["Missing"][0]
    host.start()
    eventually(lambda: not read_stats(shop)["Missing"], timeout=180)
    shop.manager.docker(f"node update --availability active {host.name}")

    report = read_stats(shop)
    [row], start = report["Services"], parse_stamp(report["Start"])
    assert HELD < row["Peak"] - base < HELD + 10 * MIB
    high = [number for number, peak in enumerate(row["Series"]["Peak"]) if (peak or 0) > HELD]
    assert began - 70 < start + 60 * high[0] < began + 10 and ended - 70 < start + 60 * high[-1] < ended + 10
    assert sum(60 * (row["Series"]["Used"][it] - base) / HELD for it in high) > HELD_SECONDS - 20
    assert [mark["Text"] for mark in row["Marks"]] == [f"deployment {it} of shop: succeeded" for it in (1, 2)]
    assert len(nodes(shop.manager)) == len(read_stats(shop, "--hosts")["Hosts"]) == 3


def test_a_peak_between_two_samples_gives_advice_and_fails_no_check(shop):
    eventually(lambda: read_stats(shop)["Services"][0]["CPU"] is not None, timeout=60)
    allocate(shop, 225 * MIB, 0)
    eventually(lambda: read_stats(shop)["Services"][0]["Peak"] > 225 * MIB, timeout=60)
    shop.type("swarm backup off --yes")  # data without backups is a problem until the owner decides
    eventually(lambda: "no problems" in shop.type("swarm status"), timeout=120)
    assert "advice: a task of shop_web has reached 2" in shop.type("swarm status --check")


def test_the_kill_of_a_child_process_is_marked(shop):
    allocate(shop, 300 * MIB, 0, code=137)
    eventually(lambda: "kill" in [it["Kind"] for it in read_stats(shop)["Services"][0]["Marks"]], timeout=60)


def test_a_task_that_is_killed_at_its_start_shows_its_limit_and_a_mark(shop):
    options = [
        "--detach",
        "--name",
        "greedy",
        "--limit-memory",
        "32m",
        "--restart-condition",
        "none",
        "--entrypoint",
        "python3",
    ]
    shop.manager.docker("service", "create", *options, "whoami", "-c", "b'x' * 10**8")
    [mark] = eventually(lambda: read_stats(shop, "greedy")["Services"][0]["Marks"], timeout=60)
    assert mark["Kind"] == "kill" and "greedy" in mark["Text"]
    assert "for lack of" in mark["Text"] or read_stats(shop, "greedy")["Services"][0]["Peak"] >= 32 * MIB


def test_a_volume_has_its_size(shop):
    eventually(lambda: (read_stats(shop, "--volumes data")["Volumes"][0]["Used"] or 0) > 5 * 10**6, timeout=400)
