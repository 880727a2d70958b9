"""The owner of a server with a live Compose project follows docs/how-to/from-compose.md, there and back again.

A customer writes all the time. After each step, the shop must have every row and file that it has acknowledged.
"""

import json
import sys

import pytest

from tests.support import deploying, used_host
from tests.support.labkit import ROOT
from tests.support.playbooks import play
from tests.support.reader import sections
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=1, installed=False), pytest.mark.story, pytest.mark.timeout(1500)]

PAGE = sections(ROOT / "docs" / "how-to" / "from-compose.md")
INIT, MOVE = (step.command for step in PAGE["Move in place"])
LATE_FAILURE = """
services:
  late:
    image: python:3.13-alpine
    command: sh -c 'until wget -q -O- --post-data= http://proxy/late; do sleep 1; done; sleep 3; exit 1'
    restart: "no"
    depends_on: [proxy]
"""
KILLED_BEFORE = """
import os, pkgutil, sys
from swarm_cli.main import main
setattr(pkgutil.resolve_name("swarm_client.deploy." + sys.argv.pop(1)), sys.argv.pop(1), lambda *_: os._exit(9))
main()
"""


class Owner(deploying.RemoteProject):
    def follow(self, *commands):
        return self.type("\n".join(commands).replace("192.0.2.11", self.manager.address))

    def compose(self, words, **options):
        return self.manager.exec(f"cd {used_host.FOLDER} && docker compose {words}", timeout=300, **options)

    def move_until(self, step):
        """Run the move, and let the client die at a step. The test does not wait for its lock to expire."""
        self.type(f"{sys.executable} -c '{KILLED_BEFORE}' {step} deploy --allow move:shop >/dev/null 2>&1", code=9)
        self.manager.docker("config rm shop.move-lock")

    def reboot(self):
        self.manager.kill()
        self.manager.start()
        eventually(lambda: self.manager.docker("node ls --format {{.Status}}").out == "Ready", timeout=180)

    def list_databases(self):
        return self.manager.engine("ps --filter ancestor=postgres:17 --filter volume=shop_data -q").lines

    def describe_containers(self):
        shape = "{{.Id}} {{.State.Status}} {{.HostConfig.RestartPolicy.Name}}"
        return self.manager.engine("inspect", "-f", shape, "shop-db-1", "shop-app-1", "shop-proxy-1").lines


@pytest.fixture(scope="module")
def owner(lab, tmp_path_factory):
    server, home = lab.host("host1"), tmp_path_factory.mktemp("laptop")
    used_host.start_shop(lab.home, server.name)
    variables = deploying.laptop(lab, home, server)
    del variables["DOCKER_HOST"]
    return Owner(server, used_host.write_project(home / "shop"), variables)


@pytest.fixture(scope="module")
def customer(owner):
    customer = used_host.Customer(owner.manager.address)
    customer.start()
    eventually(lambda: customer.acknowledged)
    yield customer
    customer.leaving.set()


def check_shop(owner, customer, since):
    count = len(customer.acknowledged)
    eventually(lambda: len(customer.acknowledged) > count + 2, timeout=240)
    print(f"{count} writes; the longest pause was {customer.measure_pause(since):.1f} s")
    assert customer.count_losses() == {"rows": 0, "uploads": 0, "state": 0}
    assert len(owner.list_databases()) == 1


@pytest.fixture(autouse=True)
def nothing_is_lost(owner, customer):
    since = len(customer.acknowledged)
    yield
    check_shop(owner, customer, since)


def test_init_leaves_the_shop_running(owner):
    owner.follow(INIT)


def test_the_plan_stops_at_the_project_and_at_each_difference(owner):
    before = owner.describe_containers()
    refusal = owner.type("swarm deploy", code=1)
    assert refusal.count("--allow") == 1 and "--allow move:shop" in refusal
    owner.write("db_password", "password-of-the-laptop")
    owner.write("uploads/logo", "new")
    owner.manager.exec(f"echo old > {used_host.FOLDER}/uploads/logo")
    refusal = owner.type(f"SIGNING_KEY=key-of-the-laptop {MOVE}", code=1)
    assert "move-variable:app.SIGNING_KEY" in refusal and "move-file:db:/run/secrets/db_password" in refusal
    assert "./uploads/logo" in refusal and "-of-the-" not in refusal
    assert owner.describe_containers() == before
    used_host.write_project(owner.folder)


