"""The cluster's encryption with real packets: two hosts in network namespaces, and what the wire between them shows."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest
from scapy.layers.inet import IP, UDP

from swarm_agent.model.report.encryption_stages import EncryptionStage
from swarm_agent.network.plan.names import WIREGUARD_LINK, WIREGUARD_TABLE
from tests.support.network_bed import Bed, Host, lacks_wireguard, run
from tests.support.waiting import PATIENCE, eventually
from tests.support.wire import Frame, Wire

pytestmark = pytest.mark.timeout(240 * PATIENCE)
OFF, PREPARED, SENDING, ON = EncryptionStage
VXLAN_PORT, WIREGUARD_PORT = 4789, 4790
VIP, TASK, TASK_ON_INGRESS = "10.0.1.200", "10.0.1.52", "10.0.0.52"

ECHO = """
import socket, sys
link = socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=float(sys.argv[3]))
answers = link.makefile("rb")
answers.readline()
print("ready", flush=True)
for line in sys.stdin:
    word, times = line.split()
    text = word.encode() * int(times)
    link.sendall(text)
    print(answers.read(len(text)) == text, flush=True)
"""
SHOUT = """
import socket, sys
for _ in range(20):
    socket.socket(type=socket.SOCK_DGRAM).sendto(b"a secret datagram", (sys.argv[1], 53))
