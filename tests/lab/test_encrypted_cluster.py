"""The cluster's encryption on real hosts. The tests follow one cluster, in this order."""

import json
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from tests.support.clusterkit import cluster, nodes
from tests.support.playbooks import play
from tests.support.routers import Clients, ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(900)]

SHOP, PORT, WAIT = "shop.test", 8080, 120
CLOSED = "INPUT -p udp --dport 4790 -j DROP"
PROGRAM = "/usr/bin/wireguard-go"
SECRETS = ("secret-request", "secret-query", "secret-published")
WATCH = f"""
import os, select, socket
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
link.setsockopt(socket.SOL_SOCKET, 33, 1 << 24)  # SO_RCVBUFFORCE
link.bind(("eth0", 0))
open("/run/watching", "w").close()
found = set()
while select.select([link], [], [], 0.2)[0] or os.path.exists("/run/watching"):
    data = link.recv(1 << 17)
    found.update(secret for secret in {SECRETS} if secret.encode() in data)
    if b"the end of the capture" in data:
        break
print(*found)
"""


@pytest.fixture(scope="module")
def site(lab):
    """`shop` runs on host2, and `app` on host3, which is the router."""
    first = cluster(lab)
    with routers(first, [lab.host("host3")]) as trust:
        first.docker("network create --driver overlay back")
        options = f"--network back --label swarm.http.host={SHOP} --publish {PORT}:80"
        for name, host, more in (("shop", "host2", options), ("app", "host3", "--network back")):
            place = f"--constraint node.hostname=={host} --update-monitor 200ms"
            first.docker(f"service create --name {name} {place} {more} whoami", timeout=WAIT)
        eventually(lambda: ask(lab.host("host3"), SHOP, trust), WAIT)
        yield SimpleNamespace(first=first, trust=trust)


def readable(lab, site):
    """Send each secret to `shop` through host3, and return those that host2's link shows."""
    second, third = lab.host("host2"), lab.host("host3")
    second.exec("rm -f /run/watching /run/seen; cat > /run/watch.py", stdin=WATCH)
    second.exec("systemd-run -q --collect sh -c 'python3 /run/watch.py > /run/part && mv /run/part /run/seen'")
    eventually(lambda: second.exec("test -e /run/watching"), WAIT)
    ask(third, SHOP, site.trust, "/secret-request")
    third.http(PORT, "/secret-published", timeout=20)
    query = "import urllib.request; urllib.request.urlopen('http://shop/secret-query', timeout=20).read()"
    third.engine("exec", third.engine("ps -q --filter name=app").out, "python3", "-c", query)
    end = f"import socket; socket.socket(type=2).sendto(b'the end of the capture', ('{second.address}', 9))"
    third.exec("python3", "-c", end)
    return set(eventually(lambda: second.exec("cat /run/seen"), WAIT).out.split())


def report(site):
    return json.loads(site.first.exec("swarmctl encryption --json").out)


def containers(lab):
    return [host.engine("ps -q").out for host in lab]


@contextmanager
def without_wireguard(host):
    host.exec(f"mv {PROGRAM} {PROGRAM}.away")
    try:
        yield
    finally:
        host.exec(f"mv {PROGRAM}.away {PROGRAM}")


def test_all_three_kinds_of_traffic_are_readable_without_the_setting(lab, site):
    assert "encryption between hosts: off" in site.first.exec("swarmctl status").out
    assert readable(lab, site) == set(SECRETS)


def test_a_closed_port_stops_the_change_and_nothing_else(lab, site):
    second = lab.host("host2")
    second.exec(f"iptables -I {CLOSED}")
    try:
        refused = site.first.exec("swarmctl encryption on --timeout 0", check=False)
        assert refused.code and "encryption is not on for all hosts" in refused.err
        named = "host2 gets no answer from WireGuard on host1, host3: open 4790/udp"
        eventually(lambda: named in " ".join(report(site)["Problems"]), WAIT)
        assert "turning on; traffic may be in clear text" in site.first.exec("swarmctl status", check=False).out
        assert ask(lab.host("host3"), SHOP, site.trust)
        site.first.exec("swarmctl encryption off", timeout=WAIT)
    finally:
        second.exec(f"iptables -D {CLOSED}")


