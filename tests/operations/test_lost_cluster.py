"""The tutorial's cluster loses the database's host, and `swarm host replace` brings the site back.

Then all hosts are lost, and `swarm restore` brings the cluster back from a real S3 server.
Two servers replace three. One has an old name and address, and the other has neither. The user's machine still
remembers the lost cluster. The tests are the steps of one story.
"""

from __future__ import annotations

import pytest

from tests.support.disasters import VOLUME, NotesCluster, notes_cluster
from tests.support.labkit import Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(3000)]

OLD, NEW = ("host1", "host2", "host3"), ("host2", "host4")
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


@pytest.fixture(scope="module")
def repository(notes: NotesCluster) -> str:
    for name in ("host1", "host3"):  # the new name succeeds one of them
        notes.living().docker(f"node update --label-add disk=fast {name}")
    for name in ("anna", "bert"):
        notes.run(f"ssh-keygen -q -N '' -t ed25519 -f {name}")
        notes.run(f"swarm access add {name} --key {name}.pub --role view --stack notes")
    repository = notes.keep_offsite()
    saved_at = copies(notes)["_state"]["Last"]["Time"]
    notes.run("swarm access rm bert")
    eventually(lambda: copies(notes)["_state"]["Last"]["Time"] > saved_at, 300, every=1)
    # The volume's last backup is newer than the state's, as on any night.
    notes.back_up()
    notes.write()
    newest = notes.run(f"swarm volume backups {VOLUME} --json").json["Snapshots"][0]["Time"]
    eventually(lambda: copies(notes)[VOLUME]["Last"]["Time"] == newest, 300, every=1)
    notes.renew("host4")
    return repository


def copies(notes: NotesCluster) -> dict[str, dict]:
    return {copy["Volume"]: copy for copy in notes.run("swarm offsite status --json").json["Copies"]}


def restore(notes: NotesCluster, repository: str, *names: str) -> str:
    return f"swarm restore {repository} {notes.servers(*names)} --keys-file s3.keys --password-file cluster.key --yes"


def test_it_refuses_while_the_original_runs(notes: NotesCluster, repository: str) -> None:
    refused = notes.run(restore(notes, repository, "host4"), code=1).err
    assert "its manager host1 answers" in refused and "--trial" in refused
    assert notes.lab.host("host4").docker("info --format {{.Swarm.LocalNodeState}}").out == "inactive"
    assert [cluster["name"] for cluster in notes.run("swarm cluster ls --json").json] == ["default"]


def test_one_command_brings_the_last_backup_back(notes: NotesCluster, repository: str) -> None:
    notes.lose(*OLD)
    notes.renew("host2", installed=True)
    for name in NEW:
        notes.lab.host(name).engine("rmi postgres:17-trixie")
    said = notes.agree(restore(notes, repository, *NEW).removesuffix(" --yes"))
    assert "host replace" not in said and "may be missing" not in said and "NOT restored" not in said
    assert f"Volume {VOLUME} gets backup" in said and "Project notes needs `swarm deploy`" in said
    assert f"Point notes.test to {notes.lab.host('host2').address}, {notes.lab.host('host4').address}" in said
    assert "Access key anna can log in" in said and "bert" not in said
    assert "no: image lost" in notes.run("swarm history").out
    assert "docker save postgres:17-trixie | swarm docker load" in notes.run("swarm deploy", code=1).err
    notes.give_images([notes.lab.host(NEW[0])])
    notes.run("swarm deploy")
    notes.check(*NEW)
    assert "fast" in [node["labels"].get("disk") for node in notes.run("swarm host ls --json").json]


def test_the_backups_are_on_again(notes: NotesCluster, repository: str) -> None:
    restored_at = min(
        notes.living().docker("node inspect --format '{{json .CreatedAt}}'" + f" {it}").json for it in NEW
    )

    def are_new() -> bool:
        return all(copy["State"] == "ok" and copy["Last"]["Time"] > restored_at for copy in copies(notes).values())

    eventually(are_new, 300, every=1)


def test_it_refuses_servers_of_a_living_cluster(notes: NotesCluster, repository: str) -> None:
    assert "these servers are in a cluster" in notes.run(restore(notes, repository, *NEW), code=1).err
    notes.check(*NEW)
