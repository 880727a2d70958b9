"""Chooses the published ports that this host opens over IPv6 (pure).

The mesh carries only IPv4. So a proxy accepts a port's IPv6 clients, and connects to the same port of this host over
IPv4 (kernel/docker_proxy.py).
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from swarm_agent.model.network.rows import INGRESS_WITH_IPV6, ROUTER_PORTS
from swarm_client.rules.ipv6_ports import MAX_PORTS, PROTOCOLS

from .tables import HostFacts, NetworkTables


class ProxiedPort(NamedTuple):
    number: int
    protocol: str

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


def plan_proxies(tables: NetworkTables, facts: HostFacts) -> tuple[frozenset[ProxiedPort], list[str]]:
    """Return the ports that need a proxy, and the problems of those that get none.

    Services with few ports come first, so that a large range does not displace them."""
    if facts.lacking.ipv6 or not tables.networks:
        return frozenset(), []
    held = {ProxiedPort(port.number, port.protocol) for port in facts.held}
    routed = {ProxiedPort(number, "tcp") for number in ROUTER_PORTS if tables.router}
    chosen: set[ProxiedPort] = set()
    problems = []
    for service, ports in sorted(_group_ports(tables).items(), key=lambda item: (len(item[1]), item[0])):
        problems += [f"published port {port} over IPv6: the host uses that port" for port in sorted(ports & held)]
        wanted, room = sorted(ports - held - routed - chosen), MAX_PORTS - len(chosen)
        chosen.update(wanted[:room])
        if beyond := wanted[room:]:
            problems.append(
                f"the ports of {service} from {beyond[0]} on answer only over IPv4: a host opens at most {MAX_PORTS} "
                "ports over IPv6; publish large ranges in host mode"
            )
    return frozenset(chosen), problems


def _group_ports(tables: NetworkTables) -> dict[str, set[ProxiedPort]]:
    """Return the ports by service. A draining task keeps its port, because its connections end with the proxy."""
    found: dict[str, set[ProxiedPort]] = defaultdict(set)
    for _owner, row in tables.endpoints:
        for port in row.ports if row.addresses else ():  # a row without addresses is not signed
            if port.mode == INGRESS_WITH_IPV6 and port.published and port.protocol in PROTOCOLS:
                found[row.service_name].add(ProxiedPort(port.published, port.protocol))
    return found
