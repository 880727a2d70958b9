#!/usr/bin/env python3
"""Measures queries per second and latency of a DNS server, such as ours, the engine's resolver or dnsmasq.

    tests/bench/dns.py ask ADDRESS PORT NAME     measure a running server (needs only Python, so works in a container)
    tests/bench/dns.py serve PORT                run our server on 127.0.0.1 with one service, as a target for `ask`

It measures twice: with 100 queries in flight, and with one at a time. In a task's container, /etc/resolv.conf lists our
server first and the engine's resolver second.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import select
import socket
import statistics
import time

OUTSTANDING = 100


def question(name: str, number: int) -> bytes:
    """A query for an A record, with the id `number`."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return number.to_bytes(2, "big") + b"\1\0\0\1\0\0\0\0\0\0" + labels + b"\0\0\1\0\1"


def answered(packet: bytes) -> bool:
    """Whether it is an answer with at least one record."""
    return packet[3] & 15 == 0 and packet[6:8] != b"\0\0"


def flood(asker: socket.socket, name: str, seconds: float) -> float:
    """Answers per second with OUTSTANDING queries in flight. Sends all queries again after 0.1 s without an answer."""
    packets = [question(name, number) for number in range(OUTSTANDING)]
    count, end = 0, time.perf_counter() + seconds
    asker.setblocking(False)
    for packet in packets:
        asker.send(packet)
    while time.perf_counter() < end:
        if not select.select([asker], [], [], 0.1)[0]:
            for packet in packets:
                asker.send(packet)
        try:
            while time.perf_counter() < end:
                answer = asker.recv(2048)
                count += answered(answer)
                asker.send(packets[answer[1]])
        except BlockingIOError:
            pass
    return count / seconds


def one_by_one(asker: socket.socket, name: str, seconds: float) -> list[float]:
    """Latencies in seconds, sorted."""
    asker.setblocking(True)
    asker.settimeout(2)
    found, end, number = [], time.perf_counter() + seconds, 1000
    while time.perf_counter() < end:
        number = 1000 + (number + 1) % 50000
        began = time.perf_counter()
        asker.send(question(name, number))
        while asker.recv(2048)[:2] != number.to_bytes(2, "big"):
            pass
        found.append(time.perf_counter() - began)
    return sorted(found)


def measure(address: str, port: int, name: str, seconds: float, as_json: bool) -> None:
    """Print a server's rate (queries per second) and latency, as text or as JSON. JSON has latencies in seconds."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asker:
        asker.connect((address, port))
        rate = flood(asker, name, seconds)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asker:
        asker.connect((address, port))
        times = one_by_one(asker, name, seconds)
    p99 = times[len(times) * 99 // 100]
    if as_json:
        print(json.dumps({"rate": rate, "median": statistics.median(times), "p99": p99}))
        return
    print(
        f"{address}:{port} {name}: {rate:,.0f} q/s with {OUTSTANDING} outstanding; one at a time "
        f"median {statistics.median(times) * 1e3:.3f} ms, p99 {p99 * 1e3:.3f} ms"
    )


async def serve(port: int) -> None:
    """Run our server until interrupted. web.net has one address, and tasks.web.net has ten."""
    from swarm_agent.dataplane.dns.service import DnsService
    from swarm_agent.model.network.rows import AddressRow, EndpointRow
    from swarm_agent.model.objects import Network
    from swarm_agent.model.specs import NetworkSpec

    rows = []
    for slot in range(1, 11):
        place = AddressRow("n1", f"10.0.1.{10 + slot}", "", "10.0.1.5")
        rows.append(("node1", EndpointRow(f"task{slot}", "webid", "web", slot, f"{slot:064}", (place,))))
    dns = DnsService(loopback_port=port)
    dns.update([Network(id="n1", spec=NetworkSpec(name="net"))], {}, rows)
    await dns.open()
    await asyncio.Event().wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(dest="verb", required=True)
    asking = verbs.add_parser("ask")
    asking.add_argument("address")
    asking.add_argument("port", type=int)
    asking.add_argument("name")
    asking.add_argument("--seconds", type=float, default=3.0)
    asking.add_argument("--json", action="store_true")
    serving = verbs.add_parser("serve")
    serving.add_argument("port", type=int)
    arguments = parser.parse_args()
    if arguments.verb == "ask":
        measure(arguments.address, arguments.port, arguments.name, arguments.seconds, arguments.json)
    else:
        asyncio.run(serve(arguments.port))


if __name__ == "__main__":
    main()
