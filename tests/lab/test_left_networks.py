"""A plain container resolves outside names on whichever networks it has, also when it has left its first one.

host2 is the only DNS server: it answers each name under `.test` with OUTSIDE.
"""

import pytest

from tests.support.clusterkit import cluster, running
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(180)]

OUTSIDE = "192.0.2.77"
SERVER = f"""
import socket, sys
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((sys.argv[1], 53))
record = bytes.fromhex("c00c00010001000000000004") + socket.inet_aton("{OUTSIDE}")
while True:
    query, peer = server.recvfrom(4096)
    question = query[12 : query.index(0, 12) + 5]
    is_known = question[:-4].endswith(b"test" + bytes(1))
    header = bytes.fromhex("81800001000100000000" if is_known else "81830001000000000000")
    server.sendto(query[:2] + header + question + (record if is_known else b""), peer)
"""


@pytest.fixture(scope="module")
def host(lab):
    first, second = cluster(lab), lab.host("host2")
    second.exec("systemd-run", "--unit=outside-dns", "python3", "-c", SERVER, second.address)
    before = first.exec("cat /etc/resolv.conf").out
    first.exec(f"echo nameserver {second.address} > /etc/resolv.conf")
    for network in ("first", "next", "--internal closed"):
        first.docker(f"network create --driver overlay --attachable {network}")
    first.docker("service create --detach --name web --network next --network closed whoami")
    first.engine("network create local")
    first.engine("run -d --name pal --network local alpine sleep 1d")
    eventually(lambda: running(first, "web"))
    yield first
    first.exec("sh", "-c", 'echo "$0" > /etc/resolv.conf', before)
    second.exec("systemctl stop outside-dns")


@pytest.fixture
def moved(host):
    def move(*networks, options=""):
        host.docker(f"run -d --name box --network first {options} alpine sleep 1d")
        for network in networks:
            host.docker(f"network connect {network} box")
        host.docker("network disconnect first box")

    yield move
    host.docker("rm -f box")


def finds(host, name):
    return "Name:" in host.docker("exec", "box", "nslookup", "-type=a", name, check=False).out


@pytest.mark.parametrize(
    ("networks", "names"),
    [
        pytest.param(["next"], ["web"], id="cluster"),
        pytest.param(["next", "local"], ["web", "pal"], id="cluster and local"),
        pytest.param(["closed", "local"], ["web", "pal"], id="internal and local"),
        pytest.param(["closed", "next"], ["web"], id="internal and cluster"),
        pytest.param(["local"], ["pal"], id="local"),
        pytest.param(["bridge"], [], id="bridge"),
    ],
)
def test_a_container_resolves_names_after_it_has_left_its_first_network(host, moved, networks, names):
    moved(*networks)
    eventually(lambda: all(finds(host, name) for name in ("one.test", *names)))
    host.docker("restart -t 0 box")
    eventually(lambda: all(finds(host, name) for name in ("two.test", *names)))


def test_the_engines_resolver_knows_the_names_of_the_new_network(host, moved):
    """nginx asks the server that its `resolver` names."""
    moved("next")
    eventually(lambda: "Name:" in host.docker("exec box nslookup -type=a web 127.0.0.11", check=False).out)


def test_a_container_may_leave_before_it_joins_another_network(host, moved):
    moved()
    host.engine("network connect local box")
    eventually(lambda: finds(host, "one.test") and finds(host, "pal"))


def test_a_container_that_started_before_the_agent_resolves_names(host, moved):
    moved("local")
    host.exec("systemctl stop swarm-agent.socket; systemctl stop swarm-agent")
    host.engine("restart -t 0 box")
    host.exec("systemctl start swarm-agent")
    eventually(lambda: finds(host, "one.test"))


def test_a_container_that_returns_resolves_the_names_of_its_first_network(host, moved):
    moved("local")
    eventually(lambda: finds(host, "one.test"))
    host.docker("network connect first box")
    host.docker("service create --detach --name old --network first whoami")
    eventually(lambda: all(finds(host, name) for name in ("two.test", "old", "pal")))
    host.docker("service rm old")


def test_a_container_that_is_left_on_an_internal_network_resolves_no_outside_name(host, moved):
    moved("closed")
    eventually(lambda: finds(host, "web"))
    assert not finds(host, "one.test")


def test_the_users_own_dns_server_is_not_replaced(lab, host, moved):
    moved("next", options=f"--dns {lab.host('host3').address}")  # nothing answers there
    eventually(lambda: finds(host, "web"))
    assert not finds(host, "one.test")
