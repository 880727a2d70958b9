"""Encrypted networks with real packets: three hosts in network namespaces, and what the wire between them shows."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import pytest
from scapy.layers.inet import ICMP, IP, UDP
from scapy.layers.l2 import Ether
from scapy.layers.vxlan import VXLAN

from swarm_agent.model.network.addresses import mac_of
from swarm_agent.network.plan.names import WIREGUARD_LINK
from tests.support.network_bed import Bed, Container, Host, install, lacks_wireguard
from tests.support.waiting import PATIENCE, eventually
from tests.support.wire import Frame, Wire

pytestmark = pytest.mark.timeout(240 * PATIENCE)
SECRET = b"the quick brown fox jumps over"
WIREGUARD_PORT, VXLAN_PORT = 4790, 4788
REKEY = 120  # seconds until WireGuard rekeys; fixed by its protocol


@pytest.fixture(scope="module")
def made() -> Iterator[Bed]:
    if reason := lacks_wireguard():
        pytest.skip(reason)
    with Bed(encrypted=["net1", "dual"]) as bed:
        yield bed


@pytest.fixture
def pair(bed: Bed) -> tuple[Container, Container]:
    """Containers on the encrypted network, on h1 and h2."""
    first = bed.container(bed.hosts[0], "d1", 51, ["net1"])
    second = bed.container(bed.hosts[1], "d2", 52, ["net1"])
    bed.rows += [("h1", bed.row("d1", 51, ["net1"], ())), ("h2", bed.row("d2", 52, ["net1"], ()))]
    bed.update()
    return first, second


SPEAK = """
import socket, sys
link = socket.create_connection((sys.argv[1], 80), timeout=20)
link.makefile("rb").readline()
link.sendall(sys.argv[2].encode() * 100)
got = b""
while len(got) < len(sys.argv[2]) * 100:
    got += link.recv(65536)
print(len(got))
"""


def speak(source: Container | Host, address: str, text: bytes = SECRET) -> str:
    """Send a text many times to a container that sends it back."""
    command = ["ip", "netns", "exec", source.namespace, sys.executable, "-c", SPEAK, address, text.decode()]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60 * PATIENCE, check=True)
    return done.stdout.strip()


def between_hosts(wire: Wire) -> list[Frame]:
    addresses = {host.address for host in wire.bed.hosts}
    return [
        frame for frame in wire.frames if IP in frame.outer and {frame.outer[IP].src, frame.outer[IP].dst} <= addresses
    ]


def is_clear(frame: Frame) -> bool:
    """Whether the frame is unencrypted VXLAN of an encrypted network, or contains the secret in clear text."""
    return (UDP in frame.outer and frame.outer[UDP].dport == VXLAN_PORT) or SECRET in bytes(frame.outer)


def test_ipv4_traffic_is_encrypted_on_the_wire(bed: Bed, pair: tuple[Container, Container]) -> None:
    with Wire(bed) as wire:
        assert speak(pair[0], "10.0.1.52") == str(len(SECRET) * 100)
    frames = between_hosts(wire)
    assert len(frames) > 8
    assert {frame.outer[UDP].dport if UDP in frame.outer else None for frame in frames} == {WIREGUARD_PORT}
    assert not any(SECRET in bytes(frame.outer) for frame in wire.frames)
    assert max(frame.outer[IP].len for frame in frames) <= 1500


def test_ipv6_traffic_is_encrypted_on_the_wire(bed: Bed) -> None:
    first = bed.container(bed.hosts[0], "e1", 71, ["dual"])
    bed.container(bed.hosts[1], "e2", 72, ["dual"])
    bed.rows += [("h1", bed.row("e1", 71, ["dual"], ())), ("h2", bed.row("e2", 72, ["dual"], ()))]
    bed.update()
    other = bed.DUAL.beside("10.0.2.72")
    with Wire(bed) as wire:
        assert speak(first, other) == str(len(SECRET) * 100)
    frames = between_hosts(wire)
    assert len(frames) > 8
    assert {frame.outer[UDP].dport if UDP in frame.outer else None for frame in frames} == {WIREGUARD_PORT}
    assert not any(SECRET in bytes(frame.outer) for frame in wire.frames)
    assert bed.ask(first.namespace, other, 80, payload=2_000_000) == [f"e2 {bed.DUAL.beside('10.0.2.71')} 2000000"]


def test_traffic_of_an_unencrypted_network_is_readable_on_the_wire(bed: Bed) -> None:
    """A control: it shows that the tests above would detect clear text."""
    bed.container(bed.hosts[1], "c2", 22)
    bed.rows += [("h2", bed.row("c2", 22, ports=()))]
    bed.update()
    with Wire(bed) as wire:
        assert speak(bed.hosts[0], "10.0.0.22") == str(len(SECRET) * 100)  # only hosts connect on the ingress network
    assert any(SECRET in bytes(frame.outer) for frame in between_hosts(wire))


def test_large_payloads_and_vips_pass(bed: Bed, pair: tuple[Container, Container]) -> None:
    assert bed.ask(pair[0].namespace, "10.0.1.52", 80, payload=2_000_000) == ["d2 10.0.1.51 2000000"]
    vip = "10.0.1.200"
    bed.rows = [("h2", bed.row("d2", 52, ["net1"], (), {"net1": vip})), ("h1", bed.row("d1", 51, ["net1"], ()))]
    bed.update()
    assert bed.ask(pair[0].namespace, vip, 80) == ["d2 10.0.1.11"]
    assert bed.ask(bed.hosts[2].namespace, vip, 80) == ["d2 10.0.1.13"]


def test_a_clear_packet_does_not_enter_an_encrypted_network(bed: Bed, pair: tuple[Container, Container]) -> None:
    opened = bed.container(bed.hosts[1], "c2", 22)
    before = dropped(bed.hosts[1])
    member = bed.hosts[2].namespace  # the unencrypted port accepts only the cluster's hosts
    forge(member, 4789, 4098, "10.0.1.52")
    forge(member, 4789, 4097, "10.0.0.22")  # control: this one reaches the unencrypted network
    forge(bed.client, VXLAN_PORT, 4098, "10.0.1.52")
    assert eventually(lambda: (echoes(opened), dropped(bed.hosts[1])) == (1, before + 1))
    assert echoes(pair[1]) == 0


def forge(namespace: str, port: int, vni: int, target: str) -> None:
    """Send a forged VXLAN frame with a ping from a network namespace to h2. It has h3's address as its source."""
    source = target[:-2] + "13"
    inner = Ether(dst=mac_of(target), src=mac_of(source)) / IP(src=source, dst=target) / ICMP()
    payload = bytes(VXLAN(vni=vni, flags=8) / inner)
    code = f"import socket; socket.socket(type=socket.SOCK_DGRAM).sendto({payload!r}, ('10.99.0.2', {port}))"
    subprocess.run(["ip", "netns", "exec", namespace, sys.executable, "-c", code], check=True)


