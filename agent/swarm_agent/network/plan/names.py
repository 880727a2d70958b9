"""Names and numbers of our links, chains, marks and routing tables. Nothing else on the host is changed or removed.

Packet and connection marks have 32 bits, and other programs use them too. Ours have one of three forms:

    0x00__8000 to 0x00__bfff   this host sent the connection from a published port to a task
    0x00__4000 to 0x00__7fff   this host sent the connection from a service's VIP to a task
    0x73__nnnn                 the connection came through the mesh from the entry host with the number nnnn

The byte `__` is Tailscale's. Each match tests the whole form, never a single bit: wg-quick's marks (0xca6c and up) have
both 0x8000 and 0x4000.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable
from itertools import islice

LINK_PREFIX = "sw"  # of all our links, and possibly of other programs' links
MESH_LINK = "swmesh"
MESH_ADDRESS = "169.254.77.1/32"  # on every host; see rules.py
MESH_VNI = 4096  # the manager numbers cluster networks from 4097
BRIDGE_PREFIX = "swb-"
VXLAN_PREFIX = "swv-"
CHAIN_PREFIX = "SWARM-"
NETWORK_LABEL = "com.docker.swarm.network.id"  # on engine networks that we created

HOST_TAG, TAG_MASK = 0x73000000, 0xFF000000
HOST_MASK = TAG_MASK | 0xFFFF  # the tag and the entry host's number
PUBLISHED_BIT = 0x8000
VIP_BIT = 0x4000
KIND_MASK = TAG_MASK | PUBLISHED_BIT | VIP_BIT  # tells the three forms apart; none of these bits is set: not ours
PUBLISHED_MARK = f"{PUBLISHED_BIT:#x}/{KIND_MASK:#x}"  # value and mask, for iptables
VIP_MARK = f"{VIP_BIT:#x}/{KIND_MASK:#x}"
HOST_MARK = f"{HOST_TAG:#x}/{TAG_MASK:#x}"
NO_MARK = "0x0/0xffffc000"  # fits none of our marks
BALANCED_MASK = 0xFFFF  # the two bits above, and with IPVS the number of the port or VIP (ipvs_balancer.py)

DNS_PORT = 7953
"""Where the agent listens on each bridge. A rule sends queries to port 53 there, so that port stays free for users."""

TABLE_BASE = 0x73770000  # "sw": our routing tables; + host index, or + 0 for the tasks of published ports
PUBLISH_TABLE = TABLE_BASE
VIP_TABLE = TABLE_BASE + 0x10000  # with IPVS: routes VIPs to this host
LOCAL = "local"  # instead of a gateway: the route leads to this host itself
UNREACHABLE = "unreachable"  # instead of a gateway: the route refuses its packets, and has no link
RULE_PRIORITY = 1074  # of our first rule: after "local" (0), before "main" (32766)
RULE_PRIORITIES = 5  # how many priorities our rules take from there on (routing.py)
LAST_PRIORITY = 32800  # after "default" (32767)
IPV6_MTU = 1280  # the kernel removes IPv6, and its settings, from a link with a lower MTU
VXLAN_OVERHEAD = 50  # bytes that VXLAN over IPv4 adds to a packet: 20 IP, 8 UDP, 8 VXLAN, 14 Ethernet

WIREGUARD_LINK = "swseal"  # the WireGuard link that carries encrypted traffic between hosts
WIREGUARD_ADDRESS = "169.254.77.2/32"  # on every host; the kernel drops remote packets on a link without an address
WIREGUARD_TABLE = VIP_TABLE + 1  # host → WIREGUARD_LINK, for VXLAN packets that must be encrypted
SKIP_TABLE = WIREGUARD_TABLE + 1  # has no routes; identifies our rules that look nothing up
WIREGUARD_OVERHEAD = 60  # bytes that WireGuard over IPv4 adds to a packet: 20 IP, 8 UDP, 16 header, 16 tag


def is_our_table(table: int) -> bool:
    """Whether a routing table belongs to us."""
    return TABLE_BASE <= table <= SKIP_TABLE


def bridge_name(network_id: str) -> str:
    """The host's bridge of a cluster network. Link names have at most 15 characters."""
    return BRIDGE_PREFIX + network_id[:11]


def vxlan_name(network_id: str) -> str:
    return VXLAN_PREFIX + network_id[:11]


def chain_name(kind: str, *parts: object) -> str:
    """A stable chain name derived from `kind` and `parts`. It fits the iptables limit of 28 characters."""
    digest = hashlib.blake2s("/".join(map(str, parts)).encode(), digest_size=8).hexdigest()
    return f"{CHAIN_PREFIX}{kind}-{digest}"


def mesh_mac(underlay: str) -> str:
    """The MAC of a host's end of the mesh tunnel: 02:4d and its underlay IPv4 address."""
    return ":".join(f"{byte:02x}" for byte in b"\x02\x4d" + ipaddress.IPv4Address(underlay).packed)


def host_indexes(underlays: Iterable[str]) -> dict[str, int]:
    """Number each host from 1 to 65535, identically on all hosts: the low 16 bits of its address, or the next free one.

    Connection marks store this number, so it should stay the same when other hosts join or leave.
    """
    addresses = sorted((int(ipaddress.IPv4Address(address)), address) for address in set(underlays))
    return numbered(((address, value & 0xFFFF or 1) for value, address in addresses), 0xFFFF)


def numbered(first_choices: Iterable[tuple[str, int]], highest: int) -> dict[str, int]:
    """Give each key its first choice from 1 to `highest`, or the next free number, until the numbers run out."""
    taken: dict[int, str] = {}
    for key, number in islice(first_choices, highest):
        while number in taken:
            number = number % highest + 1
        taken[number] = key
    return {key: number for number, key in taken.items()}
