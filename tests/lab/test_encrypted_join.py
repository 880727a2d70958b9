"""A host with a public address joins a cluster that began on private ones. The tests follow one cluster."""

import json

import pytest

from tests.support.clusterkit import cluster, nodes
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(900)]

PUBLIC = "192.88.99.3"
"""It counts as public, and its range is retired (RFC 7526). Only the hosts have a route to it, on their own link."""
CLOSED = "INPUT -p udp --dport 4790 -j DROP"
WAIT = 120


@pytest.fixture(scope="module")
def join(lab):
    """The command with which host3 joins the other two again, with a public data path."""
    first, third = cluster(lab), lab.host("host3")
    third.docker("swarm leave --force", timeout=WAIT)
    eventually(lambda: first.docker("node rm --force host3"), WAIT)
    for name in ("host1", "host2"):
        lab.host(name).exec(f"ip route add {PUBLIC} dev eth0")
    third.exec(f"ip address add {PUBLIC}/32 dev eth0")
    token = first.docker("swarm join-token -q worker").out
    return f"swarm join --data-path-addr {PUBLIC} --token {token} {first.address}:2377"


def read_report(lab):
    return json.loads(lab.host("host1").exec("swarmctl encryption --json").out)


def test_the_host_is_refused_while_the_members_cannot_encrypt(lab, join):
    second = lab.host("host2")
    assert read_report(lab)["Setting"] == ""
    second.exec(f"iptables -I {CLOSED}")
    try:
        refused = lab.host("host3").docker(join, check=False, timeout=WAIT)
    finally:
        second.exec(f"iptables -D {CLOSED}")
    assert refused.code and "needs encryption" in refused.err, refused.err
    assert len(nodes(lab.host("host1"))) == 2


def test_the_host_joins_when_the_members_encrypt(lab, join):
    eventually(lambda: read_report(lab)["Stage"] == "on", WAIT)
    lab.host("host3").docker(join, timeout=WAIT)
    eventually(lambda: [node["Stage"] for node in read_report(lab)["Nodes"]] == ["on"] * 3, WAIT)
    assert PUBLIC in [node["Address"] for node in read_report(lab)["Nodes"]]
