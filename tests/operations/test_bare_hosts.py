"""A user takes three newly rented servers from `swarm init` to a site that survives a reboot.

The servers are the lab's bare hosts, each with another firewall. They run Debian sid, so no test names a version. The
tests are the steps of one story.
"""

from __future__ import annotations

import socket
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE

from tests.support.labkit import Host, Lab, run
from tests.support.laptop import Laptop, ended
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(engine=BARE, installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

FIREWALLS = {"host1": "ufw", "host2": "firewalld", "host3": "iptables"}
LASTING_RULES = {
    "ufw": "ufw show added",
    "firewalld": "firewall-cmd --permanent --list-rich-rules",
    "iptables": "iptables -S swarm-hosts",
}
PORT, CLOSED_PORT = 8121, 8122
COMPOSE = """
services:
  web:
    build: .
    ports: ["8121:80"]
    labels: {swarm.http.host: shop.test}
    deploy: {mode: global, update_config: {monitor: 1s}}
  db:
    image: alpine
    command: sh -c 'echo rows >>/data/index.html; exec httpd -f -h /data'
    volumes: [data:/data]
    deploy: {update_config: {monitor: 1s}}
volumes: {data: }
"""


@pytest.fixture(scope="module", autouse=True)
def firewalls(lab: Lab) -> None:
    for name, firewall in FIREWALLS.items():
        lab.host(name).exec("lab-firewall", firewall, timeout=600)


@pytest.fixture(scope="module")
def laptop(lab: Lab) -> Iterator[Laptop]:
    with tempfile.TemporaryDirectory(prefix="laptop-", dir="/tmp") as folder:
        laptop = Laptop(Path(folder))
        laptop.create()
        laptop.install_wheel()
        laptop.write(".ssh/id_ed25519", lab.home.key.read_text(), "600")
        laptop.write(".ssh/known_hosts", lab.home.known_hosts.read_text())
        yield laptop


def accepts(host: Host, port: int) -> bool:
    """Whether this machine, which is no member of the cluster, can connect."""
    with socket.socket() as connection:
        connection.settimeout(10)
        return connection.connect_ex((host.address, port)) == 0


def through_router(host: Host) -> str:
    """The container that answers a visitor."""
    route = ["--noproxy", "*", "--resolve", f"shop.test:443:{host.address}"]
    answer = run(["curl", "--fail", "--silent", "--insecure", "--max-time", "10", *route, "https://shop.test"])
    return answer.json["container"]


def web_container(host: Host) -> str:
    [container] = host.engine("ps --quiet --no-trunc --filter label=com.docker.swarm.service.name=shop_web").lines
    return container


def check_site(lab: Lab) -> None:
    """Each host's router and published port reach the tasks of all hosts, and each task reaches the database."""
    containers = eventually(lambda: {host: web_container(host) for host in lab}, timeout=180)
    everyone = set(containers.values())
    for host, container in containers.items():
        eventually(lambda host=host: {through_router(host) for _ in range(12)} == everyone, timeout=120)
        eventually(lambda host=host: {host.http(PORT)["container"] for _ in range(12)} == everyone, timeout=120)
        query = ("exec", container, "wget", "-qO-", "-T", "5", "http://db")
        eventually(lambda host=host, query=query: "rows" in host.engine(*query).lines, timeout=120)


def test_the_servers_are_bare(lab: Lab) -> None:
    for host in lab:
        assert "sudo-rs" in host.exec("sudo --version").out and "uutils" in host.exec("du --version").out
        assert host.exec("runuser --user admin -- sudo --non-interactive true", check=False).code != 0
        installed = host.exec("for it in dockerd haproxy restic wireguard-go; do command -v $it; done", check=False)
        assert installed.out == ""
        host.exec(f"systemd-run busybox httpd -f -p {CLOSED_PORT}")
        eventually(lambda host=host: host.exec(f"ss --no-header --listening --tcp sport = {CLOSED_PORT}").out)
        assert not accepts(host, CLOSED_PORT)


def test_init_needs_only_the_password(laptop: Laptop, lab: Lab) -> None:
    terminal = laptop.terminal("swarm init " + " ".join(f"admin@{host.address}" for host in lab))
    terminal.expect("sudo password of admin")
    terminal.sendline("lab-password")
    assert "The cluster default is ready" in ended(terminal)
    assert [node["role"] for node in laptop.run("swarm host ls --json").json] == ["manager"] * 3
    for host in lab:
        host.exec(
            "command -v haproxy && command -v restic && command -v rsync && command -v git && docker buildx version"
        )
        assert "io.containerd.snapshotter" in host.engine("info").out


def test_the_firewalls_admit_strangers_only_to_the_routers(lab: Lab) -> None:
    for host in lab:
        assert [port for port in (80, 443, 2377, 7946, CLOSED_PORT) if accepts(host, port)] == [80, 443], host


def test_a_site_answers_on_every_host(laptop: Laptop, lab: Lab) -> None:
    lab.images("alpine", "whoami")
    laptop.write("shop/compose.yaml", COMPOSE)
    laptop.write("shop/Dockerfile", "FROM whoami\nCOPY compose.yaml /\n")
    laptop.run("cd shop && swarm deploy")
    check_site(lab)


def test_the_site_is_back_after_all_servers_lost_power(laptop: Laptop, lab: Lab) -> None:
    for host in lab:
        host.kill()
    with ThreadPoolExecutor() as pool:  # a manager's boot waits for the others
        list(pool.map(Host.start, lab))
    check_site(lab)
    assert [node["state"] for node in laptop.run("swarm host ls --json").json] == ["ready"] * 3
    for host in lab:
        rules = host.exec(LASTING_RULES[FIREWALLS[host.name]]).out
        assert all(other.address in rules for other in lab if other is not host), rules
        assert not accepts(host, 2377)
