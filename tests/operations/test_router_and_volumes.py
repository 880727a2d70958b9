"""The playbooks turn the router on and off, and look after managed volumes."""

import json

import pytest

from tests.support import deploying
from tests.support.clusterkit import create, running
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.ends_lab, pytest.mark.timeout(1500)]

ON = ("-e", "swarm_router=true")
OFF = ("-e", "swarm_router=false")
UNIT = "/etc/systemd/system/swarm-router.service"


@pytest.fixture
def first(lab):
    return deploying.project_cluster(lab)


def said(played):
    """The output as one line, because Ansible wraps long lines at arbitrary places."""
    return " ".join(played.stdout.split())


def main_pid(host, unit):
    return host.exec(f"systemctl show --value -p MainPID {unit}").out


def module(folder, name, /, *options, check=True, **arguments):
    """Run one module on the manager."""
    playbook = folder / "module.yml"
    task = {f"swarm.cluster.{name}": arguments}
    playbook.write_text(json.dumps([{"hosts": "host1", "gather_facts": False, "tasks": [task]}]))
    return play(str(playbook), "-v", *options, check=check)


def test_the_router_comes_and_goes_beside_the_operators_haproxy(lab, first):
    first.exec("systemctl start haproxy")
    own = main_pid(first, "haproxy")
    settings = {"swarm_cluster_settings": {"access_log": True, "trusted_proxies": ["192.0.2.0/28"]}}
    turn_on = ("site.yml", "--limit", "host1", *ON, "-e", json.dumps(settings))
    play(*turn_on)
    assert first.docker("node ls --filter node.label=swarm.http.router --format {{.Hostname}}").out == "host1"
    assert lab.host("host2").exec(f"curl -s -o /dev/null -w '%{{http_code}}' http://{first.address}/").out == "404"
    assert "192.0.2.0/28" in first.exec("swarmctl route set").out
    assert play(*turn_on).changed == {"host1": 0}

    play("site.yml", "--limit", "host1")  # a forgotten variable is no order
    assert first.docker("node ls -q --filter node.label=swarm.http.router").out and first.exec(f"ls {UNIT}").out

    play("site.yml", "--limit", "host1", *OFF)
    assert first.docker("node ls -q --filter node.label=swarm.http.router").out == ""
    assert first.exec(f"ls {UNIT}; ss -Hltn sport = :443", check=False).out == ""
    eventually(lambda: first.exec("grep -rls 'PRIVATE KEY' /run/swarm-router", check=False).out == "")
    assert main_pid(first, "haproxy") == own != "0"


def test_ufw_admits_the_router_but_the_operators_rule_stays_in_force(lab, first):
    second, url = lab.host("host2"), f"://{lab.host('host2').address}/"
    for rule in ("22", "7946", "from 192.0.2.9 to any port 443"):
        second.exec(f"ufw allow {rule}")
    second.exec("ufw --force enable")
    rules = second.exec("ufw show added").out
    play("site.yml", "--limit", "host2", *ON)
    assert first.exec(f"curl -s -m 60 http{url}", check=False).code == 0
    assert first.exec(f"curl -sk -m 3 https{url}", check=False).code == 28  # a timeout
    assert play("site.yml", "--limit", "host2", *ON).changed["host2"] == 0
    play("site.yml", "--limit", "host2", *OFF)
    assert second.exec("ufw show added | grep -v swarm-cluster").out == rules


def test_preflight_names_what_holds_the_routers_ports(lab, first):
    create(first, "old", "--detach", "--publish", "443:443")
    eventually(lambda: "443/tcp" in first.exec("swarmctl mesh").out)
    first.exec("systemd-run --quiet --unit=squatter python3 -m http.server 80")
    eventually(lambda: first.exec("ss -Hltn sport = :80").out)
    refused = play("site.yml", "--limit", "host1", *ON, check=False)
    assert "80/tcp is in use by python3" in said(refused) and "a service publishes 443/tcp" not in said(refused)
    assert refused.returncode and first.exec(f"test -e {UNIT}", check=False).code
    play("site.yml", "--limit", "host1", "--tags", "preflight")


def note(host, volume):
    return host.exec(f"cat /var/lib/docker/volumes/{volume}/_data/note").out


def test_volumes_move_with_the_playbooks_and_keep_their_node_in_the_cluster(lab, first, tmp_path):
    command = ("sh", "-c", "test -e /d/note || hostname > /d/note; exec sleep 1d")
    create(first, "db", "--mount", "source=kept,target=/d", command=command)
    written = note(lab.host(running(first, "db")[0]["node"]), "kept")
    module(tmp_path, "swarm_volume", name="kept", node="host2")
    assert note(lab.host("host2"), "kept") == written
    assert module(tmp_path, "swarm_volume", "--check", name="kept", node="host3").changed == {"host1": 1}
    assert module(tmp_path, "swarm_volume", name="kept", node="host2").changed == {"host1": 0}

    create(first, "cache", "--constraint", "node.hostname==host2")
    refused = play("playbooks/drain.yml", "-e", "swarm_node=host2", check=False)
    assert refused.returncode and "cache stops" in said(refused) and running(first, "cache")
    play("playbooks/drain.yml", "-e", "swarm_node=host2", "-e", "swarm_drain_accept=service")
    [task] = running(first, "db")
    assert task["node"] != "host2" and note(lab.host(task["node"]), "kept") == written

    module(tmp_path, "swarm_volume", name="kept", node="host3")
    first.docker("service rm db cache")
    refused = play("playbooks/remove_node.yml", "-e", "swarm_node=host3", check=False)
    assert refused.returncode and "still owns the volumes kept" in said(refused)
    assert "Swarm: active" in lab.host("host3").docker("info").out
    play("playbooks/remove_node.yml", "-e", "swarm_node=host3", "-e", "swarm_abandon_volumes=true")
    assert "host3" not in first.docker("node ls").out and note(lab.host("host3"), "kept") == written
