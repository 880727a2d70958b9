"""Hosts change to the firewall backend nftables of Docker 29 under running tasks, boot with it, and change back.

`make engines` runs the other tests of networks with that backend.
"""

import pytest

from tests.support.clusterkit import cluster, http, running, task_containers
from tests.support.engine_choice import choose_engine
from tests.support.new_hosts import edit_engine_options
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.lab(count=2),
    pytest.mark.story,
    pytest.mark.timeout(600),
    pytest.mark.skipif(choose_engine().version < (29, 0), reason="needs Docker 29 in LAB_ENGINE_FOLDER"),
]

PORT = 30080
# The lab's hosts inherit forwarding from this machine. A server boots without it.
AS_A_SERVER = "printf 'net.ipv4.ip_forward=0\\n' > /etc/sysctl.d/server.conf"


@pytest.fixture(scope="module")
def first(lab):
    """`web` runs on host2, and publishes a port. Each host has two further tasks and a plain container."""
    first = cluster(lab)
    first.docker("network create --driver overlay --ipv6 --attachable front")
    service = ("service", "create", "--detach", "--network=front")
    first.docker(*service, "--name=web", "--constraint=node.role==worker", f"--publish={PORT}:80", "whoami")
    first.docker(*service, "--name=client", "--mode=global", "alpine", "sleep", "1d")
    first.docker(
        f"service create --detach --name=alone --mode=global -p mode=host,published={PORT + 1},target=80 whoami"
    )
    for host in lab:
        host.engine("run --detach --restart=always --name=plain --publish=53:80/udp whoami")
    for name in ("attached", "stopped"):
        first.docker(f"run --detach --name={name} --network=front whoami")
    first.docker("stop stopped")
    eventually(lambda: len(running(first, "client")) == 2 and running(first, "web"))
    return first


def check_paths(lab):
    """Every kind of client reaches the port. Tasks get out, and resolve names beside a published port 53."""
    for host in lab:
        eventually(lambda host=host: http(host, PORT))
        assert http(host, PORT)["peer"]["address"] == lab.machine_address
        eventually(lambda host=host: http(host, PORT + 1))
        host.engine("exec", *task_containers(host, "alone"), "busybox", "ping", "-c1", "-W5", "db.cloud.test")
        [client] = eventually(lambda host=host: task_containers(host, "client"))
        port = f"{host.address}:{PORT}"
        for container, place in (("plain", port), (client, port), (client, "web")):
            command = ("exec", container, "busybox", "wget", "-T2", "-qO-", f"http://{place}/")
            eventually(lambda host=host, command=command: host.engine(*command))
        eventually(lambda host=host, client=client: host.engine("exec", client, "wget", "-T2", "-qO-", "attached"))
        host.engine("exec", client, "ping", "-c1", "-W5", "db.cloud.test")


def list_processes(lab):
    return [host.exec("docker inspect -f '{{.State.Pid}}' $(docker ps -q) | sort").lines for host in lab]


def test_tasks_keep_running_when_the_owner_changes_the_backend(lab, first):
    before = list_processes(lab)
    for host in lab:
        host.exec("iptables -P FORWARD DROP")  # as the backend iptables leaves it on a server
        edit_engine_options(host, {"firewall-backend": "nftables"})
        assert host.engine("info --format {{.FirewallBackend.Driver}}").out == "nftables"
    check_paths(lab)
    assert list_processes(lab) == before
    first.docker("start stopped")
    for name in ("attached", "stopped"):
        eventually(lambda name=name: first.engine("exec", name, "busybox", "wget", "-T2", "-qO-", "web"))


def test_a_host_boots_without_forwarding_and_becomes_no_router(lab, first):
    play("site.yml")
    host = lab.host("host2")
    host.exec(f"{AS_A_SERVER}; sync")
    host.kill()
    host.start()
    host.exec(f"ufw allow from {lab.home.load().network} && ufw --force enable")
    check_paths(lab)
    host.exec("ufw --force disable")
    for name, net in (("public", "192.0.2"), ("private", "198.51.100")):
        host.exec(
            f"ip netns add {name}; ip link add {name} type veth peer name way netns {name}; ip link set {name} up; "
            f"ip address add {net}.1/30 dev {name}; ip -n {name} address add {net}.2/30 dev way; "
            f"ip -n {name} link set way up; ip -n {name} route add default via {net}.1"
        )
    crossing = "ip netns exec public ping -c1 -W2 198.51.100.2"
    assert host.exec(crossing, check=False).code
    host.exec(f"nft delete table ip swarm-forwarding; {crossing}")


def test_status_names_a_flush_and_its_remedy_works(lab, first):
    host = lab.host("host2")
    eventually(lambda: first.exec("swarmctl status"), timeout=90)
    host.exec("nft flush ruleset")
    eventually(lambda: "firewall rules on host2" in first.exec("swarmctl status", check=False).out, timeout=90)
    host.exec("systemctl restart docker", timeout=120)
    check_paths(lab)
    eventually(lambda: first.exec("swarmctl status"), timeout=90)


def test_tasks_keep_running_when_the_backend_changes_back(lab, first):
    before = list_processes(lab)
    play("site.yml", "-e", '{"swarm_engine_daemon_options": {"firewall-backend": "iptables"}}')
    check_paths(lab)
    assert list_processes(lab) == before
    assert "swarm-names" not in first.exec("nft list tables").out
