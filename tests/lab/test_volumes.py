"""A real PostgreSQL on a managed volume takes numbered commits all the time. None is lost, and it never runs twice."""

import itertools
import json

import pytest

from tests.support import postgres
from tests.support.clusterkit import BRIEFLY, cluster, nodes, tasks
from tests.support.commits import PORT, Commits
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.ends_lab]

NAME = "ledger"  # of the service and its volume
HOME = "/var/lib/docker/swarm-volumes"


@pytest.fixture
def commits(lab, tmp_path):
    """The database runs on host2, and host1 leads."""
    postgres.build(lab.host("host1"), tmp_path / "postgres")
    first = cluster(lab)
    first.docker("swarm update --task-history-limit 100")  # the containers are the record of who ran when
    first.docker(
        f"service create --detach --name {NAME} {BRIEFLY} --label swarm.volumes=managed --restart-delay 1s"
        f" --mount source={NAME},target=/var/lib/postgresql/data --constraint node.hostname==host2"
        f" --publish mode=host,published={PORT},target={PORT} --env FSYNC=on --env POSTGRES_PASSWORD=unused"
        f" --env POSTGRES_HOST_AUTH_METHOD=trust {postgres.IMAGE}"
    )
    with Commits(lab.hosts.values()) as commits:
        commits.check(lab.host("host2"))
        update(first, "--constraint-rm", "node.hostname==host2")
        commits.check(lab.host("host2"))
        yield commits


def volume(manager):
    return json.loads(manager.exec(f"swarmctl volume inspect {NAME} --json").out)


def move(manager, *arguments, **options):
    return manager.exec("swarmctl", "volume", "move", NAME, *arguments, timeout=240, **options)


def update(manager, *options):
    manager.docker("service", "update", "--quiet", *options, NAME, timeout=180)


def status(manager, name):
    return next(node["Status"] for node in nodes(manager) if node["Hostname"] == name)


def assert_one_at_a_time(lab, at_least):
    """All hosts share one clock."""
    form = "{{.State.StartedAt}} {{.State.FinishedAt}} {{.State.Running}}"
    runs = []
    for host in lab:
        ids = host.engine(f"ps -aq --filter label=com.docker.swarm.service.name={NAME}").lines
        for line in host.engine("inspect", "--format", form, *ids).lines if ids else []:
            began, ended, runs_now = (word.rstrip("Z") for word in line.split())
            if not began.startswith("0001"):
                runs.append((began, "9999" if runs_now == "true" else ended, host.name))
    assert len(runs) >= at_least
    for earlier, later in itertools.pairwise(sorted(runs)):
        assert earlier[1] <= later[0], (earlier, later)


def test_commits_survive_a_move_an_update_and_a_drain_and_a_prune_is_noticed(lab, commits):
    first, second, third = lab
    first.exec("swarmctl image sharing off")  # so host3 cannot get the image
    assert "the tasks could not start here" in str(move(first, "host3", check=False))
    commits.check(second)
    first.exec("swarmctl image sharing on")
    move(first, "host3")
    commits.check(third)
    update(first, "--env-add", "VERSION=2")
    commits.check(third)
    first.docker("node update --availability drain host3")
    owner = lab.host(eventually(lambda: (name := volume(first)["Hostname"]) != "host3" and name, timeout=120))
    commits.check(owner)
    assert_one_at_a_time(lab, at_least=4)

    first.docker("service", "scale", "--detach", f"{NAME}=0")
    eventually(lambda: not owner.engine("ps", "-q", "--filter", f"name={NAME}").out)
    assert "swarm volume rm" in owner.docker("volume", "rm", NAME, check=False).err
    for cli in (owner.docker, owner.engine):
        cli("container prune --force")
        cli("volume prune --all --force")
        assert NAME in owner.engine("volume ls -q").lines
        eventually(lambda: owner.engine("ps -q --filter label=swarm.volumes.holder").out)
    owner.exec(f"rm -r /var/lib/docker/volumes/{NAME}/_data")
    eventually(
        lambda: owner.exec(f"docker ps -aq --filter volume={NAME} | xargs -r docker rm -f; docker volume rm {NAME}")
    )
    first.docker("service", "scale", "--detach", f"{NAME}=1")
    eventually(lambda: any("vanished" in task["error"] for task in tasks(first, NAME)))
    eventually(lambda: volume(first)["State"] == "missing")
    assert NAME not in owner.engine("volume ls -q").lines


@pytest.mark.timeout(900)
def test_commits_survive_a_cut_link_a_power_loss_and_a_leader_change(lab, commits):
    first, second, third = lab
    first.docker("node promote host2 host3")
    eventually(lambda: all(node["ManagerStatus"] in ("Leader", "Reachable") for node in nodes(first)))

    cut_off = tasks(first, NAME)[0]["id"]
    lab.cut("host2")
    eventually(lambda: status(first, "host2") == "Down")
    commits.check(second)  # the owner keeps serving
    lab.heal()
    # The host is ready a moment before it stops the task that the cluster gave up.
    eventually(lambda: any(it["current"].startswith("Running") and it["id"] != cut_off for it in tasks(first, NAME)))
    commits.check(second)

    second.kill()
    eventually(lambda: status(first, "host2") == "Down")
    assert volume(first)["State"] == "unavailable"
    second.start()
    eventually(lambda: status(first, "host2") == "Ready")
    commits.check(second)

    # The leader loses its power during a move, which then ends on either host.
    leader = lab.host(next(node["Hostname"] for node in nodes(first) if node["ManagerStatus"] == "Leader"))
    target = third if leader is not third else first
    move(leader, target.name, "--detach")
    leader.kill()
    eventually(lambda: status(target, leader.name) == "Down")
    leader.start()
    eventually(lambda: status(target, leader.name) == "Ready" and not volume(target).get("Move"), timeout=180)
    commits.check(lab.host(volume(target)["Hostname"]))
    move(target, target.name)
    commits.check(target)
    assert_one_at_a_time(lab, at_least=3)


def test_a_move_to_a_full_disk_fails_and_the_database_keeps_running(lab, commits):
    first, second, third = lab
    agent = "nsenter --mount --target $(systemctl show --value -p MainPID swarm-agent)"
    third.exec(f"mkdir -p {HOME}/moves && {agent} mount -t tmpfs -o size=10m full {HOME}/moves")
    try:
        refused = move(first, "host3", check=False)
    finally:
        third.exec(f"{agent} umount --lazy {HOME}/moves")
    assert refused.code == 1
    assert "not enough free space" in str(refused)
    commits.check(second)
    move(first, "host3")
    commits.check(third)
