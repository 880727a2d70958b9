"""Three managers on three hosts: leadership, membership changes, and each way in which a manager can fail."""

from __future__ import annotations

import pytest

from tests.support.clusterkit import cluster, nodes, running, task_containers
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def hosts(lab: Lab) -> list[Host]:
    """host1, host2 and host3, all managers of one cluster that runs `web`."""
    first, *others = lab
    first.docker("swarm", "init", "--advertise-addr", first.address)
    token = first.docker("swarm join-token -q manager").out
    for host in others:
        assert host.docker("swarm", "join", "--token", token, f"{first.address}:2377").out == (
            "This node joined a swarm as a manager."
        )
    first.docker("service create --detach --name web --replicas 3 alpine sleep 1d")
    return [first, *others]


@pytest.fixture(autouse=True)
def whole(lab: Lab) -> None:
    """Undo injected faults after each test."""
    yield
    lab.restore()


def manager_status(host: Host) -> dict[str, str]:
    """Host name → Leader, Reachable, Unreachable or nothing."""
    return {node["Hostname"]: node["ManagerStatus"] for node in nodes(host)}


def leader(hosts: list[Host]) -> Host:
    """The leader, according to the first running host."""

    def found() -> Host | None:
        for host in hosts:
            if host.state == "running":
                leaders = [name for name, status in manager_status(host).items() if status == "Leader"]
                return next((host for host in hosts if host.name in leaders), None)
        return None

    return eventually(found)


def all_well(hosts: list[Host]) -> None:
    eventually(lambda: sorted(manager_status(hosts[0]).values()) == ["Leader", "Reachable", "Reachable"], timeout=60)


def test_every_manager_answers_the_same(hosts):
    all_well(hosts)
    said = [sorted((n["ID"], n["ManagerStatus"]) for n in nodes(host)) for host in hosts]
    assert said[0] == said[1] == said[2]
    assert "Managers: 3" in hosts[2].docker("info").out


def test_every_manager_takes_writes_and_shows_them_at_once(hosts):
    for number, host in enumerate(hosts):
        host.docker(f"service create --detach --name via{number} --replicas 0 alpine")
        for other in hosts:
            assert f"via{number}" in other.docker("service ls --format {{.Name}}").lines
    hosts[0].docker("service rm via0 via1 via2")


@pytest.mark.parametrize("accident", ["killed agent", "power", "frozen", "cut off"])
def test_another_manager_leads_when_the_leader_is_lost(lab, hosts, accident):
    all_well(hosts)
    old = leader(hosts)
    survivor = next(host for host in hosts if host is not old)
    survivor.docker(f"service create --detach --name before --replicas 0 --label lost-by={accident.split()[0]} alpine")
    if accident == "killed agent":
        old.exec("kill -9 $(systemctl show --property MainPID --value swarm-agent)")
    elif accident == "power":
        old.kill()
    elif accident == "frozen":
        old.freeze()
    else:
        lab.cut(old.name)
    survivor.docker("service update --detach --label-add seen=yes before", timeout=30)
    labels = survivor.docker("service inspect before").json[0]["Spec"]["Labels"]
    assert labels == {"lost-by": accident.split()[0], "seen": "yes"}
    lab.restore()
    all_well(hosts)
    assert old.docker("service inspect before").json[0]["Spec"]["Labels"] == labels
    old.docker("service rm before")
    eventually(lambda: len(running(hosts[0], "web")) == 3)


def test_a_restarted_agent_answers_for_the_cluster_at_once(hosts):
    all_well(hosts)
    for host in hosts:
        host.exec("systemctl restart swarm-agent")
        assert host.docker("info --format {{.Swarm.LocalNodeState}}").out == "active"
        assert len(nodes(host)) == 3
    all_well(hosts)


def test_demoting_and_promoting(hosts):
    all_well(hosts)
    assert hosts[0].docker("node demote host3").out == "Manager host3 demoted in the swarm."
    eventually(lambda: manager_status(hosts[0])["host3"] == "")
    eventually(lambda: "Is Manager: false" in hosts[2].docker("info").out)
    refused = hosts[2].docker("node ls", check=False)
    assert "Worker nodes can't be used to view or modify cluster state." in refused.err
    assert hosts[0].docker("node promote host3").out == "Node host3 promoted to a manager in the swarm."
    all_well(hosts)
    eventually(lambda: "Is Manager: true" in hosts[2].docker("info").out)