"""


@pytest.fixture(scope="module")
def made() -> Iterator[Bed]:
    if reason := lacks_wireguard():
        pytest.skip(reason)
    with Bed(hosts=2) as bed:
        yield bed


def populate(bed: Bed) -> None:
    """Start a client task on h1, and on h2 a server with a VIP and a published port."""
    bed.container(bed.hosts[0], "app", 51, ["net1"])
    bed.container(bed.hosts[1], "db", 52, ["ingress", "net1"])
    bed.rows += [
        ("h1", bed.row("app", 51, ["net1"], ())),
        ("h2", bed.row("db", 52, ["ingress", "net1"], vips={"net1": VIP})),
    ]
    bed.update()


@pytest.fixture
def clear(bed: Bed) -> Bed:
    bed.encrypt(OFF)
    populate(bed)
    return bed


@pytest.fixture
def sealed(bed: Bed) -> Bed:
    bed.encrypt(ON)
    populate(bed)
    return bed


class Connections:
    """One open connection from h1 to h2 for each kind of traffic."""

    def __init__(self, bed: Bed, stack: ExitStack) -> None:
        ways = {
            "query": (bed.prefix + "app", VIP, 80),
            "request": (bed.hosts[0].namespace, TASK_ON_INGRESS, 80),  # as a router connects
            "published": (bed.client, bed.hosts[0].address, 8080),
        }
        self._clients = {}
        for kind, (namespace, address, port) in ways.items():
            command = ["ip", "netns", "exec", namespace, sys.executable, "-c", ECHO, address, str(port)]
            client = self._clients[kind] = subprocess.Popen(
                [*command, str(20 * PATIENCE)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )
            stack.enter_context(client)
            stack.callback(client.kill)
        assert self._answers() == dict.fromkeys(ways, "ready")

    def _answers(self) -> dict[str, str]:
        return {kind: client.stdout.readline().strip() for kind, client in self._clients.items()}

    def talk(self, times: int = 1000) -> None:
        """Send a secret over each connection and get it back. By default it fills several packets."""
        self.send(times)
        self.receive()

    def send(self, times: int = 1000) -> None:
        for kind, client in self._clients.items():
            print(f"secret-{kind} {times}", file=client.stdin, flush=True)

    def receive(self) -> None:
        assert self._answers() == dict.fromkeys(self._clients, "True")

    def readable(self, bed: Bed) -> set[str]:
        """Talk, and return the kinds whose secret is on the wire of h2, which no client uses."""
        with Wire(bed) as wire:
            self.talk()
        captured = [bytes(frame.outer) for frame in of_h2(wire)]
        assert sum(map(len, captured)) > 2 * 36_000  # the capture has seen all of it
        return {kind for kind in self._clients if any(f"secret-{kind}".encode() in data for data in captured)}


@contextmanager
def connected(bed: Bed) -> Iterator[Connections]:
    with ExitStack() as stack:
        yield Connections(bed, stack)


def of_h2(wire: Wire) -> list[Frame]:
    return [frame for frame in wire.frames if frame.port == "h2"]


def is_clear(frame: Frame) -> bool:
    return IP in frame.outer and not (UDP in frame.outer and frame.outer[UDP].dport == WIREGUARD_PORT)


def mtu(bed: Bed, container: str) -> int:
    return int(run(f"ip -n {bed.prefix}{container} -o link show eth0").split()[4])


def test_a_query_a_request_and_a_published_port_are_readable_only_without_encryption(clear: Bed) -> None:
    with connected(clear) as connections:
        assert connections.readable(clear) == {"query", "request", "published"}
    clear.encrypt()
    with connected(clear) as connections:
        assert connections.readable(clear) == set()


def test_open_connections_live_through_both_changes_while_one_host_is_a_stage_behind(clear: Bed) -> None:
    first, second = clear.hosts
    with connected(clear) as connections:
        for stage in (PREPARED, SENDING, ON, SENDING, PREPARED, OFF):
            first.stage = stage
            clear.update([first])
            connections.talk(times=1000 if stage.sends == second.stage.sends else 1)
            connections.send()  # with different MTUs, these packets arrive only after the next line
            second.stage = stage
            clear.update([second])
            connections.receive()
            assert (mtu(clear, "app"), mtu(clear, "db")) == ((1390, 1390) if stage.sends else (1450, 1450))
            if stage is ON:
                assert connections.readable(clear) == set()
    assert WIREGUARD_LINK not in first.run("ip link") + first.run("iptables-save")
    assert first.encryption is None


def test_a_closed_port_shows_before_any_traffic_depends_on_it(clear: Bed) -> None:
    first, second = clear.hosts
    closed = f"INPUT -p udp --dport {WIREGUARD_PORT} -j DROP"
    second.run(f"iptables -A {closed}")
    try:
        clear.encrypt(PREPARED)
        assert clear.ask(clear.prefix + "app", VIP, 80) == ["db 10.0.1.11"]
        assert (first.encryption.silent, second.encryption.silent) == ([second.address], [first.address])
    finally:
        second.run(f"iptables -D {closed}")
    eventually(lambda: first.encryption.silent == second.encryption.silent == [])


@contextmanager
def input_rule(bed: Bed, rule: str, place: str = "-A") -> Iterator[None]:
    """Give both hosts a rule in the chain INPUT, by default at its end."""
    for host in bed.hosts:
        host.run(f"iptables {place} INPUT {rule}")
    yield
    for host in bed.hosts:
        host.run(f"iptables -D INPUT {rule}")


def test_a_firewall_needs_to_accept_only_the_port_of_wireguard(sealed: Bed) -> None:
    """The firewall drops every protocol, and traffic does stop without that port."""
    with input_rule(sealed, "-j DROP"):
        with input_rule(sealed, f"-p udp --dport {WIREGUARD_PORT} -j ACCEPT", "-I"):
            assert sealed.ask(sealed.prefix + "app", VIP, 80) == ["db 10.0.1.11"]
        assert sealed.ask(sealed.prefix + "app", VIP, 80) == ["error timed out"]


def test_an_encrypting_host_refuses_clear_packets(sealed: Bed) -> None:
    first, second = sealed.hosts
    first.stage = PREPARED
    sealed.update()
    second.run("iptables -t raw -Z SWARM-UNDERLAY")
    shout(sealed)
    rule = f"dpt:{VXLAN_PORT} ADDRTYPE match dst-type LOCAL"
    [counted] = [line for line in second.run("iptables -t raw -nvxL SWARM-UNDERLAY").splitlines() if rule in line][-1:]
    assert "DROP" in counted and int(counted.split()[0]) >= 20


def shout(bed: Bed) -> None:
    run_in = ["ip", "netns", "exec", bed.prefix + "app", sys.executable, "-c", SHOUT, TASK]
    subprocess.run(run_in, check=True)


def wireguard_go(host: Host) -> list[int]:
    """The ids of the host's wireguard-go processes; none where the kernel has WireGuard."""
    pids = run(f"ip netns pids {host.namespace}").split()
    return [int(pid) for pid in pids if run(f"ps -o comm= -p {pid}", check=False).startswith("wireguard")]


