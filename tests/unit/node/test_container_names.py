"""DNS for containers that were connected to a cluster network after they were created."""

from __future__ import annotations

import os
import subprocess
import sys
import tracemalloc
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest
from dnslib import DNSRecord

from swarm_agent.dataplane.container_names import MARK, configure_container, configure_task, with_servers
from swarm_agent.dataplane.dns.forward import Forwarder
from swarm_agent.dataplane.dns.messages import read_question
from swarm_agent.model.objects import Network, NetworkAttachment, Task
from swarm_agent.model.specs import NetworkSpec
from swarm_agent.system.netlink import socket_inside
from swarm_agent.system.resolvers import nameservers
from swarm_agent.worker.engine_calls import Container

ENGINES = "search example.com\nnameserver 127.0.0.11\noptions ndots:0\n"
OURS = f"search example.com\noptions ndots:0\n{MARK}\nnameserver 10.0.1.2\n"


class Plane:
    """A host with the address 10.0.1.2 on a cluster network."""

    def __init__(self) -> None:
        self.inside: dict[str, int] = {}

    def dns_server(self, address: str) -> str:
        return "10.0.1.2" if address.startswith("10.0.1.") else ""

    def forward_to_engine(self, address: str, pid: int) -> None:
        self.inside[address] = pid

    def set_way_out(self, container_id: str, way_out: bool) -> None:
        pass


def container(
    file: Path, *addresses: str, dns: tuple[str, ...] = (), running: bool = True, option: str = "edns0"
) -> Container:
    networks = {f"net{number}": {"IPAddress": address} for number, address in enumerate(addresses)}
    told = {
        "Id": "c",
        "State": {"Running": running, "Pid": 7 if running else 0},
        "HostConfig": {"Dns": list(dns), "DnsOptions": [option]},
        "ResolvConfPath": str(file),
        "NetworkSettings": {"Networks": networks},
    }
    return msgspec.convert(told, Container)


def text(file: Path) -> str:
    return file.read_text()


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """The engine's resolv.conf. Its inode must not change, because it is mounted into the container."""
    path = tmp_path / "resolv.conf"
    path.write_text(ENGINES)
    return path


async def test_a_container_that_is_connected_later_asks_this_hosts_dns_until_it_leaves(file: Path) -> None:
    plane, inode = Plane(), os.stat(file).st_ino
    for _ in range(2):
        await configure_container(container(file, "172.17.0.2", "10.0.1.7"), plane)
        assert (text(file), plane.inside) == (OURS, {"10.0.1.7": 7})
    await configure_container(container(file, "172.17.0.2"), plane)
    assert sorted(text(file).splitlines()) == sorted(ENGINES.splitlines())
    assert os.stat(file).st_ino == inode


async def test_a_container_that_was_created_with_our_dns_is_not_changed(file: Path) -> None:
    plane = Plane()
    await configure_container(container(file, "10.0.1.7", dns=("10.0.1.2", "10.0.1.3")), plane)
    assert (text(file), plane.inside) == (ENGINES, {"10.0.1.7": 0})


async def test_a_container_asks_this_host_directly_while_it_is_only_on_internal_networks(file: Path) -> None:
    await configure_container(container(file, "10.0.1.7", dns=("10.0.1.2",)), Plane(), ["net0"])
    assert nameservers(text(file)) == ["10.0.1.2", "127.0.0.11"]
    await configure_container(container(file, "10.0.1.7", "172.18.0.2", dns=("10.0.1.2",)), Plane(), ["net0"])
    assert nameservers(text(file)) == ["127.0.0.11"]


async def test_a_container_with_ndots_asks_another_host_only_while_it_has_one_network(file: Path) -> None:
    """That host may not know the names of a second network, and musl takes the first answer."""
    given = ("10.0.1.2", "10.0.1.3")
    await configure_container(container(file, "10.0.1.7", dns=given, option="ndots:2"), Plane())
    assert nameservers(text(file)) == list(given)
    await configure_container(container(file, "10.0.1.7", "10.0.1.8", dns=given, option="ndots:2"), Plane())
    assert nameservers(text(file)) == ["10.0.1.2"]