def test_a_leader_can_demote_itself(hosts):
    all_well(hosts)
    old = leader(hosts)
    others = [host for host in hosts if host is not old]
    old.docker(f"node demote {old.name}")
    eventually(lambda: manager_status(others[0])[old.name] == "")
    assert leader(others) in others
    others[0].docker(f"node promote {old.name}")
    all_well(hosts)


def test_a_drained_leader_hands_over(hosts):
    all_well(hosts)
    old = leader(hosts)
    old.docker(f"node update --availability drain {old.name}")
    eventually(lambda: manager_status(old)[old.name] == "Reachable")
    assert leader(hosts) is not old
    old.docker(f"node update --availability active {old.name}")
    all_well(hosts)


def test_a_manager_cannot_be_removed(hosts):
    refused = hosts[0].docker("node rm --force host2", check=False)
    assert refused.code == 1
    assert (
        "is a cluster manager and is a member of the raft cluster. It must be demoted to worker before" in refused.err
    )


def test_a_manager_that_the_quorum_needs_is_not_demoted(lab, hosts):
    all_well(hosts)
    hosts[2].kill()
    eventually(lambda: manager_status(hosts[0])["host3"] == "Unreachable")
    refused = hosts[0].docker("node demote host2", check=False, timeout=30)
    assert refused.code == 1
    assert "can't remove member from the raft: this would result in a loss of quorum" in refused.err
    lab.restore()
    all_well(hosts)


def test_without_a_quorum_changes_fail_and_tasks_keep_running(lab, hosts):
    all_well(hosts)
    last = hosts[0]
    # Pin a task to this host: the tasks of `web` may still be moving after the previous test.
    last.docker("service create --detach --name stays --constraint node.hostname==host1 alpine sleep 1d")
    eventually(lambda: len(running(last, "stays")) == 1)
    before = task_containers(last, "stays")
    for host in hosts[1:]:
        host.kill()

    def refusal() -> str:
        refused = last.docker("service create --detach --name never --replicas 0 alpine", check=False, timeout=60)
        assert refused.code == 1, refused
        return refused.err

    def told() -> bool:
        said = refusal()
        assert "The swarm does not have a leader. It's possible that too few managers are online." in said, said
        return True

    eventually(told, timeout=60)  # at first the manager has not noticed the loss of quorum
    assert len(before) == 1 and task_containers(last, "stays") == before
    for host in hosts[1:]:
        host.start()
    all_well(hosts)
    eventually(lambda: len(running(last, "web")) == 3)
    assert task_containers(last, "stays") == before
    last.docker("service rm stays")
    # A change that was in flight when the quorum was lost may still take effect, although it returned an error.
    last.docker("service rm never", check=False)


@pytest.mark.ends_lab
def test_force_new_cluster_recovers_from_a_lost_quorum(lab, hosts):
    all_well(hosts)
    declared = hosts[0].docker("service inspect web").json[0]["Spec"]
    for host in hosts[1:]:
        host.docker("swarm leave --force", timeout=90)
    last = hosts[0]
    addresses = ("--advertise-addr", last.address)
    last.docker("swarm", "init", "--force-new-cluster", *addresses, "--task-history-limit", "3", timeout=60)
    assert last.docker("info --format {{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}").out == "3"
    assert manager_status(last)["host1"] == "Leader"
    assert last.docker("service inspect web").json[0]["Spec"] == declared
    eventually(lambda: len(running(last, "web")) == 3)


@pytest.mark.ends_lab
def test_a_host_that_joins_waits_for_a_manager_that_does_not_answer(lab):
    first, late = cluster(lab), lab.host("host3")
    token = first.docker("swarm join-token -q worker").out
    late.docker("swarm leave")
    lab.cut("host1")
    joining = late.docker("swarm", "join", "--token", token, f"{first.address}:2377", check=False, timeout=60)
    assert joining.code == 1 and "Timeout was reached before node joined." in joining.err
    assert late.docker("info --format {{.Swarm.LocalNodeState}}").out == "pending"
    lab.heal()
    eventually(lambda: late.docker("info --format {{.Swarm.LocalNodeState}}").out == "active")