def test_compose_runs_again_with_the_writes_of_a_stack_that_fails_late(owner):
    before, override = owner.describe_containers(), owner.write("compose.override.yaml", LATE_FAILURE)
    assert "runs as before" in owner.type(f"{MOVE} --keep-project uploads/logo", code=1)
    override.unlink()
    assert owner.describe_containers() == before
    assert owner.compose("exec app cat /uploads/logo /uploads/late /state/late").out == "old\nlatelate"
    assert owner.manager.engine("ps -aq --filter label=swarm.volumes.reserved").out == ""
    assert owner.manager.docker("service ls -q").out == owner.manager.docker("config ls -q").out == ""
    owner.write("uploads/logo", "old\n")


def test_one_command_moves_the_shop(owner):
    owner.compose("exec app chown -R 70:71 /state /uploads")
    owner.follow(MOVE)
    assert owner.inside("app", "stat -c %u:%g /state /state/late /uploads /uploads/late | uniq") == ["70:71"]
    assert owner.manager.exec(f"cat {used_host.FOLDER}/uploads/late").out == "late"
    assert "no changes" in owner.type("swarm deploy")


def test_the_habitual_command_starts_no_second_database(owner):
    assert owner.compose("up -d", check=False).code != 0
    assert "no changes" in owner.type("swarm deploy")


def test_only_the_stack_returns_after_a_reboot(owner):
    owner.reboot()
    assert owner.compose("up -d", check=False).code != 0


def test_the_uninstall_stops_at_the_outdated_folders(owner):
    refusal = play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes", check=False)
    assert refusal.returncode != 0 and not any(refusal.changed.values())
    assert "volume shop.uploads" in refusal.stdout and "volume shop_app.1.state" in refusal.stdout


def test_the_way_back_has_the_stacks_writes(owner):
    owner.manager.exec(f"mkdir -p {used_host.FOLDER}/uploads.old/of-an-earlier-way-back")
    owner.follow(*(step.command for step in PAGE["Go back"]))
    assert set(owner.compose("exec app stat -c %u:%g /state /state/late /uploads /uploads/late").lines) == {"70:71"}


def test_a_second_move_stops_at_the_first_ones_copies(owner):
    refusal = owner.type(MOVE, code=1)
    assert "move-over:shop.uploads" in refusal and "move-over:shop_app.1.state" in refusal
    owner.manager.exec("docker volume rm shop.uploads shop_app.1.state")
    owner.manager.exec(f"rm -r {used_host.FOLDER}/uploads.old*")


def test_compose_can_take_over_from_a_killed_move(owner):
    owner.move_until("moving.record:Record list_restarted")  # the copies exist, but are not marked
    owner.reboot()
    assert owner.list_databases() == []
    owner.compose("up -d --force-recreate")


def test_a_killed_move_continues_with_the_newest_data(owner):
    owner.move_until("moving.host:ComposeHost remove_networks")
    owner.move_until("rollout.following:Follower submit")
    owner.move_until("moving.host:ComposeHost remove_containers")
    owner.reboot()


def test_ansible_finishes_the_move_and_copies_nothing_again(owner):
    file = str(owner.folder / "compose.yaml")
    task = {"swarm.cluster.swarm_stack": {"name": "shop", "mode": "compose", "file": file, "allow": ["move:shop"]}}
    playbook = owner.write("../move.yml", json.dumps([{"hosts": "host1", "gather_facts": False, "tasks": [task]}]))
    assert play(str(playbook)).changed == {"host1": 1}
    assert "shop.move" not in owner.manager.docker("config ls").out
    assert owner.compose("up -d", check=False).code != 0


def test_compose_cannot_delete_the_database_right_after_swarm_down(owner):
    down, *rest = (step.command for step in PAGE["Go back"])
    assert "Compose cannot start shop-app-1" in owner.follow(down)
    owner.compose("down -v", check=False)
    assert owner.compose("up -d", check=False).code != 0
    owner.follow(*rest)


def test_a_deployment_after_compose_down_stops_at_the_folders(owner):
    owner.compose("stop && docker compose cp app:/state state && docker compose down")
    outdated = owner.type(MOVE, code=1)
    owner.manager.exec("docker volume rm shop.uploads shop_app.1.state")
    for refusal in (outdated, owner.type(MOVE, code=1)):
        assert "move-without:app:/uploads" in refusal and "move-without:app:/state" in refusal
    owner.compose("create && docker compose cp state/. app:/state && docker compose up -d")


def test_the_uninstall_leaves_the_shop_running(owner):
    play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")
