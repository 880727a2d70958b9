"""Chooses subnets for networks that name none.

A subnet never overlaps another network or covers a vital address of a host (model/report/host_use.py). It also avoids
the hosts' routes and local networks. If those leave no room, as a route to all of 10.0.0.0/8 does, the pool disregards
as few of them as it must: the widest routes of the hosts that claim the most. So one host cannot exhaust the pool with
its routes, and cannot make the pool disregard the narrower routes of others.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Any

from swarm_agent.model.report.host_use import HostUse
from swarm_client.rules.subnets import DEFAULT_POOL, DEFAULT_SUBNET_SIZE, Span, find_free_subnet, to_span

from .pools import Pool


class SubnetPool(Pool[Span]):
    """Allocates fixed-size subnets from the cluster's address pools. No subnet overlaps a held entry."""

    def __init__(self, pools: Iterable[str] = DEFAULT_POOL, size: int = DEFAULT_SUBNET_SIZE) -> None:
        super().__init__()
        self._routes: Pool[tuple[int, Span]] = Pool()
        """The hosts' routes. Each comes with the number of addresses that it and its host's narrower routes cover."""
        self.set_pools(pools, size)

    def set_pools(self, pools: Iterable[str], size: int) -> None:
        """Set the pools and the prefix length for future subnets."""
        self._pools = [ipaddress.IPv4Network(pool, strict=False) for pool in pools]
        self._size = size

    def claims_of_host(self, uses: Iterable[HostUse]) -> list[tuple[Pool[Any], Any]]:
        """The pools and entries to hold for a host."""
        four = [use for use in uses if ":" not in use.subnet]
        claims: list[tuple[Pool[Any], Any]] = [(self, to_span(use.subnet)) for use in four if use.is_vital]
        covered = 0
        for first, last in sorted({to_span(use.subnet) for use in four if not use.is_vital}, key=_width):
            covered += last - first + 1
            claims.append((self._routes, (covered, (first, last))))
        return claims

    def peek(self) -> str | None:
        """Return the first free subnet without holding it, or None if the pools are exhausted."""
        routes = [route for _, route in sorted(self._routes.held, reverse=True)]
        return find_free_subnet(self._pools, self._size, self.held, routes)


def _width(route: Span) -> tuple[int, int]:
    return route[1] - route[0], route[0]
