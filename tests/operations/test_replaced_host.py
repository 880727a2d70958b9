"""A host of the tutorial's cluster is lost with the database. One command brings the site back.

The tests share one cluster and build on each other.
"""

from __future__ import annotations

import json

import pytest

from tests.support.disasters import NotesCluster, notes_cluster
from tests.support.labkit import Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(3600)]

KEY = "/etc/ssh/ssh_host_ed25519_key"


@pytest.fixture(scope="module")
def notes(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> NotesCluster:
    return notes_cluster(lab, tmp_path_factory.mktemp("notes"), database_on="host3")


def hosts(notes: NotesCluster) -> dict[str, dict]:
    return {node["hostname"]: node for node in notes.run("swarm host ls --json").json}


def remembered(notes: NotesCluster) -> set[str]:
    return set(notes.run("swarm cluster ls --json").json[0]["managers"])


def reinstall(notes: NotesCluster, name: str) -> str:
    """Give a host an empty disk and a new ssh host key, which its user does not know. Returns the key's fingerprint."""
    known = notes.lab.home.known_hosts.read_text()
    notes.renew(name)
    host = notes.lab.host(name)
    host.exec(f"rm -f /etc/ssh/ssh_host_*; ssh-keygen -q -N '' -t ed25519 -f {KEY}; systemctl try-restart ssh")
    notes.lab.home.known_hosts.write_text(known)
    return host.exec(f"ssh-keygen -l -f {KEY}.pub").out.split()[1]


def test_one_command_replaces_a_reinstalled_host(notes: NotesCluster) -> None:
    notes.living().docker("node update --label-add disk=ssd host3")
    before, managers = hosts(notes)["host3"], remembered(notes)
    fingerprint = reinstall(notes, "host3")
    known = notes.lab.home.known_hosts.read_text()

    refused = notes.run("swarm host replace host3 --yes", code=1)
    assert fingerprint in refused.out and "--host-key" in refused.err
    assert notes.lab.home.known_hosts.read_text() == known and hosts(notes)["host3"]["role"] == "manager"

    done = notes.run(f"swarm host replace host3 --yes --host-key {fingerprint}")
    assert "Volume notes_data goes to the new host, from backup" in done.out and "all services run." in done.out
    notes.check("host1", "host2", "host3")
    after = hosts(notes)["host3"]
    assert after["id"] != before["id"] and after["reachability"] == "reachable" and after["labels"] == before["labels"]
    assert notes.owner() == "host3" and remembered(notes) == managers


def lose_built_images(notes: NotesCluster, *names: str) -> None:
    """Leave these hosts without the project's builds, as if only lost hosts had had them."""
    chosen = [notes.lab.host(name) for name in names]
    for host in chosen:  # an agent that runs would give the others new copies
        host.exec("systemctl stop swarm-agent.socket swarm-agent")
        if containers := host.engine("ps --all --quiet").lines:
            host.engine("rm", "--force", *containers)
        kept = set(host.engine("images --quiet --no-trunc --filter reference=postgres --filter reference=python").lines)
        built = [it for it in dict.fromkeys(host.engine("images --quiet --no-trunc").lines) if it not in kept]
        host.engine("rmi", "--force", *built, check=False)
        host.exec("rm -rf /var/lib/swarm-agent/images/spares")
    for host in chosen:
        host.exec("systemctl start --no-block swarm-agent.socket swarm-agent")
    eventually(lambda: all(host.docker("node ls", check=False).code == 0 for host in chosen), 120)


def test_another_server_takes_over_constraints_and_a_deployment_brings_lost_images_back(notes: NotesCluster) -> None:
    first = notes.lab.host("host1")
    first.docker("service update --detach --constraint-add node.hostname==host3 notes_db")
    notes.renew("host4", installed=True)
    notes.lose("host3")
    lose_built_images(notes, "host1", "host2")

    said = notes.agree(f"swarm host replace host3 {notes.servers('host4')}")
    assert "Project notes needs `swarm deploy`" in said and "not all services run yet" in said
    placement = json.loads(first.docker("service inspect notes_db").out)[0]["Spec"]["TaskTemplate"]["Placement"]
    assert placement["Constraints"] == ["node.hostname==host4"]
    notes.run("swarm deploy")
    notes.check("host1", "host2", "host4")
    assert remembered(notes) == {f"ssh://{notes.servers(name)}" for name in ("host1", "host2", "host4")}
    assert "host3" not in (notes.config / "swarm" / "clusters" / "default" / "inventory.yml").read_text()