def test_traffic_goes_on_without_the_agent_and_its_successor_keeps_the_link(sealed: Bed) -> None:
    first = sealed.hosts[0]
    before = wireguard_go(first), first.run(f"cat /sys/class/net/{WIREGUARD_LINK}/ifindex")
    with connected(sealed) as connections:
        first.process.kill()
        first.process.wait()
        assert connections.readable(sealed) == set()
        sealed.restart_agent(first)
        sealed.update()
        connections.talk()
    assert (wireguard_go(first), first.run(f"cat /sys/class/net/{WIREGUARD_LINK}/ifindex")) == before


@pytest.mark.parametrize(
    "also",
    ["true", "iptables -t mangle -F", f"ip rule del iif lo ipproto udp dport {VXLAN_PORT} table {WIREGUARD_TABLE}"],
)
def test_nothing_leaves_while_wireguard_is_dead_and_the_agent_then_repairs_it(sealed: Bed, also: str) -> None:
    first = sealed.hosts[0]
    with connected(sealed) as connections:
        with Wire(sealed) as wire:
            first.process.send_signal(signal.SIGSTOP)
            try:
                for pid in wireguard_go(first):
                    os.kill(pid, signal.SIGKILL)
                first.run(f"ip link del {WIREGUARD_LINK}", check=False)
                first.run(also)
                shout(sealed)
            finally:
                first.process.send_signal(signal.SIGCONT)
            connections.talk()
        assert of_h2(wire) and not any(map(is_clear, of_h2(wire)))


def test_a_host_without_a_key_gets_nothing(sealed: Bed) -> None:
    sealed.keys["h2"] = ""
    sealed.update([sealed.hosts[0]])
    with Wire(sealed) as wire:
        shout(sealed)
    assert not any(map(is_clear, of_h2(wire)))


@pytest.mark.ends_lab
def test_hosts_encrypt_behind_a_providers_nat(bed: Bed) -> None:
    """h2 is known as 10.99.0.2 but has 10.98.0.2. A machine in front of it translates, as a cloud does."""
    second = bed.hosts[1]
    bed.encrypt(OFF)
    second.run("ip link del eth0")
    provider = bed.machine("h2nat", second.address)
    run(f"ip -n {provider} link add inner type veth peer name eth0 netns {second.namespace}")
    run(f"ip -n {bed.prefix}switch link set h2nat down")  # Linux 6.1 renames only a link that is already down
    run(f"ip -n {bed.prefix}switch link set h2nat name h2")  # the port that `Wire` watches
    run(f"ip -n {bed.prefix}switch link set h2 up")
    for command in (
        "ip addr add 10.98.0.1/24 dev inner",
        "ip link set inner up",
        "sysctl -qw net.ipv4.ip_forward=1",
        "iptables -t nat -A PREROUTING -i eth0 -j DNAT --to-destination 10.98.0.2",
        f"iptables -t nat -A POSTROUTING -s 10.98.0.2 -o eth0 -j SNAT --to-source {second.address}",
        "iptables -A FORWARD -i inner ! -s 10.98.0.2 -j DROP",
    ):
        run(f"ip netns exec {provider} {command}")
    for command in ("addr add 10.98.0.2/24 dev eth0", "link set eth0 up", "route add default via 10.98.0.1"):
        second.run(f"ip {command}")
    bed.hosts[0].run("ip neigh flush dev eth0")
    bed.restart_agent(second)
    bed.update()
    populate(bed)
    with connected(bed) as connections:
        for stage in (PREPARED, SENDING, ON, SENDING, PREPARED, OFF):
            bed.encrypt(stage)
            connections.talk()
            if stage is ON:
                assert connections.readable(bed) == set()
