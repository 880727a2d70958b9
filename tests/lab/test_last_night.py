"""A worker crashes, a job fails and a task is killed for memory. Much later, a key with the role view finds out why."""

import contextlib
import json

import pytest

from tests.support import deploying
from tests.support.access import KeyUser
from tests.support.clusterkit import nodes, promote_workers
from tests.support.routers import Connection, ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(600)]

FILE = """
x-task: &task
  image: alpine
  restart: always
  environment: {RELEASE: "NUMBER"}
  command: [sh, -c, 'mkfifo /tmp/orders; echo "started $$(hostname)"; eval "$$(cat /tmp/orders)"']
  deploy:
    update_config: {monitor: 1s}
    restart_policy: {delay: 1s}
    placement: {constraints: [node.hostname!=host2]}
services:
  worker: {<<: *task}
  hungry: {<<: *task, mem_limit: 32m}
  report:
    image: alpine
    environment: {RELEASE: "NUMBER"}
    command: [sh, -c, 'echo "report of release $$RELEASE"; [ $$RELEASE != 0 ] || exit 4']
    deploy: {mode: replicated-job, restart_policy: {condition: none}}
    labels: {swarm.job.cron: "CRON_TZ=Europe/Berlin 30 2 29 2 *"}
  web:
    image: whoami
    labels: {swarm.http.host: shop.test}
    deploy: {update_config: {monitor: 1s}}
  diary:
    <<: *task
    environment: {}
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname==host1]}}
"""
LONG_LINE = "x".rjust(100_000, "0")


@pytest.fixture(scope="module")
def manager(lab):
    """host2, which stays up. host1 leads at first."""
    promote_workers(deploying.project_cluster(lab))
    return lab.host("host2")


@pytest.fixture(scope="module")
def trust(manager):
    with routers(manager, [manager]) as trust:
        yield trust


@pytest.fixture(scope="module")
def shop(lab, manager, trust, tmp_path_factory):
    home = tmp_path_factory.mktemp("laptop")
    shop = deploying.RemoteProject(manager, home / "shop", deploying.laptop(lab, home, manager))
    deploy_release(shop, 0)
    return shop


@pytest.fixture(scope="module")
def viewer(lab, shop):
    user = KeyUser(lab, shop.folder.parent, "viewer")
    shop.type(f"swarm access add viewer --key {user.public_key} --role view --stack shop")
    eventually(lambda: user.is_accepted(shop.manager))
    return user.project(shop.manager, shop.folder)


def deploy_release(shop, number):
    shop.write("compose.yaml", FILE.replace("NUMBER", str(number)))
    shop.deploy()


def order(shop, service, script):
    """Let a service's task run a script, and return that task."""
    [task] = shop.running(service)
    shop.manager.docker("exec", "-d", task["id"], "sh", "-c", 'echo "$0" >/tmp/orders', script)
    return task["id"]


def test_three_things_fail_and_the_status_says_so(shop):
    ended = {
        "worker": order(shop, "worker", "printf '%099999dx' 0; echo; sleep 1; echo Traceback: boom >&2; exit 3"),
        "hungry": order(shop, "hungry", "echo growing; exec awk 'BEGIN { s = 1; while (1) s = s s }'"),
    }
    assert "report of release 0" in shop.type("swarm job run report", code=1)
    eventually(lambda: all([it for it in shop.running(name) if it["id"] != old] for name, old in ended.items()))
    status = shop.type("swarm status --check", code=1)
    assert "last run failed" in status and "memory limit of 32 MiB" in status and "keep failing" not in status


def test_a_failed_request_is_kept_without_its_query(shop, viewer, trust):
    eventually(lambda: ask(shop.manager, "shop.test", trust))
    shop.type("swarm stop web")
    with contextlib.closing(Connection(shop.manager, "shop.test", trust)) as connection:
        connection.request("GET", "/cart?token=private")
        assert connection.getresponse().status == 503
    shop.type("swarm start web")
    [line] = eventually(lambda: viewer.type("swarm logs --requests --grep cart").splitlines())
    assert "503 GET shop.test/cart " in line and "private" not in line


def test_ten_deployments_restarts_and_the_leaders_power_loss_follow(lab, shop):
    for number in range(1, 11):
        deploy_release(shop, number)
    shop.type("swarm job run report")
    first = lab.host("host1")
    container = first.engine("ps -q --filter name=shop_diary").out
    first.exec(f"head -c 5000 /dev/zero >>{first.engine('inspect', '-f', '{{.LogPath}}', container).out}")
    order(shop, "diary", "echo behind the zero bytes; sleep 1d")
    eventually(lambda: "behind" in shop.type("swarm logs diary"))
    first.kill()
    eventually(lambda: nodes(shop.manager)[0]["ManagerStatus"] == "Unreachable", timeout=60)
    assert "the logs of host host1 are missing" in shop.type("swarm logs --grep boom", code=1)
    first.start()
    for name in ("host2", "host3"):
        lab.host(name).exec("systemctl restart swarm-agent")
    eventually(lambda: len(shop.type("swarm logs diary --grep started").splitlines()) == 2, timeout=180, every=2)


def test_one_command_finds_each_cause_with_its_lines(viewer):
    for service, cause, line in (
        ("worker", "exited with code 3", "Traceback: boom"),
        ("hungry", "killed at its memory limit of 32 MiB", "growing"),
        ("report", "exited with code 4", "report of release 0"),
    ):
        said = eventually(lambda service=service: viewer.type(f"swarm explain {service}"))
        assert said.count(cause) == said.count(f"| {line}") == 1 and "deployment 11" in said
    assert "while its host or its engine was down" in viewer.type("swarm explain diary")
    [job] = json.loads(viewer.type("swarm job ls --json"))
    assert [run["Result"] for run in job["Runs"]] == ["failed", "succeeded"]


def test_each_line_appears_once_also_after_the_stack_is_down(shop, viewer):
    shop.type("swarm down")
    lines = viewer.type("swarm logs --no-log-prefix --since 3d worker hungry report diary").splitlines()
    assert len(lines) == len(set(lines)) and {LONG_LINE, "behind the zero bytes"} <= set(lines)
    assert sum(line.startswith("started") for line in lines) >= 2 * 12 + 2


def test_nothing_is_left_after_forget(lab, shop):
    shop.type("swarm down --forget")
    eventually(
        lambda: not any(host.exec("find /var/lib/docker -path '*/swarm-logs/*/shop/*' -type f").out for host in lab)
    )
    shop.type("swarm explain worker", code=1)
