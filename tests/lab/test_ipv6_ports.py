"""A project's published ports answer over IPv6, also on a host without the task."""

import json

import pytest

from tests.support import deploying
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(600)]

FILE = """
services:
  web:
    image: whoami
    restart: always
    ports: ["8130:80", "8130:80/udp", "0.0.0.0:8131:80", "127.0.0.1:8132:80"]
    deploy: {placement: {constraints: [node.hostname==host1]}}
"""
ADDRESSES = {"host1": "fd00:6::1", "host2": "fd00:6::2"}
ASK = """
import socket, sys
address, port, protocol = sys.argv[1:]
with socket.socket(socket.AF_INET6, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as asking:
    asking.settimeout(3)
    asking.connect((address, int(port)))
    asking.send(b"GET / HTTP/1.0\\r\\n\\r\\n")
    answer = asking.makefile("rb").read() if protocol == "tcp" else asking.recv(65535)
print(answer.decode().splitlines()[-1])
"""
BIND = "import socket; socket.create_server(('::', 8130), family=socket.AF_INET6)"


def add_address(host):
    [route] = host.exec("ip", "-j", "route", "show", "src", host.address).json
    host.exec("sysctl", "-w", f"net.ipv6.conf.{route['dev']}.disable_ipv6=0")
    host.exec("ip", "address", "replace", f"{ADDRESSES[host.name]}/64", "dev", route["dev"], "nodad")


@pytest.fixture(scope="module")
def shop(lab, tmp_path_factory):
    home = tmp_path_factory.mktemp("laptop")
    first = deploying.project_cluster(lab)
    for host in lab:
        add_address(host)
    shop = deploying.RemoteProject(first, home / "shop", deploying.laptop(lab, home, first))
    shop.write("compose.yaml", FILE)
    shop.deploy()
    return shop


def ask(lab, name, port=8130, protocol="tcp"):
    """Ask a host from the other one. Return the client's address as the task sees it, or the error."""
    client = next(host for host in lab if host.name != name)
    result = client.exec("python3", "-c", ASK, ADDRESSES[name], str(port), protocol, check=False)
    return json.loads(result.out)["peer"]["address"] if result.out else result.err.splitlines()[-1]


def answers(lab):
    return [ask(lab, "host2", protocol=protocol) for protocol in ("tcp", "udp")] == [lab.host("host2").address] * 2


def list_proxies(host):
    return host.exec("pgrep", "-x", "docker-proxy", check=False).lines


def test_only_the_ports_without_an_address_answer_on_every_host(lab, shop):
    assert answers(lab)
    assert [ask(lab, "host1", protocol=protocol) for protocol in ("tcp", "udp")] == ["169.254.77.1"] * 2
    assert all("refused" in ask(lab, "host2", port) for port in (8131, 8132))
    assert "no changes" in shop.deploy()


def test_the_proxies_are_no_foreign_listeners(lab, shop):
    url = "http://agent/swarm-agent/v1/surveys/other?ports=8130/tcp,8130/udp"
    surveys = lab.host("host1").exec("curl", "-sf", "--unix-socket", "/run/swarm-agent/docker.sock", url).json
    assert len(surveys) == 2 and "8130" not in json.dumps([it.get("Listeners") for it in surveys])


def test_the_proxies_outlive_the_agent_and_return_when_they_are_killed(lab, shop):
    host = lab.host("host2")
    first, second = list_proxies(host)
    host.exec("systemctl", "stop", "swarm-agent")
    assert answers(lab)
    host.exec("systemctl", "start", "swarm-agent")
    host.exec("kill", "-9", first)
    eventually(lambda: answers(lab))
    assert second in list_proxies(host) and len(list_proxies(host)) == 2
    assert "over IPv6" not in host.exec("swarmctl", "mesh").out
    assert "8130/" not in lab.host("host1").docker("node", "inspect", "host1", "host2").out


def test_the_ports_answer_after_a_reboot(lab, shop):
    host = lab.host("host2")
    host.kill()
    host.start()
    add_address(host)
    eventually(lambda: answers(lab), timeout=90)


def test_the_ports_are_free_as_soon_as_the_stack_is_down(lab, shop):
    shop.type("swarm down")
    for host in lab:
        host.exec("python3", "-c", BIND)
        assert list_proxies(host) == []


def test_a_taken_port_is_reported_and_opens_once_it_is_free(lab, shop):
    host = lab.host("host2")
    shop.write("compose.yaml", FILE)
    host.exec(
        "systemd-run", "--unit=other", "python3", "-m", "http.server", "--bind=::", "--directory=/var/empty", "8130"
    )
    eventually(lambda: host.exec("ss", "-Hltn", "sport = :8130").out)
    shop.deploy("--allow", "port:8130")
    assert host.http(8130) and "8130/tcp over IPv6" in host.exec("swarmctl", "mesh", check=False).out
    host.exec("systemctl", "stop", "other")
    eventually(lambda: answers(lab), timeout=30)


def test_a_host_that_leaves_ends_its_proxies(lab, shop):
    host = lab.host("host2")
    host.docker("swarm", "leave", "--force")
    eventually(lambda: not list_proxies(host))
