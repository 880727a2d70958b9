"""Service and task names, resolved from inside containers on three hosts."""

from __future__ import annotations

import json

import pytest
from dnslib import DNSRecord

from swarm_agent.system.resolvers import nameservers
from tests.support.clusterkit import BRIEFLY, cluster, running, task_containers
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]

LOOK_UP = """
import json, socket, sys
found = {}
for name in sys.argv[1:]:
    try:
        found[name] = sorted({entry[4][0] for entry in socket.getaddrinfo(name, 80, socket.AF_INET)})
    except OSError as error:
        found[name] = error.args[0]
print(json.dumps(found))
"""
REVERSE = "import socket, sys; print(socket.gethostbyaddr(sys.argv[1])[0])"
FETCH = "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1], timeout=3).read().decode())"
QUERY = """
import socket, sys
link = socket.socket(type=socket.SOCK_DGRAM)
link.settimeout(30)
link.sendto(bytes.fromhex(sys.argv[2]), (sys.argv[1], 53))
print(link.recv(4096).hex())
"""


def python(host: Host, service: str, code: str, *arguments: str) -> str:
    """Run Python in the service's container on a host."""
    [container] = task_containers(host, service)
    return host.engine("exec", container, "python3", "-c", code, *arguments).out


def look_up(host: Host, service: str, *names: str) -> dict[str, list[str] | int]:
    """Resolve names in the service's container on a host. Each result is a list of addresses or an error code."""
    return json.loads(python(host, service, LOOK_UP, *names))


@pytest.fixture(scope="module")
def host1(lab: Lab) -> Host:
    """A cluster with networks front and back: `web` on front, `db` on back, `both` on both, a task per host each."""
    first = cluster(lab)
    for network in ("front", "back"):
        first.docker("network", "create", "--driver", "overlay", "--attachable", network)
    for name, *options in (
        ("web", "--network", "name=front,alias=www"),
        ("db", "--network", "back", "--endpoint-mode", "dnsrr"),
        ("both", "--network", "front", "--network", "back", "--hostname", "both-{{.Node.Hostname}}"),
    ):
        first.docker("service", "create", BRIEFLY, "--name", name, "--mode", "global", *options, "whoami", timeout=120)
    return first


def addresses(host1: Host, service: str, network: str) -> list[str]:
    """The addresses of a service's running tasks on a network, as the managers know them."""
    found = []
    for task in running(host1, service):
        [details] = host1.docker("inspect", "--type", "task", task["id"]).json
        found += [
            address.partition("/")[0]
            for attachment in details["NetworksAttachments"]
            if attachment["Network"]["Spec"]["Name"] == network
            for address in attachment["Addresses"]
        ]
    return sorted(found)


def vip(host1: Host, service: str, network: str) -> str:
    [network_id] = [one["Id"] for one in host1.docker("network", "inspect", network).json]
    [details] = host1.docker("service", "inspect", service).json
    [found] = [one["Addr"] for one in details["Endpoint"]["VirtualIPs"] if one["NetworkID"] == network_id]
    return found.partition("/")[0]


def test_services_aliases_and_tasks_have_names_on_every_host(lab, host1):
    virtual, tasks = vip(host1, "web", "front"), addresses(host1, "web", "front")
    assert len(tasks) == 3
    expected = {
        "web": [virtual], "www": [virtual], "web.front": [virtual], "tasks.web": tasks, "tasks.www.front": tasks
    }  # fmt: skip
    for host in lab:
        eventually(lambda host=host: look_up(host, "web", *expected) == expected)


def test_a_service_without_a_vip_resolves_to_all_its_tasks(lab, host1):
    tasks = addresses(host1, "db", "back")
    for host in lab:
        eventually(lambda host=host: look_up(host, "db", "db", "tasks.db") == {"db": tasks, "tasks.db": tasks})


def test_a_remote_task_resolves_by_name_hostname_and_reverse_lookup(lab, host1):
    here, there = lab.host("host1"), lab.host("host3")
    [container] = task_containers(there, "web")
    short = there.engine("inspect", "--format", "{{.Id}}", container).out[:12]
    found = look_up(here, "web", container, short, f"{container}.front")
    [address] = found[container]
    assert found == {name: [address] for name in found} and address in addresses(host1, "web", "front")
    assert python(here, "web", REVERSE, address) == f"{container}.front"
    assert look_up(here, "web", "both-host3")["both-host3"][0] in addresses(host1, "both", "front")


