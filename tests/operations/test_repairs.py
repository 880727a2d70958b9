"""site.yml repairs what happens to virtual machines: one is cloned, the only manager gets a new address, or all
were off for months."""

from __future__ import annotations

import datetime
import json

import pytest

from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority
from tests.lab.test_moving import elsewhere, readdress
from tests.support.clusterkit import cluster, create, nodes, task_containers
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.ends_lab, pytest.mark.timeout(600)]


@pytest.fixture
def first(lab):
    return cluster(lab)


def ids(manager):
    return {node["Hostname"]: node["ID"] for node in nodes(manager)}


def all_ready(manager):
    return [node["Status"] for node in nodes(manager)] == ["Ready"] * 3


def test_a_clone_gets_its_own_identity_and_the_original_keeps_its_task(lab, first):
    original, clone = lab.host("host2"), lab.host("host3")
    clone.docker("swarm leave")
    first.docker("node rm --force host3")
    create(first, "kept", "--constraint", "node.hostname==host2")
    before, task = ids(first), task_containers(original, "kept")
    state = original.exec("tar --create --directory /var/lib swarm-agent | base64").out
    clone.exec("systemctl stop swarm-agent && rm -r /var/lib/swarm-agent")
    clone.exec("base64 --decode | tar --extract --directory /var/lib && systemctl start swarm-agent", stdin=state)
    eventually(lambda: "clone" in clone.docker("info --format {{.Swarm.Error}}").out, timeout=60)

    play("site.yml", "--tags", "cluster")

    eventually(lambda: all_ready(first))
    assert ids(first).items() > before.items() and len(set(ids(first).values())) == 3
    assert task_containers(original, "kept") == task and not task_containers(clone, "kept")


def test_workers_find_the_only_manager_at_its_new_address(lab, first, tmp_path):
    before = ids(first)
    for host in lab:
        host.exec("systemctl stop swarm-agent")
    readdress(first, elsewhere(first))
    for host in lab:
        host.exec("systemctl start swarm-agent")
    corrected = {"ansible_host": elsewhere(first), "ansible_ssh_extra_args": f"-o HostKeyAlias={first.address}"}
    (tmp_path / "moved.json").write_text(json.dumps({"managers": {"hosts": {"host1": corrected}}}))

    play("site.yml", "-i", str(tmp_path / "moved.json"))

    eventually(lambda: all_ready(first))
    assert ids(first) == before
    eventually(lambda: first.docker("node inspect host1 --format {{.Status.Addr}}").out == elsewhere(first))
    create(first, "everywhere", "--mode", "global")
    assert all(task_containers(host, "everywhere") for host in lab)


def expire(host, root):
    """Give a stopped agent the certificate that it would have after 100 days without power."""
    folder = "/var/lib/swarm-agent/certificates"
    key, cert = (host.exec(f"cat {folder}/{name}").out for name in ("node.key", "node.crt"))
    issued = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=100)
    request, identity = authority.new_signing_request(key), authority.identity_of_pem(cert)
    host.exec(f"cat > {folder}/node.crt", stdin=root.issue(request, identity, issued, datetime.timedelta(days=90)))


def test_workers_return_with_their_volumes_after_all_certificates_have_expired(lab, first, tmp_path):
    root, worker = Authority.create(datetime.datetime.now(datetime.UTC)), lab.host("host2")
    (tmp_path / "cert").write_text(root.cert)
    (tmp_path / "key").write_text(root.key)
    first.docker(f"swarm ca --rotate --quiet --ca-cert {tmp_path}/cert --ca-key {tmp_path}/key", timeout=60)
    volume = ("--label", "swarm.volumes=managed", "--mount", "source=records,target=/data")
    create(first, "db", "--constraint", "node.hostname==host2", "--restart-delay", "1s", *volume)
    before, [task] = ids(first), task_containers(worker, "db")
    worker.engine("exec", task, "sh", "-c", "echo kept > /data/record")
    for host in lab:
        host.exec("systemctl stop swarm-agent.socket swarm-agent")
        expire(host, root)
    worker.engine("kill", task)
    for host in lab:
        host.exec("systemctl start swarm-agent.socket swarm-agent")
    assert first.docker("info --format {{.Swarm.LocalNodeState}}").out == "active"
    assert "certificates have expired" in worker.exec("swarmctl status", check=False).out

    assert "replaced the expired certificate" in play("site.yml", "--tags", "cluster", "--check", "-v").stdout
    assert worker.docker("info --format {{.Swarm.LocalNodeState}}").out == "error"
    play("site.yml")

    eventually(lambda: all_ready(first))
    assert ids(first) == before
    [task] = eventually(lambda: task_containers(worker, "db"), timeout=60)
    assert worker.engine("exec", task, "cat", "/data/record").out == "kept"
