"""The cluster beside the hosts' own addresses, routes and DNS servers.

Each lab host routes 10.0.0.0/16 to neighbours of its own, with the resolver 10.0.0.2 and db.cloud.test at 10.0.1.10.
"""

from __future__ import annotations

import contextlib
import json
import socket
from collections import Counter

import pytest
from dnslib import DNSRecord

from tests.support.clusterkit import cluster, create, http, running, task_containers
from tests.support.labkit import Host, Lab
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SWARMCTL = "/opt/swarm-agent/current/bin/swarmctl"
DAEMON_JSON = "/etc/docker/daemon.json"
LOOK_UP = """
import json, socket, sys
def address(name):
    try:
        return socket.gethostbyname(name)
    except OSError as error:
        return error.args[0]
print(json.dumps([address(name) for name in sys.argv[1:]]))
"""


@pytest.fixture(scope="module")
def host1(lab: Lab):
    """A cluster with the network front, and the service web on host2."""
    first = cluster(lab)
    first.docker("network create --driver overlay front")
    serve(first, "web", "host2", "--network", "front")
    return first


def serve(host1: Host, name: str, where: str, *options: str) -> None:
    """Run one task of whoami on a host."""
    there = ("--constraint", f"node.hostname=={where}")
    host1.docker("service", "create", "--detach", "--name", name, *there, *options, "whoami")
    eventually(lambda: running(host1, name))


def look_up(host: Host, service: str, *names: str) -> list[str | int]:
    """The address or the error code of each name, in the service's container on a host."""
    [container] = task_containers(host, service)
    return json.loads(host.engine("exec", container, "python3", "-c", LOOK_UP, *names).out)


def subnet_of(host1: Host, network: str) -> str:
    return host1.docker("network", "inspect", network).json[0]["IPAM"]["Config"][0]["Subnet"]


# --- subnets ---------------------------------------------------------------------------------------------------------


def test_a_new_cluster_leaves_the_clouds_network_to_the_hosts(lab, host1):
    assert [subnet_of(host1, name) for name in ("ingress", "front")] == ["10.57.0.0/24", "10.57.1.0/24"]
    for host in lab:
        assert all(" dev cloud0 " in host.exec(f"ip route get {ip}").out for ip in ("10.0.0.2", "10.0.1.10"))
    assert look_up(lab.host("host2"), "web", "db.cloud.test") == ["10.0.1.10"]
    assert "overlaps" not in host1.exec(SWARMCTL, "status").out


def test_a_subnet_over_the_hosts_addresses_or_resolver_is_refused(lab, host1):
    own = host1.address.rpartition(".")[0] + ".0/24"
    for subnet, named in ((own, f"{host1.address} of host host1 in the route {own}"), ("10.0.0.2/31", "DNS server")):
        refusal = host1.docker(f"network create --driver overlay --subnet {subnet} bad", check=False)
        assert refusal.code and named in refusal.err, refusal


def test_preflight_join_and_status_report_an_overlap(lab, host1):
    host3 = lab.host("host3")
    join = f"swarm join --token {host1.docker('swarm join-token -q worker').out} {host1.address}:2377"
    node_id = host3.docker("info --format {{.Swarm.NodeID}}").out
    host3.docker("swarm leave")
    host1.docker("node", "rm", "--force", node_id)
    host3.exec("ip link add office type bridge && ip link set office up && ip address add 10.57.0.77/32 dev office")
    try:
        checked = play("site.yml", "--tags", "preflight", check=False)
        assert checked.returncode and "host3: subnet" in checked.stdout and "network rm ingress" in checked.stdout
        refusal = host3.docker(f"{join} --advertise-addr {host3.address}", check=False)
        assert "ingress covers the address 10.57.0.77 (office) of host host3" in refusal.err, refusal
        assert "network rm ingress" in refusal.err

        host3.exec("ip address flush dev office && ip route add 10.57.1.0/25 dev office")
        host3.exec("ip route add 10.57.2.0/23 dev office")
        host3.docker(join)
        told = host1.exec(SWARMCTL, "status").out
        assert "network front overlaps the route 10.57.1.0/25 (dev office) of host host3" in told
        assert "remove network front and create it again" in told
        host1.docker("network create --driver overlay next")
        eventually(lambda: host1.docker("network inspect next").json[0]["IPAM"]["Config"])
        assert subnet_of(host1, "next") == "10.57.4.0/24"
    finally:
        host3.exec("ip link delete office")
        host3.docker(join, check=False)
    eventually(lambda: "overlaps" not in host1.exec(SWARMCTL, "status").out, timeout=120)


