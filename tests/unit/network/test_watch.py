"""Which kernel notifications mean that another program changed our state."""

from __future__ import annotations

import struct

import pytest

from swarm_agent.network.kernel.watch import disturbs
from swarm_agent.network.plan.names import PUBLISH_TABLE

LINKS, TUNNELS = {5, 6}, {6}


def notification(kind: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body


def link(index: int) -> bytes:
    return struct.pack("=BxHiII", 0, 1, index, 0, 0)


def neighbour(index: int) -> bytes:
    return struct.pack("=BxHiHBB", 2, 0, index, 0x80, 0, 0)


def in_table(table: int) -> bytes:
    return bytes(12) + struct.pack("=HHI", 8, 15, table)


@pytest.mark.parametrize(
    ("kind", "body", "expected"),
    [
        (17, link(5), True),
        (16, link(6), True),
        (17, link(7), False),
        (21, struct.pack("=BBBBI", 2, 24, 0, 0, 5), True),
        (21, struct.pack("=BBBBI", 10, 64, 0, 0, 9), False),
        (29, neighbour(6), True),
        (28, neighbour(5), False),  # a container's entry on a bridge
        (25, in_table(PUBLISH_TABLE), True),
        (25, in_table(254), False),
        (33, in_table(PUBLISH_TABLE + 7), True),
        (32, in_table(100), True),  # may come before our rules
        (20, struct.pack("=BBBBI", 2, 24, 0, 0, 9), True),  # may lie in one of our networks
        (20, struct.pack("=BBBBI", 10, 64, 0, 0, 9), False),  # each container's link gets one
        (24, in_table(254) + struct.pack("=HH4B", 8, 5, 10, 0, 1, 1), True),  # a default gateway
        (24, in_table(PUBLISH_TABLE), False),  # a new route is harmless
    ],
)
def test_only_changes_that_concern_us_count(kind: int, body: bytes, expected: bool) -> None:
    assert disturbs(notification(kind, body), LINKS, TUNNELS) is expected


def test_all_messages_of_a_datagram_are_read() -> None:
    data = notification(17, link(7)) + notification(29, neighbour(9)) + notification(17, link(5))
    assert disturbs(data, LINKS, TUNNELS)


@pytest.mark.parametrize(("host", "expected"), [("10.0.1.7", True), ("10.0.2.7", False)])
def test_a_route_to_a_host_with_a_known_link_counts(host: str, expected: bool) -> None:
    route = bytes([2, 24]) + in_table(254)[2:] + struct.pack("=HH4B", 8, 1, 10, 0, 1, 0)
    assert disturbs(notification(24, route), LINKS, TUNNELS, [host]) is expected
