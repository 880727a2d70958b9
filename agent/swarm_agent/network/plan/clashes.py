"""Finds the networks that would cut this host off (pure).

An overlay's bridge has a route for the whole subnet. If that covers the host's own address, its gateway, its DNS
server or another host of the cluster, the host must not have the network. The managers refuse such subnets, but they
do not know what a host will use tomorrow, and older managers did not check.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Container, Iterable, Mapping, Sequence
from contextlib import suppress

from swarm_agent.model.network.addresses import ip_of
from swarm_agent.model.network.dualstack import dual_stack
from swarm_agent.model.report.host_use import GATEWAY, MEMBER, RESOLVER, HostUse, overlaps
from swarm_client.rules.subnets import to_span

from .names import bridge_name
from .state import EngineNetwork
from .tables import NetworkTables

_WAY_OUT = "remove the network and create it with another --subnet"


def clashes(tables: NetworkTables, uses: Sequence[HostUse], built: Container[str]) -> tuple[dict[str, str], list[str]]:
    """Why the host must not have a network, by its id; and the clashes that are tolerated, for the log.

    `built`: the bridges that the host has. An ingress network that it already has stays unless it cuts the host off.
    Releases before 0.5 put it on 10.0.0.0/24, where many clouds have their DNS server and gateway, and all published
    ports depend on it.
    """
    members = {address: f"node {node_id}" for node_id, address in tables.hosts.items()} | dict(tables.members)
    vital = _vital(uses, members)
    refused, tolerated = {}, []
    for network in tables.networks:
        if not network.is_overlay or network.id not in tables.own:
            continue
        dual = dual_stack(network)
        found = _covered([tables.own[network.id], dual.subnet6 if dual else ""], vital)
        severe = [(subnet, use) for subnet, use in found if _is_severe(use, ip_of(tables.own[network.id]))]
        if found and not severe and network.spec.ingress and bridge_name(network.id) in built:
            tolerated.append(f"network {network.spec.name} ({network.id}) stays on this host, but {_reason(*found[0])}")
        elif found:
            refused[network.id] = _reason(*(severe or found)[0])
    return refused, tolerated


def cutting_off(
    networks: Mapping[str, EngineNetwork], uses: Sequence[HostUse], members: Mapping[str, str]
) -> dict[str, str]:
    """Those of the engine's networks that keep the host from reaching the managers, each with the reason."""
    vital = _vital(uses, members)
    reasons: dict[str, str] = {}
    for key, network in networks.items():
        for subnet, use in _covered([network.subnet, network.subnet6], vital):
            if _is_severe(use, network.gateway):
                reasons.setdefault(key, _reason(subnet, use))
    return reasons


def _is_severe(use: HostUse, own: str) -> bool:
    """Whether covering this cuts the host off from the cluster. `own`: the address of the host's bridge.

    A route names its link, so it still reaches a covered gateway, unless the host has taken that very address.
    """
    return use.kind != RESOLVER and (use.kind != GATEWAY or use.subnet == own)


def _vital(uses: Iterable[HostUse], members: Mapping[str, str]) -> list[HostUse]:
    vital = [use for use in uses if use.is_vital]
    for address, name in sorted(members.items()):
        with suppress(ValueError):  # a host name
            to_span(address)
            vital.append(HostUse(MEMBER, address, name))
    return vital


def _covered(subnets: Iterable[str], uses: Sequence[HostUse]) -> list[tuple[str, HostUse]]:
    found = []
    for subnet in filter(None, subnets):
        with suppress(ValueError):  # the plan reports an invalid address
            found += [(subnet, use) for use in overlaps(subnet, uses)]
    return found


def _reason(subnet: str, use: HostUse) -> str:
    return f"its subnet {ipaddress.ip_network(subnet, strict=False)} covers {use}; {_WAY_OUT}"