def test_the_tasks_that_fit_a_small_network_run_on_all_hosts(lab, host1):
    host1.docker("network create --driver overlay --subnet 10.58.0.0/28 small")
    create(host1, "many", "--detach", "--network", "small", "--replicas", "12")
    eventually(lambda: len(running(host1, "many")) == 6)
    assert Counter(task["node"] for task in running(host1, "many")) == {"host1": 2, "host2": 2, "host3": 2}
    assert "Rejected" not in host1.docker("service ps many").out
    host1.docker("service rm many")


STACK = """
version: "3.8"
x-patient: &patient
  image: alpine
  stop_signal: SIGTERM
  stop_grace_period: 5m
services:
  db:
    <<: *patient
    command: [sh, -c, "echo saved > /row; httpd -h /; until [ -e /end ]; do sleep 0.2; done"]
    deploy: {placement: {constraints: [node.hostname==host2]}}
  worker:
    <<: *patient
    command: [sh, -c, "until [ -e /end ]; do sleep 0.2; done"]
    deploy: {placement: {constraints: [node.hostname==host3]}}
"""


def test_tasks_of_a_removed_stack_keep_their_network_until_they_end(lab, host1):
    host2, host3 = lab.host("host2"), lab.host("host3")
    host1.docker("stack deploy --compose-file - shop", stdin=STACK)
    eventually(lambda: running(host1, "shop_db") and running(host1, "shop_worker"))
    [db], [worker] = task_containers(host2, "shop_db"), task_containers(host3, "shop_worker")
    address = host2.engine("inspect", "--format", "{{.NetworkSettings.Networks.shop_default.IPAddress}}", db).out
    host1.docker("stack rm shop")
    try:
        # When both hosts run a later service, they have also heard of the removal.
        create(host1, "later", "--detach", "--mode", "global", "--network", "front")
        eventually(lambda: len(running(host1, "later")) == 3)
        assert host3.engine("exec", worker, "timeout", "20", "wget", "-qO-", f"http://{address}/row").out == "saved"
    finally:
        host2.engine("exec", db, "touch", "/end", check=False)
        host3.engine("exec", worker, "touch", "/end", check=False)
        host1.docker("service rm later")
    eventually(lambda: all("shop_default" not in host.engine("network ls").out for host in lab))


# --- DNS -------------------------------------------------------------------------------------------------------------


def test_only_a_task_with_a_way_out_resolves_outside_names(lab, host1):
    host1.docker("network create --driver overlay --internal closed")
    serve(host1, "shut", "host2", "--network", "closed")
    serve(host1, "both", "host2", "--network", "closed", "--network", "front")
    inside, other = look_up(lab.host("host2"), "shut", "both", "db.cloud.test")
    assert inside.startswith("10.57.") and other == socket.EAI_NONAME
    assert look_up(lab.host("host2"), "both", "db.cloud.test") == ["10.0.1.10"]
    host1.docker("service rm shut both")


