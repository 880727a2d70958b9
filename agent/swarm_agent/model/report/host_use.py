"""The addresses that a host uses outside the cluster, and how a cluster network can collide with them (pure).

Each overlay is a bridge with a route on its hosts, so its subnet hides everything else in that range from them. If the
subnet covers a *vital* address, the host loses its own network: that is a *clash*. If it only overlaps a route, the
host loses the machines in that range, if there are any. network/kernel/host_use.py reads the list on a host.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from swarm_agent.model.base import Object
from swarm_client.rules.subnets import WIDEST, to_span

MEMBER = "member"  # the address at which other hosts reach this one; behind NAT, no link has it
GATEWAY = "gateway"
RESOLVER = "resolver"
ADDRESS = "address"
NETWORK = "network"  # one of the engine's own networks
ROUTE = "route"
VITAL = (MEMBER, GATEWAY, RESOLVER, ADDRESS)
KINDS = (*VITAL, NETWORK, ROUTE)
"""All kinds, the most important one first."""

MAX_USES = 128
"""Entries that the managers keep for one node. The least important ones are left out."""
MAX_PLACE = 64  # characters

_NOUNS = {MEMBER: "cluster address", RESOLVER: "DNS server", NETWORK: "Docker network"}


class HostUse(Object, frozen=True):
    """One address or range that a host uses. `place` says where it was found: a link, a route, a file or a name."""

    kind: str
    subnet: str  # "10.0.0.0/16"; a vital one is a single address, "10.0.0.2"
    place: str = ""

    @property
    def is_vital(self) -> bool:
        return self.kind in VITAL

    def __str__(self) -> str:
        """For messages: "the route 10.0.0.0/16 (via 10.0.1.1 dev eth0)"."""
        return f"the {_NOUNS.get(self.kind, self.kind)} {self.subnet}" + (f" ({self.place})" if self.place else "")


def overlaps(subnet: str, uses: Iterable[HostUse]) -> list[HostUse]:
    """The uses that share an address with the subnet, the most important one first. Raises ValueError."""
    first, last = to_span(subnet)

    def is_overlapping(use: HostUse) -> bool:
        other_first, other_last = to_span(use.subnet)
        return other_first <= last and first <= other_last

    return sorted(filter(is_overlapping, uses), key=_rank)


def clash(subnet: str, uses: Iterable[HostUse]) -> HostUse | None:
    """The most important vital address that the subnet covers. Raises ValueError."""
    return next((use for use in overlaps(subnet, uses) if use.is_vital), None)


def valid(uses: Iterable[HostUse]) -> list[HostUse]:
    """The entries that make sense, once each, the most important one first."""
    found: dict[tuple[str, str], HostUse] = {}
    for use in filter(_is_valid, uses):
        place = "".join(filter(str.isprintable, use.place[:MAX_PLACE]))
        found.setdefault((use.kind, use.subnet), HostUse(use.kind, use.subnet, place))
    return sorted(found.values(), key=_rank)


def bounded(uses: list[HostUse]) -> list[HostUse]:
    """What the managers keep of a node's report. Nodes send no more than that."""
    return valid(uses[:MAX_USES])


def _is_valid(use: HostUse) -> bool:
    if use.kind not in KINDS or len(use.subnet) > MAX_PLACE or "%" in use.subnet:
        return False
    try:
        network = ipaddress.ip_network(use.subnet, strict=False)
    except ValueError:
        return False
    if network.is_loopback or network.is_multicast or (network.version == 6 and network.is_link_local):
        return False
    return network.num_addresses == 1 if use.is_vital else network.prefixlen >= WIDEST


def _rank(use: HostUse) -> tuple[int, int, int]:
    """By kind, and wide ranges before narrow ones."""
    first, last = to_span(use.subnet)
    return KINDS.index(use.kind), first - last, first