def test_requests_by_name_reach_every_task(lab, host1):
    def answers() -> set[str]:
        return {json.loads(python(lab.host("host2"), "both", FETCH, "http://web/"))["container"] for _ in range(6)}

    eventually(lambda: len(answers()) > 1)


def test_names_resolve_only_on_their_own_networks(lab, host1):
    for host in lab:
        found = look_up(host, "web", "db", "db.back", "tasks.db")
        assert all(isinstance(one, int) for one in found.values()), found
        assert look_up(host, "both", "db", "web") == {
            "db": addresses(host1, "db", "back"),
            "web": [vip(host1, "web", "front")],
        }


def test_a_stopped_task_is_removed_from_dns(lab, host1):
    host1.docker(f"service create {BRIEFLY} --name short --network front --replicas 3 whoami", timeout=120)
    eventually(lambda: len(look_up(host1, "web", "tasks.short")["tasks.short"]) == 3)
    host1.docker("service scale --detach short=1")
    eventually(lambda: look_up(host1, "web", "tasks.short")["tasks.short"] == addresses(host1, "short", "front"))
    host1.docker("service rm short")
    eventually(lambda: isinstance(look_up(host1, "web", "short")["short"], int))


def servers(host: Host, container: str) -> list[str]:
    return nameservers(host.engine("exec", container, "cat", "/etc/resolv.conf").out)


def test_a_task_queries_its_own_host_and_falls_back_to_others_while_the_agent_is_down(lab, host1):
    host = lab.host("host3")
    [container] = task_containers(host, "web")
    gateway = host.engine("inspect", "--format", "{{.NetworkSettings.Networks.front.Gateway}}", container).out
    assert servers(host, container) == [gateway, "127.0.0.11"]
    # A task knows the hosts that were on its network when it was created.
    host1.docker(f"service create {BRIEFLY} --name late --network front --constraint node.hostname==host3 whoami")
    host.exec("systemctl stop swarm-agent")
    try:
        assert look_up(host, "late", "web") == {"web": [vip(host1, "web", "front")]}
    finally:
        host.exec("systemctl start swarm-agent")
        host1.docker("service rm late")


def test_a_task_connected_to_an_engine_network_resolves_its_names(lab, host1):
    [container] = task_containers(host1, "both")
    host1.engine("network create near")
    host1.engine("run --detach --name neighbour --network near alpine sleep 1d")
    host1.engine("network", "connect", "near", container)
    try:
        eventually(lambda: all(isinstance(one, list) for one in look_up(host1, "both", "neighbour", "web").values()))
    finally:
        host1.engine("network", "disconnect", "near", container)
        host1.engine("rm --force neighbour")
        host1.engine("network rm near")


def test_a_task_has_its_hostname_before_it_is_healthy(lab, host1):
    health = "--health-cmd false --health-start-period 1h"
    host1.docker(f"service create --detach --name slow --hostname early --network front {health} alpine sleep 1d")
    try:
        eventually(lambda: all(isinstance(look_up(host, "web", "early")["early"], list) for host in lab))
    finally:
        host1.docker("service rm slow")


def test_swarmctl_resolves_names_on_the_host(lab, host1):
    for host in lab:
        shown = host.exec("/opt/swarm-agent/current/bin/swarmctl dns web").lines
        assert shown[1].split() == ["web.front", "A", shown[1].split()[2], vip(host1, "web", "front")]


def test_dns_recovers_after_agent_restart_engine_restart_and_bridge_address_loss(lab, host1):
    host, expected = lab.host("host2"), {"web": [vip(host1, "web", "front")]}
    host.exec("systemctl restart swarm-agent")
    eventually(lambda: look_up(host, "web", "web") == expected)
    host.exec("systemctl restart docker", timeout=120)
    eventually(lambda: look_up(host, "web", "web") == expected)
    [network_id] = [one["Id"] for one in host1.docker("network inspect front").json]
    bridge = f"swb-{network_id[:11]}"
    host.exec(f"ip address flush dev {bridge}")
    eventually(lambda: look_up(host, "web", "web") == expected)


def test_an_unknown_name_fails_to_resolve(lab, host1):
    """The agent replies even if the host's resolvers do not. `look_up` cannot tell such a reply from a timeout."""
    assert isinstance(look_up(host1, "web", "nobody.invalid")["nobody.invalid"], int)
    [container] = task_containers(host1, "web")
    query = DNSRecord.question("nobody.invalid").pack().hex()
    reply = python(host1, "web", QUERY, servers(host1, container)[0], query)
    assert DNSRecord.parse(bytes.fromhex(reply)).rr == []