def test_the_engines_dns_options_reach_tasks(lab, host1):
    host3 = lab.host("host3")
    before = host3.exec("cat", DAEMON_JSON).out + "\n"
    options = {"dns": [host3.address], "dns-search": ["corp.test"], "dns-opts": ["ndots:2", "attempts:3"]}
    host3.exec(
        "systemd-run --unit company-dns dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts "
        f"--bind-interfaces --listen-address={host3.address} --host-record=wiki.corp.test,192.0.2.44 '--address=/#/'"
    )
    restart = f"cat > {DAEMON_JSON} && systemctl reset-failed docker && systemctl restart docker"
    try:
        host3.exec(restart, stdin=json.dumps(json.loads(before) | options), timeout=120)
        serve(host1, "staff", "host3", "--network", "front")
        eventually(lambda: look_up(host3, "staff", "wiki") == ["192.0.2.44"])
        assert look_up(host3, "staff", "web")[0].startswith("10.57.1.")
        [container] = task_containers(host3, "staff")
        assert {"ndots:2", "attempts:3"} <= set(host3.engine("exec", container, "cat", "/etc/resolv.conf").out.split())
    finally:
        host1.docker("service rm staff", check=False)
        host3.exec("systemctl stop company-dns")
        host3.exec(restart, stdin=before, timeout=120)


def answers_on_53(host: Host) -> bool:
    """Whether the user's server answers on the host's address, over TCP and UDP."""
    with socket.socket(type=socket.SOCK_DGRAM) as link, contextlib.suppress(OSError):
        link.settimeout(2)
        link.sendto(b"hello", (host.address, 53))
        return b"container" in link.recv(65536) and http(host, 53) is not None
    return False


def port_53(mode: str) -> list[str]:
    return [f"--publish=mode={mode},published=53,target=53,protocol={protocol}" for protocol in ("tcp", "udp")]


@pytest.mark.parametrize(
    "options",
    [port_53("ingress"), port_53("host"), ["--network", "host"], None],
    ids=["ingress", "host mode", "host network", "plain container"],
)
def test_a_users_dns_server_works_beside_ours(lab, host1, options):
    host2 = lab.host("host2")
    try:
        if options is None:
            host2.engine("run --detach --name names --env PORT=53 -p 53:53/tcp -p 53:53/udp whoami")
        else:
            serve(host1, "names", "host2", "--env", "PORT=53", *options)
        eventually(lambda: answers_on_53(host2))
        own, other = look_up(host2, "web", "web", "db.cloud.test")
        assert own.startswith("10.57.1.") and other == "10.0.1.10"
    finally:
        host2.engine("rm --force names", check=False)
        host1.docker("service rm names", check=False)
        eventually(lambda: not task_containers(host2, "names"))


PAUSE = "[Service]\nExecStartPre=/bin/sh -c 'until [ -e /run/resume ]; do sleep 0.1; done'\n"
ASK = """
import socket, sys
socket.socket(type=socket.SOCK_DGRAM).sendto(bytes.fromhex(sys.argv[2]), (sys.argv[1], 53))
"""


@pytest.mark.ends_lab
def test_a_query_during_a_restart_of_the_agent_waits_in_its_socket(lab, host1):
    """The restart pauses between the two processes. The host may be declared down meanwhile."""
    host2, unit = lab.host("host2"), "/run/systemd/system/swarm-agent.service.d"
    gateway = host2.engine("network inspect front").json[0]["IPAM"]["Config"][0]["Gateway"]
    pid = host2.engine("inspect", "--format", "{{.State.Pid}}", *task_containers(host2, "web")).out

    def queued() -> list[int]:
        """The unread bytes of each DNS socket on the network."""
        return [int(line.split()[1]) for line in host2.exec(f"ss -Hlun src {gateway}:7953").lines]

    host2.exec(f"mkdir -p {unit} && cat > {unit}/pause.conf && systemctl daemon-reload", stdin=PAUSE)
    try:
        host2.exec("systemctl restart --no-block swarm-agent")
        eventually(lambda: host2.exec("systemctl show --value -p SubState swarm-agent").out == "start-pre")
        query = DNSRecord.question("web").pack().hex()
        host2.exec("nsenter", "--net", "--target", pid, "python3", "-c", ASK, gateway, query)
        eventually(lambda: any(queued()))
    finally:
        host2.exec(f"touch /run/resume; rm {unit}/pause.conf; systemctl daemon-reload")
        host2.exec("systemctl start swarm-agent; rm /run/resume", timeout=300)
    eventually(lambda: queued() == [0])
