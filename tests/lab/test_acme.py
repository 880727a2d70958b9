"""ACME on real hosts: three managers with HAProxy, and Pebble on this machine as their CA."""

import contextlib
import signal
import ssl

import pytest

from tests.support.clusterkit import cluster, nodes, promote_workers
from tests.support.knot import Knot
from tests.support.pebble import Pebble
from tests.support.routers import Connection, ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SHOP, BLOG = "shop.example.com", "blog.example.com"


def give_names(lab, addresses):
    """Let the hosts resolve these names."""
    for host in lab:
        host.exec("cat >> /etc/hosts", stdin="".join(f"{address} {name}\n" for name, address in addresses.items()))


def certificates(hosts, name, trust):
    """The different certificates that the hosts present, after verifying each."""
    found = set()
    for host in hosts:
        eventually(lambda host=host: ask(host, name, trust))
        with contextlib.closing(Connection(host, name, trust)) as connection:
            connection.connect()
            found.add(connection.sock.getpeercert(binary_form=True))
    return found


def check_wildcard(lab, first, ca, trust, folder):
    """The provider's library must work in the agent's sandbox."""
    with Knot(folder, lab.machine_address, {"example.com": ""}) as knot:
        ca.texts = knot.texts
        first.docker("secret create dns -", stdin=knot.options)
        first.exec(f"swarmctl route set acme.dns_provider=ddns acme.dns_secret=dns acme.dns_resolvers={knot.address}")
        first.docker(f"service update --detach --label-add swarm.http.host={SHOP},*.example.com shop")
        eventually(lambda: first.exec("swarmctl route ls '*.example.com'"), timeout=180)
        assert len(certificates(lab, "any.example.com", trust)) == 1
        eventually(lambda: not knot.texts("_acme-challenge.example.com"))


def test_all_hosts_serve_one_certificate_through_a_renewal_and_the_loss_of_the_leader(lab, tmp_path):
    first, second, third = cluster(lab), lab.host("host2"), lab.host("host3")
    promote_workers(first)
    addresses = {SHOP: second.address, BLOG: third.address}
    give_names(lab, addresses)
    with Pebble(tmp_path, 80, address=lab.machine_address) as ca, routers(first, lab):
        ca.lookup = lambda name: [addresses[name]] if name in addresses else []
        trust = ssl.create_default_context(cadata=ca.root)
        settings = f"acme.directory=https://{ca.address}:{ca.port}/dir acme.ca=@/dev/stdin"
        first.exec(f"swarmctl route set {settings}", stdin=(tmp_path / "cert.pem").read_text())

        first.docker(f"service create --detach --name shop --replicas 3 --label swarm.http.host={SHOP} whoami")
        eventually(lambda: second.exec(f"swarmctl route ls {SHOP}", check=False).code == 0)
        (issued,) = certificates(lab, SHOP, trust)

        third.exec(f"swarmctl route renew {SHOP}")
        (renewed,) = certificates(lab, SHOP, trust)
        assert renewed != issued
        check_wildcard(lab, first, ca, trust, tmp_path)

        leader = lab.host(next(node["Hostname"] for node in nodes(first) if node["ManagerStatus"] == "Leader"))
        assert leader.name != third.name
        ca.process.send_signal(signal.SIGSTOP)
        labels = f"--label swarm.http.host={BLOG} --constraint node.hostname==host3"
        first.docker(f"service create --detach --name blog {labels} whoami")
        eventually(lambda: leader.exec(f"ss -Htn state established 'dport = {ca.port}'").out)
        leader.kill()
        ca.process.send_signal(signal.SIGCONT)
        eventually(lambda: third.exec(f"swarmctl route ls {BLOG}", check=False).code == 0, timeout=120)
        assert len(certificates([host for host in lab if host.name != leader.name], BLOG, trust)) == 1
