"""Finds a free subnet in address pools. The leader allocates with it, and preflight predicts its choice."""

from __future__ import annotations

import bisect
import functools
import ipaddress
from collections.abc import Collection, Iterable, Sequence

WIDEST = 8
"""The shortest prefix that says something about a range. VPNs replace the default route with two /1 routes."""

_IPV6 = 1 << 128  # added to IPv6 addresses, so that both families fit on one line of numbers

FIXED_ADDRESS = "swarm.ipv4_address"
"""The driver option with which a service gives its only task an address on a network."""

DEFAULT_POOL = ("10.0.0.0/8",)
DEFAULT_SUBNET_SIZE = 24

DEFAULT_START = "10.57.0.0"
"""Where the search in the default pool starts; other pools start at their first address.

A host often sees only a default route, so the networks around it are unknown. 10.48.0.0/12 is the largest part of the
pool that no common default uses. Clouds and offices start at 10.0, OpenVPN at 10.8, Weave and k3s lie in 10.32.0.0/12,
Podman and Kubernetes services in 10.64.0.0/10, and Google Cloud and Kubernetes pods in 10.128.0.0/9.
"""

Span = tuple[int, int]
"""The first and the last address of a range."""


@functools.lru_cache(1 << 14)
def to_span(subnet: str) -> tuple[int, int]:
    """Return the first and the last address of a subnet or an address, as numbers. Raises ValueError."""
    network = ipaddress.ip_network(subnet, strict=False)
    offset = _IPV6 if network.version == 6 else 0
    return int(network.network_address) + offset, int(network.broadcast_address) + offset


def find_free_subnet(
    pools: Sequence[ipaddress.IPv4Network], size: int, held: Collection[Span], routes: Sequence[Span]
) -> str | None:
    """Return the first subnet with the prefix length `size` that overlaps nothing `held`, or None. It also avoids the
    `routes`. If those leave no room, it disregards as few as it must, from the start of the list."""

    def search_without_routes(count: int) -> str | None:
        return _search_pools(pools, size, sorted([*held, *routes[count:]]))

    if found := search_without_routes(0):
        return found
    disregarded = bisect.bisect_left(range(len(routes)), True, key=lambda count: bool(search_without_routes(count)))
    return search_without_routes(disregarded)


def _search_pools(pools: Sequence[ipaddress.IPv4Network], size: int, taken: Sequence[Span]) -> str | None:
    for pool in pools:
        prefix = max(size, pool.prefixlen)
        width = 1 << (32 - prefix)
        preferred = [to_span(f"{DEFAULT_START}/{prefix}")[0]] if str(pool) in DEFAULT_POOL else []
        for candidate in (*preferred, int(pool.network_address)):
            for first, last in taken:
                if first < candidate + width and last >= candidate:
                    candidate = (last // width + 1) * width
            if candidate <= int(pool.broadcast_address):
                return f"{ipaddress.IPv4Address(candidate)}/{prefix}"
    return None


def may_route(capabilities: Iterable[str] | None, is_privileged: bool | None) -> bool:
    """Return whether a container can send the traffic of its network namespace through a tunnel."""
    added = {name.upper().removeprefix("CAP_") for name in capabilities or ()}
    return bool(is_privileged or added & {"NET_ADMIN", "ALL"})
