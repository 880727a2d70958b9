"""`swarm host reboot` and reboot.yml on three managers behind a floating address. The tests share one cluster."""

import json
import ssl
import threading
from contextlib import contextmanager

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.hosts import refresh_sockets

from tests.support import failover
from tests.support.failover import floating
from tests.support.faults import WAIT
from tests.support.playbooks import play
from tests.support.routers import ask
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(1800)]

DROP_INS = "/etc/systemd/system/swarm-agent.service.d"
COMPOSE = """
name: site
services:
  web:
    image: whoami
    deploy: {replicas: 3, labels: {swarm.http.host: web.test}, update_config: {monitor: 1s}}
"""


@pytest.fixture(scope="module")
def user(lab, tmp_path_factory):
    user = failover.initialized(lab, tmp_path_factory.mktemp("user"))
    user.write("compose.yaml", COMPOSE)
    user.type("swarm deploy")
    return user


@pytest.fixture(autouse=True)
def sockets(lab):
    """The lab's links to a host's sockets end with its boot."""
    yield
    for host in lab:
        host.start()


def boots(lab):
    refresh_sockets(lab.home)  # commands reach a host through its first process, which a reboot replaces
    return {host.name: host.exec("cut -d ' ' -f 22 /proc/1/stat").out for host in lab}


def rebooted(lab, before):
    return [name for name, boot in boots(lab).items() if boot != before[name]]


def hosts(user, key):
    return {node["hostname"]: node[key] for node in json.loads(user.type("swarm host ls --json"))}


def playbook(user, name, *options, **how):
    inventory = f"{user.variables['XDG_CONFIG_HOME']}/swarm/clusters/lab/inventory.yml"
    return play(f"playbooks/{name}.yml", "-i", inventory, *options, **how).stdout


def docker(host, line):
    return host.exec(f"docker --context swarm {line}", timeout=WAIT).out


@contextmanager
def visitors(lab, trust):
    """Yield the outcomes of two clients that open a connection for each request, and repeat none."""
    outcomes, over, entrance = [], threading.Event(), floating(lab)

    def visit():
        while not over.wait(0.05):
            try:
                outcomes.append(bool(ask(entrance, "web.test", trust, "/?sleep=0.1")))
            except (OSError, ValueError) as error:
                outcomes.append(repr(error))

    threads = [threading.Thread(target=visit, daemon=True) for _ in range(2)]
    for thread in threads:
        thread.start()
    try:
        yield outcomes
    finally:
        over.set()
        for thread in threads:
            thread.join()


def test_a_host_that_needs_a_reboot_is_shown_and_a_check_changes_nothing(lab, user):
    before = boots(lab)
    lab.host("host2").exec("echo libc6 >/run/reboot-required.pkgs; touch /run/reboot-required")
    assert "host2: no cost\n\nThe hosts would" in user.type("swarm host reboot --all --if-needed --dry-run")
    assert "changed=1" in playbook(user, "reboot", "-e", "swarm_reboot_hosts=host1,host3", "--check")
    eventually(lambda: "needed (updated: libc6)" in user.type("swarm host ls"), WAIT)
    assert "host2: reboot needed (updated: libc6)" in playbook(user, "status")
    assert not rebooted(lab, before)


def test_a_reboot_of_all_hosts_loses_no_request(lab, user):
    first = lab.host("host1")
    trust = ssl.create_default_context(cadata=first.exec("swarmctl route ca").out)
    eventually(lambda: ask(floating(lab), "web.test", trust), WAIT)
    docker(first, "swarm update --autolock=true")
    before = boots(lab)
    with visitors(lab, trust) as outcomes:
        told = user.type("swarm host reboot --all")
    print(told, f"{len(outcomes)} requests")
    assert [outcome for outcome in outcomes if outcome is not True] == [] and len(outcomes) > 100
    assert rebooted(lab, before) == list(before)
    assert "Hand over the floating address" in told
    places = docker(first, "service ps site_web -f desired-state=running --format {{.Node}}")
    assert sorted(places.split()) == list(before)
    assert set(hosts(user, "availability").values()) == {"active"} and not any(hosts(user, "reboot").values())


def test_a_volume_pauses_only_with_consent_and_an_interrupted_reboot_is_not_repeated(lab, user):
    first, second = lab.host("host1"), lab.host("host2")
    docker(first, "node update --availability pause host1")
    docker(first, "node update --availability drain host3")
    mount = "-l swarm.volumes=managed --mount src=notes-ha_log,dst=/data"
    docker(first, f"service create -d --name log {mount} alpine sh -c 'echo start >>/data/log; exec sleep 1d'")
    eventually(lambda: second.exec("cat /var/lib/docker/volumes/notes-ha_log/_data/log").out, WAIT)
    docker(first, "node update --availability active host1")
    before = boots(lab)
    refused = user.type("swarm host reboot host2 host3", code=1)
    assert "log pauses until host2 is back" in refused and "--accept volume" in refused
    assert not rebooted(lab, before)

    second.exec(f"mkdir -p {DROP_INS}; cat >{DROP_INS}/held.conf", stdin="[Service]\nExecStartPre=false\n")
    try:
        failed = user.type("swarm host reboot host2 --accept volume --timeout 45", code=1)
    finally:
        eventually(lambda: rebooted(lab, before), WAIT, every=2)
        second.exec(f"rm {DROP_INS}/held.conf")
        eventually(lambda: second.exec("systemctl daemon-reload && systemctl restart swarm-agent", timeout=WAIT), WAIT)
    assert "The reboot of host2 has not ended" in failed and rebooted(lab, before) == ["host2"]
    assert "the reboot of host2 has not ended" in user.type("swarm host ls 2>&1")

    before = boots(lab)
    assert "Rebooted: host2, host3" in user.type("swarm host reboot host3 host2 --accept volume")
    assert rebooted(lab, before) == ["host3"]
    assert second.exec("cat /var/lib/docker/volumes/notes-ha_log/_data/log").lines == ["start", "start"]
    assert hosts(user, "availability") == {"host1": "active", "host2": "active", "host3": "drain"}
    assert all(list(labels) == ["swarm.http.router"] for labels in hosts(user, "labels").values())
