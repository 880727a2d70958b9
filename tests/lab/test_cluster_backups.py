"""A host is lost for good, and all that remains are the backups that the other hosts keep."""

import re

import pytest
import yaml

from tests.support import clusterkit
from tests.support.clusterkit import task_containers
from tests.support.faults import WAIT
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.ends_lab, pytest.mark.timeout(1800)]

HOME = "/var/lib/docker/swarm-volumes"
PASSWORD = "password-of-the-lab\n"
LABELS = [f"--label=swarm.{it}" for it in ("volumes=managed", "backup.repository=cluster", "backup.password=password")]


def ctl(host, command, **options):
    return host.exec(f"swarmctl {command} </dev/null", timeout=400, **options)


def states(manager):
    return {node["Hostname"]: node["Status"] for node in clusterkit.nodes(manager)}


def backup_hosts(manager, command):
    return {copy["Hostname"] for copy in ctl(manager, f"{command} --json").json["Copies"]}


@pytest.fixture
def first(lab):
    """The only manager, with autolock, state backups and the volume `lostdata`."""
    first = clusterkit.cluster(lab)
    first.docker("swarm update --autolock")
    first.docker("secret create password -", stdin=PASSWORD)
    first.docker("node update --label-add data=yes host1")
    options = ["--constraint=node.labels.data==yes", "--mount=src=lostdata,dst=/data", *LABELS]
    clusterkit.create(first, "db", *options)
    clusterkit.create(first, "web", "--constraint=node.hostname==host3")
    ctl(first, "state set --repository cluster --password password")
    first.engine("exec", *task_containers(first, "db"), "sh", "-c", "echo rows > /data/file")
    ctl(first, "volume backup lostdata")  # the state backup does not know of this one
    return first


def restore(tmp_path, *options):
    (tmp_path / "key").write_text(PASSWORD)
    given = f"swarm_backup_repository=cluster swarm_backup_key_file={tmp_path}/key"
    told = play("playbooks/restore.yml", "-e", given, *options).stdout
    assert re.search(r"State backup \w{8} is \d+ \w+ old", told) and PASSWORD.strip() not in told
    return told


def rows(host):
    return [host.engine("exec", it, "cat", "/data/file").out for it in task_containers(host, "db")]


def test_a_new_machine_replaces_the_only_manager_and_a_peer_is_removed(lab, first, tmp_path):
    unlock_key, web = first.docker("swarm unlock-key -q").out, task_containers(lab.host("host3"), "web")
    first.exec("systemctl stop swarm-agent; docker ps -aq | xargs -r docker rm -f; docker volume rm lostdata")
    first.exec(f"rm -rf {HOME} /var/lib/swarm-agent/*")
    first.kill()
    first.start()
    eventually(lambda: "Swarm: inactive" in first.docker("info").out)

    restore(tmp_path)
    eventually(lambda: list(states(first).values()) == ["Ready"] * 3, WAIT)
    assert task_containers(lab.host("host3"), "web") == web
    assert rows(first) == []
    ctl(first, "volume restore lostdata --yes")
    eventually(lambda: rows(first) == ["rows"], WAIT)

    first.exec("systemctl restart swarm-agent")
    eventually(lambda: "Swarm: locked" in first.docker("info").out)
    first.docker("swarm unlock", stdin=unlock_key)
    eventually(lambda: list(states(first).values()) == ["Ready"] * 3, WAIT)
    ctl(first, "state backup")
    assert len(ctl(first, "state backups --json").json["Snapshots"]) >= 2

    first.docker("service rm web")
    (peer,) = backup_hosts(first, "volume backups lostdata") - {"host1"}
    play("playbooks/remove_node.yml", "-e", f"swarm_node={peer}")
    assert (
        backup_hosts(first, "volume backups lostdata")
        == backup_hosts(first, "state backups")
        == lab.hosts.keys() - {peer}
    )


def test_a_worker_replaces_the_only_manager_and_a_recovery_names_a_lost_image(lab, first, tmp_path):
    second = lab.host("host2")
    first.kill()
    second.docker("swarm leave --force", timeout=120)
    assert "host1 may keep a newer backup" in restore(tmp_path, "-e", "swarm_restore_host=host2")
    inventory = yaml.safe_load(lab.home.inventory.read_text())
    groups = inventory["all"]["children"]
    groups["managers"]["hosts"] = {"host2": groups["workers"]["hosts"].pop("host2")}
    lab.home.inventory.write_text(yaml.safe_dump(inventory))
    play("site.yml")
    # The restored state lists host3 as ready for a while, also without a session.
    known = lab.host("host3").docker("info", "--format", "{{json .Swarm.RemoteManagers}}").json
    assert [it["Addr"] for it in known] == [f"{second.address}:2377"]
    clusterkit.create(second, "later", "--constraint=node.hostname==host3")
    eventually(lambda: states(second) == {"host1": "Down", "host2": "Ready", "host3": "Ready"}, WAIT)

    second.docker("node update --label-add data=yes host2")
    second.docker("service update --detach --no-resolve-image --image 127.0.0.1:1/gone db")
    failed = ctl(second, "volume recover host1 --yes", check=False)
    assert failed.code == 1 and "lostdata: recovered on host2" in failed.out and "/gone" in failed.err, failed
    second.docker("service update --detach --no-resolve-image --image alpine db")
    eventually(lambda: rows(second) == ["rows"], WAIT)


def test_a_proof_gets_an_image_that_no_registry_has_from_another_host(lab, first):
    first.engine("build --tag proved -", stdin="FROM alpine\nRUN touch /built\n")
    command = "--label-add=swarm.backup.verify_command=test -f /built && grep rows /data/file"
    first.docker("service", "update", "--no-resolve-image", "--image=proved", command, "db", timeout=120)
    (peer,) = eventually(lambda: backup_hosts(first, "volume backups lostdata") - {"host1"})
    assert not lab.host(peer).engine("images --quiet proved").out
    first.docker(f"node update --label-add data=yes {peer}")
    assert "checked" in ctl(first, f"volume verify lostdata --node {peer}").out
