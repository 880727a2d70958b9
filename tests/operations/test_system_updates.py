"""Two managers go through updates of their system: new libraries with needrestart, and a new Python.

They are the lab's bare hosts, and the playbooks become root through sudo-rs. The tests are the steps of one story.
"""

from __future__ import annotations

import http.client
import json
from pathlib import Path

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE

from swarm_client.api.client import SOCKET
from swarm_client.api.errors import ClientError
from swarm_client.transport.tunnel import Tunnel
from tests.support.clusterkit import nodes
from tests.support.labkit import Host, Lab
from tests.support.playbooks import Played, play
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.lab(count=2, managers=2, engine=BARE, installed=False),
    pytest.mark.story,
    pytest.mark.timeout(1800),
]

REPLACE_LIBC = 'libc=$(realpath /usr/lib/*-linux-gnu/libc.so.6) && cp "$libc" "$libc.new" && mv "$libc.new" "$libc"'
SPARED = ("swarm-router", "swarm-address", "swarm-agent", "docker", "containerd")
CAUSE = "is gone from this host, as after an upgrade of the distribution"
HEALTH = "/.well-known/swarm-router/health"


@pytest.fixture(scope="module", autouse=True)
def no_firewalls(lab: Lab) -> None:
    for host in lab:
        host.exec("lab-firewall", "none", timeout=300)


@pytest.fixture(scope="module")
def other_python(lab: Lab) -> str:
    """The package of a second Python, which each host has installed."""
    name = lab.host("host1").exec("basename -a /usr/share/lab/packages/python3.??_*.deb").out.partition("_")[0]
    for host in lab:
        host.exec(f"apt-get update && NEEDRESTART_SUSPEND=1 apt-get install --yes {name}", timeout=600)
    return name


def as_admin(lab: Lab, folder: Path, *arguments: str, python: str = "python3", check: bool = True) -> Played:
    own = {
        "ansible_user": "admin",
        "ansible_become_password": "lab-password",
        "ansible_python_interpreter": f"/usr/bin/{python}",
        "ansible_timeout": 120,  # also the wait for sudo, on a busy machine
        "swarm_router": True,
        "swarm_router_address": lab.host("host1").address.rpartition(".")[0] + ".200",
        "swarm_agent_tools": [],
        "swarm_cluster_settings": {"heartbeat": "30s"},
    }
    (folder / "admin.json").write_text(json.dumps({"managers": {"hosts": {host.name: own for host in lab}}}))
    return play(*arguments, "-i", str(folder / "admin.json"), check=check)


def process_of(host: Host, unit: str) -> str:
    return host.exec(f"systemctl show --value --property MainPID {unit}").out


def ready_nodes(host: Host) -> list[str]:
    return [node["ID"] for node in nodes(host) if node["Status"] == "Ready"]


def test_the_playbook_answers_the_prompt_of_sudo_rs(lab: Lab, other_python: str, tmp_path: Path) -> None:
    as_admin(lab, tmp_path, "site.yml", python=other_python)
    eventually(lambda: len(ready_nodes(lab.host("host1"))) == 2, timeout=120)
    for host in lab:
        host.exec("test -d /sys/module/wireguard || command -v wireguard-go || command -v wireguard")


def test_needrestart_gives_the_router_new_libraries_and_cuts_no_connection(lab: Lab) -> None:
    host = lab.host("host1")
    before = {unit: process_of(host, unit) for unit in ("ssh", *SPARED)}
    visitor = http.client.HTTPConnection(host.address, timeout=120)
    visitor.request("GET", HEALTH)
    assert visitor.getresponse().read() is not None
    visitor.auto_open = False

    said = host.exec(f"{REPLACE_LIBC} && DEBIAN_FRONTEND=noninteractive needrestart 2>&1", timeout=300).out

    assert all(unit in said for unit in SPARED), said
    assert [unit for unit, process in before.items() if process_of(host, unit) != process] == ["ssh"]
    eventually(lambda: "libc.so.6 (deleted)" not in host.exec(f"cat /proc/{before['swarm-router']}/maps").out)
    visitor.request("GET", HEALTH)
    assert visitor.getresponse().status == 200


def test_running_agents_report_that_their_python_is_gone(lab: Lab, other_python: str) -> None:
    first, second = lab
    second.exec(f"NEEDRESTART_SUSPEND=1 apt-get remove --yes {other_python}-minimal", timeout=600)
    problem = "the agent of host2 has lost its Python"
    eventually(lambda: problem in first.exec("swarmctl status", check=False).out, timeout=120)
    assert problem in first.exec("swarmctl explain host2").out


def test_agents_that_cannot_start_name_the_cause(lab: Lab, other_python: str) -> None:
    first, _second = lab
    first.exec(f"NEEDRESTART_SUSPEND=1 apt-get remove --yes {other_python}-minimal", timeout=600)
    for host in lab:
        assert host.exec("systemctl restart swarm-agent", check=False, timeout=300).code
        status = host.exec("systemctl status --full swarm-agent", check=False).out
        assert "Active: failed" in status and CAUSE in status
    ssh = ["-i", str(lab.home.key), f"-oUserKnownHostsFile={lab.home.known_hosts}"]
    with pytest.raises(ClientError, match=CAUSE), Tunnel(f"ssh://root@{first.address}", SOCKET, ssh).open(60):
        pass


def test_an_upgrade_repairs_all_hosts(lab: Lab, tmp_path: Path) -> None:
    first = lab.host("host1")
    identities = [host.exec("cat /var/lib/swarm-agent/certificates/node.crt").out for host in lab]
    routers = [process_of(host, "swarm-router") for host in lab]
    assert CAUSE in " ".join(as_admin(lab, tmp_path, "playbooks/upgrade.yml").stdout.split())
    assert len(ready_nodes(first)) == 2
    assert [host.exec("cat /var/lib/swarm-agent/certificates/node.crt").out for host in lab] == identities
    assert [process_of(host, "swarm-router") for host in lab] == routers
    eventually(lambda: "Python" not in first.exec("swarmctl status", check=False).out, timeout=120)


def test_site_repairs_a_host(lab: Lab, tmp_path: Path) -> None:
    first, second = lab
    second.exec("systemctl stop swarm-agent && ln -sf /usr/bin/gone /opt/swarm-agent/current/bin/python")
    as_admin(lab, tmp_path, "site.yml", "--tags", "agent", "--limit", "host2")
    eventually(lambda: len(ready_nodes(first)) == 2, timeout=180)