def test_ansible_turns_it_on_without_a_lost_request_or_a_new_container(lab, site):
    before, only_settings = containers(lab), ("--tags", "cluster", "--limit", "host1")  # the inventory has no router
    with Clients([lab.host("host3")], SHOP, site.trust) as clients:
        play("site.yml", *only_settings, "-e", "swarm_cluster_encryption=true")
    assert (clients.failures, containers(lab)) == ([], before)
    assert [node["Stage"] for node in report(site)["Nodes"]] == ["on"] * 3
    assert "to other hosts: encrypts, refuses clear text" in lab.host("host2").exec("swarmctl mesh").out
    assert readable(lab, site) == set()


def test_a_restart_of_the_agent_keeps_the_link_and_its_sessions(lab, site):
    site.first.exec("swarmctl encryption on", timeout=WAIT)
    second, third = lab.host("host2"), lab.host("host3")
    link, began = second.exec("cat /sys/class/net/swseal/ifindex").out, third.exec("date +@%s").out
    with Clients([third], SHOP, site.trust) as clients:
        second.exec("systemctl restart swarm-agent")
        eventually(lambda: "encrypts" in second.exec("swarmctl mesh").out and report(site)["Settled"], WAIT)
    assert (clients.failures, second.exec("cat /sys/class/net/swseal/ifindex").out) == ([], link)
    assert "Remove wireguard_peers" not in third.exec(f"journalctl -u swarm-agent --since {began}").out


def test_a_router_boots_without_a_manager_and_still_encrypts(lab, site):
    third = lab.host("host3")
    site.first.exec("systemctl stop swarm-agent.socket swarm-agent")
    try:
        third.kill()
        third.start()
        eventually(lambda: ask(third, SHOP, site.trust), WAIT)
        assert "encrypts, refuses clear text" in third.exec("swarmctl mesh").out
    finally:
        site.first.exec("systemctl start swarm-agent.socket swarm-agent")
    eventually(lambda: {node["Status"] for node in nodes(site.first)} == {"Ready"}, WAIT)
    eventually(lambda: third.engine("ps -q --filter name=app").out, WAIT)
    assert eventually(lambda: [readable(lab, site)], WAIT) == [set()]


def test_it_stays_on_while_the_clear_port_is_closed(lab, site):
    second, closed = lab.host("host2"), "INPUT -i eth0 -p udp --dport 4789 -j DROP"
    second.exec(f"iptables -I {closed}")
    try:
        refused = site.first.exec("swarmctl encryption off", check=False, timeout=2 * WAIT)
        said = " ".join(refused.err.split())
        assert refused.code and "in clear text from host2" in said and "open 4789/udp" in said
        assert "Encryption is on again" in said
        eventually(lambda: ask(lab.host("host3"), SHOP, site.trust), WAIT)
    finally:
        second.exec(f"iptables -D {closed}")


def test_it_turns_off_without_a_lost_request(lab, site):
    with Clients([lab.host("host3")], SHOP, site.trust) as clients:
        assert "encryption between hosts: off" in site.first.exec("swarmctl encryption off", timeout=WAIT).out
    assert clients.failures == [] and readable(lab, site) == set(SECRETS)
    assert not any("swseal" in host.exec("ip link").out for host in lab)


def test_a_host_that_cannot_encrypt_does_not_join(lab, site):
    site.first.exec("swarmctl encryption on", timeout=WAIT)
    if report(site)["Nodes"][0]["Driver"] == "kernel":
        pytest.skip("all hosts share this machine's kernel, which has WireGuard")
    second = lab.host("host2")
    second.docker("swarm leave --force", timeout=WAIT)
    eventually(lambda: "wireguard" not in second.exec("ps -e").out)
    join = f"swarm join --token {site.first.docker('swarm join-token -q worker').out} {site.first.address}:2377"
    with without_wireguard(second):
        refused = second.docker(join, check=False)
    assert refused.code and "wireguard-go is not installed" in refused.err
    second.docker(join)
    eventually(lambda: "encrypts, refuses clear text" in second.exec("swarmctl mesh").out, WAIT)
