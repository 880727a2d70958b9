"""Helpers that check addresses and derive one address from another."""

from __future__ import annotations

import ipaddress

DEFAULT_DATA_PATH_PORT = 4789  # UDP port of VXLAN
DEFAULT_GOSSIP_PORT = 7946
DEFAULT_MANAGEMENT_PORT = 2377


def mac_of(ip: str) -> str:
    """The MAC for an IPv4 address, with or without prefix length: "10.0.0.5" → "02:42:0a:00:00:05". Engines before 28
    use the same scheme. Raises ValueError for other addresses."""
    packed = ipaddress.IPv4Address(ip.partition("/")[0]).packed
    return ":".join(f"{byte:02x}" for byte in b"\x02\x42" + packed)


def ip_of(cidr: str) -> str:
    """The address without its prefix length: "10.0.0.5/24" → "10.0.0.5"."""
    return cidr.partition("/")[0]


def is_ipv4(text: str) -> bool:
    """Whether this is an IPv4 address, without prefix length."""
    try:
        ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return True


def reserved_range(subnet: ipaddress.IPv4Network) -> ipaddress.IPv4Network:
    """The last four addresses of a cluster network. Engines give them to containers that have no address, so managers
    must not assign them. A subnet with fewer than 16 addresses is reserved entirely."""
    if subnet.prefixlen > 28:
        return subnet
    return ipaddress.IPv4Network((int(subnet.broadcast_address) - 3, 30))
