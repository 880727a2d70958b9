"""Whose DNS queries are redirected, and where to. tests/lab/test_left_networks.py sends real queries."""

import os

import msgspec
import pytest

from swarm_agent.dataplane.given_dns import LABEL, lost_servers, plan_rules
from swarm_agent.network.kernel.firewall import restore_inside
from swarm_agent.system import resolvers
from swarm_agent.worker.engine_calls import Container

GIVEN = ["10.0.1.2", "10.0.1.3"]


def container(address, dns=GIVEN, label="10.0.1.2,10.0.1.3"):
    told = {
        "Id": "c",
        "Config": {"Labels": {LABEL: label} if label else None},
        "HostConfig": {"Dns": dns},
        "NetworkSettings": {"Networks": {"net": {"IPAddress": address, "IPPrefixLen": 24}}},
    }
    return msgspec.convert(told, Container)


@pytest.mark.parametrize(
    ("found", "own_server", "lost"),
    [
        pytest.param(container("10.0.1.7"), "10.0.1.2", [], id="on its first network"),
        pytest.param(container("10.0.1.7"), "", [], id="the agent does not know its networks yet"),
        pytest.param(container("10.0.1.7"), "10.0.1.9", GIVEN, id="the host has a new address there"),
        pytest.param(container("10.0.2.7"), "10.0.2.2", GIVEN, id="on another cluster network"),
        pytest.param(container("172.18.0.2"), "", GIVEN, id="on a local network"),
        pytest.param(container(""), "", GIVEN, id="on no network"),
        pytest.param(container("10.0.2.7", label=""), "10.0.2.2", [], id="the user's servers"),
        pytest.param(container("10.0.2.7", dns=["10.9.9.9"]), "10.0.2.2", [], id="a label from its image"),
    ],
)
def test_only_the_agents_servers_are_lost_and_only_where_this_host_does_not_answer(found, own_server, lost):
    assert lost_servers(found, lambda address: own_server) == lost


def test_the_hosts_own_rules_are_never_changed():
    with pytest.raises(OSError, match="no network namespace of its own"):
        restore_inside(os.getpid(), plan_rules([], []))


@pytest.fixture
def host_files(tmp_path, monkeypatch):
    for name in ("RESOLV_CONF", "RESOLVED_CONF"):
        monkeypatch.setattr(resolvers, name, tmp_path / name)
    monkeypatch.setattr(resolvers, "of_engine", list)
    resolvers.RESOLV_CONF.write_text("nameserver 127.0.0.53\noptions edns0\nsearch .\n")
    resolvers.RESOLVED_CONF.write_text("nameserver 2001:db8::1\nnameserver 192.0.2.1\n# DHCP\nsearch corp.test\n")
    return tmp_path


def test_containers_get_the_settings_behind_systemd_resolved(host_files):
    assert resolvers.for_containers() == ["192.0.2.1"]
    assert resolvers.default_search(host_files / "daemon.json", host_files / "pid") == (["corp.test"], [])


@pytest.mark.parametrize(
    ("text", "search", "options"),
    [
        ("options ndots:2\noptions rotate edns0\noptions", [], ["ndots:2", "rotate", "edns0"]),
        ("domain a.test", ["a.test"], []),
        ("domain a.test\r\n  search\tb.test c.test\r\nsearch\r\n", ["b.test", "c.test"], []),
        ("search b.test\ndomain a.test\n#search c.test\n; options rotate", ["a.test"], []),
        ("options rotate # ndots:2", [], ["rotate", "#", "ndots:2"]),  # only whole lines are comments
    ],
)
def test_the_hosts_file_is_read_as_the_engine_reads_it(host_files, text, search, options):
    resolvers.RESOLV_CONF.write_text(text)
    assert resolvers.default_search(host_files / "daemon.json", host_files / "pid") == (search, options)


def test_the_engines_options_replace_the_hosts_settings(host_files):
    (host_files / "daemon.json").write_text('{"dns-search": ["engine.test"], "dns-opts": ["rotate"]}')
    assert resolvers.default_search(host_files / "daemon.json", host_files / "pid") == (["engine.test"], ["rotate"])
