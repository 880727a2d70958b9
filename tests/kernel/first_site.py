"""A new user follows docs/start/first-site.md on a server with cgroup v2, IPVS and 1 GB of memory.

Then a backup is restored, the server reboots, and memory runs out. The tests are the steps of one story.
`make test-release PART=test-first-site` runs it on this machine, and its name keeps other runs from collecting it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.bench.virtual_lab import VirtualHost
from tests.support import stand_ins
from tests.support.labkit import ROOT, Home
from tests.support.new_user import FIRST_SITE, User
from tests.support.virtual_server import FLEET, PATIENCE, boot_server, keep_clock_set, reboot
from tests.support.waiting import eventually

pytestmark = [pytest.mark.story, pytest.mark.timeout(3600)]

LEAKING_PROJECT = """\
x-leak: &leak
  image: python:3.13-alpine
  command: [sh, -c, 'mkfifo /tmp/begin; cat /tmp/begin; exec python -c "[bytearray(1 << 20) for _ in range(2000)]"']
  restart: always
services:
  limited: {<<: *leak, mem_limit: 32m}
  unlimited: {<<: *leak}
"""
GREEDY_DOCKERFILE = """\
FROM python:3.13-alpine
RUN python -c "[bytearray(1 << 20) for _ in range(2000)]"
"""
DEPLOY = f"swarm deploy --timeout {2 * PATIENCE}"
PAGE = ["My notes", "- buy milk"]


@pytest.fixture(scope="module")
def server() -> Iterator[VirtualHost]:
    with boot_server(journal=ROOT / "tests" / "output" / "first_site" / "host1.log") as server:
        yield server


@pytest.fixture(scope="module")
def owner(server: VirtualHost) -> Iterator[User]:
    with ExitStack() as cleanup:
        user = User([server], cleanup)
        user.become_owner(FLEET.key, FLEET.known_hosts)
        yield user


def read_page(owner: User) -> list[str]:
    return owner.reader.type("notes --max-time 60").splitlines()


def list_site_containers(server: VirtualHost) -> set[str]:
    return set(server.exec("docker ps --quiet --filter name=notes_", timeout=PATIENCE).lines)


def test_init_sets_up_the_server(server: VirtualHost, owner: User) -> None:
    owner.follow(FIRST_SITE["Install the command"])
    with keep_clock_set(server):
        owner.follow(FIRST_SITE["Set up the server"])
    cgroups = server.exec("docker info --format '{{.CgroupVersion}} {{.CgroupDriver}}'", timeout=PATIENCE).out
    assert cgroups == "2 systemd"


def test_buildkit_builds_the_site_and_ipvs_balances_it(server: VirtualHost, owner: User) -> None:
    with server.forward_sockets():
        stand_ins.load_into_engine(Home(ROOT), server.socket("engine.sock"))
    owner.values["swarm deploy"] = DEPLOY
    owner.follow(FIRST_SITE["Deploy the application"] + FIRST_SITE["Open the site"])
    assert "buildkit" in server.exec("docker history --format {{.Comment}} notes-web", timeout=PATIENCE).out
    assert server.exec("ipvsadm --list --numeric", timeout=PATIENCE).out.count("Masq") >= 2


def test_the_site_is_updated(owner: User) -> None:
    owner.follow(FIRST_SITE["Change it"])


def test_a_backup_is_restored(owner: User) -> None:
    owner.reader.type("swarm volume backup notes_data")
    assert owner.reader.type("notes -d 'after the backup'") == "saved\n"
    owner.reader.type("swarm volume restore notes_data --yes")
    eventually(lambda: read_page(owner) == PAGE, PATIENCE, every=5)


def test_the_site_returns_after_a_plain_reboot(server: VirtualHost, owner: User) -> None:
    reboot(server)
    eventually(lambda: read_page(owner) == PAGE, PATIENCE, every=5)
    last_start = owner.reader.type("swarm logs db --grep 'database system was'").splitlines()[-1]
    assert "was shut down" in last_start
    eventually(lambda: owner.reader.type("swarm status --check"), PATIENCE, every=5)


def test_a_greedy_build_fails_alone(server: VirtualHost, owner: User) -> None:
    containers = list_site_containers(server)
    owner.laptop.write("greedy/compose.yaml", "services: {app: {build: .}}")
    owner.laptop.write("greedy/Dockerfile", GREEDY_DOCKERFILE)
    assert "memory limit of" in owner.reader.type("(cd ~/greedy && swarm deploy)  # fails")
    assert (read_page(owner), list_site_containers(server)) == (PAGE, containers)


def test_leaking_tasks_are_killed_alone_and_each_cause_is_named(server: VirtualHost, owner: User) -> None:
    containers = list_site_containers(server)
    owner.laptop.write("leak/compose.yaml", LEAKING_PROJECT)
    owner.reader.type(f"cd ~/leak && {DEPLOY}")
    # In the other order, the recent kill at a limit would hide the second cause.
    for service, cause in (("unlimited", '"host-memory"'), ("limited", '"memory-limit"')):
        owner.reader.type(f"swarm exec --detach {service} tee /tmp/begin")
        explain = f"swarm explain {service} --json"
        eventually(lambda cause=cause, explain=explain: cause in owner.reader.type(explain), PATIENCE, every=5)
    assert (read_page(owner), list_site_containers(server)) == (PAGE, containers)
