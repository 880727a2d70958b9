"""Forged VXLAN packets: what outsiders, containers and other hosts can reach through the data path port."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator

import pytest

from swarm_agent.model.network.addresses import mac_of
from swarm_agent.network.plan.names import MESH_VNI, mesh_mac
from tests.support.network_bed import Bed
from tests.support.waiting import PATIENCE, eventually

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.timeout(120 * PATIENCE),
]
UNPUBLISHED = 9999

FORGE = """
import socket, struct, sys
outer_source, outer_target, vni, mac_from, mac_to, inner_source, inner_target, port = sys.argv[1:]
def checksum(data):
    total = sum(struct.unpack(f">{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF
def udp(source, target, source_port, port, payload):
    size = 20 + 8 + len(payload)
    head = struct.pack(">BBHHHBBH4s4s", 0x45, 0, size, 7, 0, 64, 17, 0, *map(socket.inet_aton, (source, target)))
    head = head[:10] + struct.pack(">H", checksum(head)) + head[12:]
    return head + struct.pack(">HHHH", source_port, port, 8 + len(payload), 0) + payload
macs = b"".join(bytes.fromhex(mac.replace(":", "")) for mac in (mac_to, mac_from))
frame = macs + b"\\x08\\x00" + udp(inner_source, inner_target, 5000, int(port), b"forged")
vxlan = struct.pack(">II", 0x08000000, int(vni) << 8) + frame
link = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
for _ in range(3):
    link.sendto(udp(outer_source, outer_target, 50000, 4789, vxlan), (outer_target, 0))
"""

LISTEN = """
import socket, sys
link = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
link.bind(("0.0.0.0", int(sys.argv[1])))
print("ready", flush=True)
while True:
    print(link.recv(100).decode(), flush=True)
"""


@pytest.fixture(scope="module")
def made() -> Iterator[Bed]:
    with Bed() as bed:
        yield bed


class Listener:
    """Counts the datagrams that reach a port in a namespace."""

    def __init__(self, namespace: str, port: int) -> None:
        command = ["ip", "netns", "exec", namespace, sys.executable, "-c", LISTEN, str(port)]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert self._process.stdout and self._process.stdout.readline() == "ready\n"
        os.set_blocking(self._process.stdout.fileno(), False)

    def heard(self) -> bool:
        assert self._process.stdout
        return bool(self._process.stdout.readline())

    def close(self) -> None:
        self._process.kill()
        self._process.wait()


@pytest.fixture
def targets(bed: Bed) -> Iterator[dict[str, Listener]]:
    """Ports that must be unreachable through the tunnel: an unpublished port of a task on h2, and a port of h2."""
    task = bed.container(bed.hosts[1], "c2", 22)
    bed.rows.append(("h2", bed.row("c2", 22)))
    bed.update()
    found = {
        "10.0.0.22": Listener(task.namespace, UNPUBLISHED),
        "10.99.0.2": Listener(bed.hosts[1].namespace, UNPUBLISHED),
    }
    yield found
    for listener in found.values():
        listener.close()


def forge(
    namespace: str,
    source: str,
    through: str,
    target: str,
    port: int = UNPUBLISHED,
    *,
    vni: int = MESH_VNI,
    mac: str = "",
) -> None:
    """Send a frame as the mesh tunnel of h3 would, from `source` to the data path port of `through`."""
    macs = [mesh_mac("10.99.0.3"), mac or mesh_mac(through)]
    command = ["ip", "netns", "exec", namespace, sys.executable, "-c", FORGE]
    subprocess.run([*command, source, through, str(vni), *macs, "10.99.0.3", target, str(port)], check=True, timeout=30)


def assert_closed(targets: dict[str, Listener]) -> None:
    time.sleep(0.3 * PATIENCE)  # a packet that gets through arrives immediately
    assert [address for address, listener in targets.items() if listener.heard()] == []


@pytest.mark.parametrize("through", ["10.99.0.1", "10.99.0.2"])
@pytest.mark.parametrize("source", ["10.0.1.31", "10.99.0.3", "10.99.0.1"], ids=["own", "of a host", "of its host"])
def test_containers_cannot_inject_packets_into_the_data_path(
    bed: Bed, targets: dict[str, Listener], through: str, source: str
) -> None:
    """This holds for their own host and for other hosts, with any source address."""
    evil = bed.container(bed.hosts[0], "evil", 31, ["net1"])
    for target in targets:
        forge(evil.namespace, source, through, target)
    assert_closed(targets)


def test_outsiders_cannot_inject_packets_into_the_data_path(bed: Bed, targets: dict[str, Listener]) -> None:
    for target in targets:
        forge(bed.client, "10.99.0.100", "10.99.0.2", target)
    assert_closed(targets)


def test_outsiders_cannot_enter_overlay_networks(bed: Bed, targets: dict[str, Listener]) -> None:
    of_ingress = 4097
    forge(bed.client, "10.99.0.100", "10.99.0.2", "10.0.0.22", vni=of_ingress, mac=mac_of("10.0.0.22"))
    assert_closed(targets)


def test_hosts_reach_published_ports_through_the_tunnel_and_nothing_else(
    bed: Bed, targets: dict[str, Listener]
) -> None:
    bed.rows[:] = [("h2", bed.row("c2", 22, active=False))]  # an inactive task still accepts packets in flight
    bed.update()
    for target in targets:
        forge(bed.hosts[2].namespace, "10.99.0.3", "10.99.0.2", target)
    assert_closed(targets)
    counter = "-d 10.0.0.22/32 -p udp -m udp --dport 53 -j RETURN"
    before = packets(bed, counter)
    forge(bed.hosts[2].namespace, "10.99.0.3", "10.99.0.2", "10.0.0.22", 53)
    assert eventually(lambda: packets(bed, counter) > before)


def packets(bed: Bed, rule: str) -> int:
    """The number of packets that matched a rule on h2."""
    lines = bed.hosts[1].run("iptables -t mangle -vS SWARM-DOORS").splitlines()
    return sum(int(line.split(" -c ")[1].split()[0]) for line in lines if rule.rpartition(" -j")[0] in line)


def test_a_host_whose_route_leaves_by_another_link_is_not_heard_on_the_data_path(bed: Bed) -> None:
    """A rule that names the link spares the lookup of the route. It must go when that route changes."""
    second, third = bed.hosts[1:]
    bed.update()

    def count_arrivals() -> int:
        forge(third.namespace, third.address, second.address, "10.0.0.22", 53)
        time.sleep(0.3 * PATIENCE)
        return int(second.run("cat /sys/class/net/swmesh/statistics/rx_packets"))

    def has_link_rule() -> bool:
        return f"-s {third.address}/32 -i eth0" in second.run("iptables -t raw -S SWARM-PATH")

    assert has_link_rule() and count_arrivals() < count_arrivals()
    second.run("ip link add private up type veth peer name private-end")
    try:
        second.run("ip link set private-end up")
        second.run(f"ip route add {third.address}/32 dev private")
        eventually(lambda: not has_link_rule(), timeout=10)
        assert count_arrivals() == count_arrivals()
    finally:
        second.run("ip link delete private")