async def test_the_file_of_a_stopped_container_is_not_changed(file: Path) -> None:
    plane = Plane()
    await configure_container(container(file, "10.0.1.7", running=False), plane)
    assert (text(file), plane.inside) == (ENGINES, {"10.0.1.7": 0})


async def test_a_file_that_cannot_be_written_is_logged(tmp_path: Path, caplog: Any) -> None:
    await configure_container(container(tmp_path / "nowhere", "10.0.1.7"), Plane())
    assert "cannot set the DNS server" in caplog.text


@pytest.mark.parametrize("written", ["nameserver 9.9.9.9\n", "nameserver 127.0.0.11\nnameserver 9.9.9.9\n", "", "\n"])
def test_a_file_that_the_user_wrote_stays(written: str) -> None:
    assert with_servers(written, ["10.0.1.2"]) == written


@pytest.mark.parametrize("before", [["10.0.1.2"], ["10.0.1.2", "127.0.0.11"]])
def test_servers_that_the_user_has_added_stay(before: list[str]) -> None:
    edited = f"nameserver 127.0.0.1\n{with_servers(ENGINES, before)}nameserver 9.9.9.9\n"
    assert with_servers(edited, before) == edited
    assert nameservers(with_servers(edited, [])) == ["127.0.0.1", "127.0.0.11", "9.9.9.9"]


def task(*networks: str) -> Task:
    specs = [NetworkSpec(name=name, ingress=name == "ingress") for name in networks]
    return Task(networks_attachments=[NetworkAttachment(network=Network(spec=spec)) for spec in specs])


async def test_a_task_asks_this_host_first_while_it_has_only_its_own_networks(file: Path) -> None:
    given = ("10.0.1.2", "10.0.1.3")
    await configure_task(task("front", "ingress"), container(file, "10.0.1.7", "10.0.0.7", dns=given), None)
    assert text(file) == OURS + "nameserver 127.0.0.11\n"
    await configure_task(
        task("front", "ingress"), container(file, "10.0.1.7", "10.0.0.7", "172.18.0.2", dns=given), None
    )
    assert nameservers(text(file)) == ["127.0.0.11"]


@pytest.mark.parametrize("networks", [(), ("ingress",)])
async def test_a_task_without_cluster_dns_keeps_the_engines_file(file: Path, networks: tuple[str, ...]) -> None:
    await configure_task(task(*networks), container(file, "10.0.0.7", dns=("9.9.9.9",)), None)
    assert text(file) == ENGINES


async def test_a_container_cannot_fill_the_agents_memory_with_its_file(file: Path) -> None:
    size = 1 << 25
    os.truncate(file, size)
    tracemalloc.start()
    await configure_container(container(file, "10.0.1.7"), Plane())
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < size / 10
    assert os.stat(file).st_size == size


PROGRAM = """
import socket, threading
def answer(data): return data[:2] + b"\\x81\\x83" + data[4:]  # no such name
packets = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
packets.bind(("127.0.0.11", 53))
streams = socket.create_server(("127.0.0.11", 53))
def stream():
    while True:
        with streams.accept()[0] as asker:
            data = answer(asker.recv(4096)[2:])
            asker.sendall(len(data).to_bytes(2, "big") + data)
threading.Thread(target=stream, daemon=True).start()
print("ready", flush=True)
while True:
    data, peer = packets.recvfrom(4096)
    packets.sendto(answer(data), peer)
"""


@pytest.fixture
def program() -> Iterator[subprocess.Popen[str]]:
    """A network namespace like a container's, with a resolver at the address of the engine's resolver."""
    inside = "ip link set lo up && exec " + sys.executable + ' -c "$0"'
    command = ["unshare", "--net", "sh", "-c", inside, PROGRAM]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None and process.stdout.readline() == "ready\n"
        yield process
        process.kill()


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
@pytest.mark.parametrize("stream", [False, True])
async def test_the_engines_resolver_is_asked_inside_the_container(program: Any, stream: bool) -> None:
    opened = partial(socket_inside, program.pid)
    forwarder = Forwarder(lambda: ["127.0.0.11"], open_socket=opened, caching=False)
    data = bytes(DNSRecord.question("pal").pack())
    found = await forwarder.ask(read_question(data, stream))
    assert isinstance(found, bytes) and DNSRecord.parse(found).header.rcode == 3
    await forwarder.close()