def echoes(container: Container) -> int:
    """How many pings have reached a container."""
    command = ["ip", "netns", "exec", container.namespace, "cat", "/proc/net/snmp"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    names, values = (line.split() for line in lines if line.startswith("Icmp:"))
    return int(values[names.index("InEchos")])


def dropped(host: Host) -> int:
    """How many clear packets to the port of encrypted networks a host has dropped."""
    lines = host.run("iptables -t raw -nvxL SWARM-UNDERLAY").splitlines()
    return sum(int(line.split()[0]) for line in lines if f"dpt:{VXLAN_PORT}" in line and "DROP" in line)


def test_a_host_without_key_gets_nothing_rather_than_clear_packets(bed: Bed, pair: tuple[Container, Container]) -> None:
    with Wire(bed) as wire:
        bed.keys["h2"] = ""
        bed.update()
        answers = bed.ask(pair[0].namespace, "10.0.1.52", 80)
    assert answers[0].startswith("error")
    assert not any(is_clear(frame) for frame in between_hosts(wire))
    del bed.keys["h2"]
    bed.update()
    assert bed.ask(pair[0].namespace, "10.0.1.52", 80) == ["d2 10.0.1.51"]


@pytest.mark.parametrize(
    "damage",
    [
        f"ip link del {WIREGUARD_LINK}",
        f"ip link set {WIREGUARD_LINK} down",
        "ip rule del iif lo ipproto udp dport 4788",
        "iptables -t raw -F",
        "iptables -t mangle -F",
    ],
)
def test_external_damage_is_repaired_without_leaking_clear_text(
    bed: Bed, pair: tuple[Container, Container], damage: str
) -> None:
    assert speak(pair[0], "10.0.1.52") == str(len(SECRET) * 100)
    with Wire(bed) as wire:
        bed.hosts[0].run(damage)
        assert eventually(lambda: bed.ask(pair[0].namespace, "10.0.1.52", 80) == ["d2 10.0.1.51"])
        assert eventually(lambda: "4788" in bed.hosts[0].run("ip rule") and "4788" in guards(bed))
    assert not any(is_clear(frame) for frame in between_hosts(wire))


def guards(bed: Bed) -> str:
    rules = [bed.hosts[0].run(f"iptables -t {table} -S") for table in ("raw", "mangle")]
    return rules[0] if all(str(VXLAN_PORT) in text for text in rules) else ""


def test_a_removed_host_is_no_longer_a_wireguard_peer(bed: Bed, pair: tuple[Container, Container]) -> None:
    key = bed.key(bed.hosts[1])
    bed.update(hosts=[bed.hosts[0]], alive=[bed.hosts[0], bed.hosts[2]])
    peers = bed.hosts[0].command("wireguard-peers")
    assert key not in peers and bed.key(bed.hosts[2]) in peers


def test_the_key_survives_an_agent_restart(bed: Bed, pair: tuple[Container, Container]) -> None:
    before = bed.key(bed.hosts[0])
    bed.restart_agent(bed.hosts[0])
    bed.update()
    assert bed.key(bed.hosts[0]) == before
    assert bed.ask(pair[0].namespace, "10.0.1.52", 80) == ["d2 10.0.1.51"]


def test_no_packet_is_lost_when_keys_change(bed: Bed, pair: tuple[Container, Container]) -> None:
    install("ping", "iputils-ping")
    count = int((REKEY + 20) / 0.1)
    speak(pair[0], "10.0.1.52")
    with Wire(bed, seconds=2 * REKEY) as wire:
        command = f"ip netns exec {pair[0].namespace} ping -q -i 0.1 -W 10 -c {count} 10.0.1.52"
        done = subprocess.run(command.split(), capture_output=True, text=True, check=False)
    assert f"{count} packets transmitted, {count} received, 0% packet loss" in done.stdout, done.stdout
    payloads = [bytes(frame.outer[UDP].payload) for frame in between_hosts(wire) if frame.port == "h1"]
    assert sum(payload[:4] == b"\x01\0\0\0" for payload in payloads) >= 1  # a handshake while packets were under way
