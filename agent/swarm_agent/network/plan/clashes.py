"""Finds the networks that would cut this host off (pure).

An overlay's bridge has a route for the whole subnet. If that covers the host's own address, its gateway, its DNS
server or another host of the cluster, the host must not have the network. The managers refuse such subnets, but they
do not know what a host will use tomorrow, and older managers did not check.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Container, Iterable, Mapping, Sequence
from contextlib import suppress

from swarm_agent.model.dualstack import dual_stack
from swarm_agent.model.host_use import MEMBER, RESOLVER, HostUse, overlaps, span

from .names import bridge_name
from .state import EngineNetwork
from .tables import NetworkTables

_WAY_OUT = "remove the network and create it with another --subnet"


def clashes(tables: NetworkTables, uses: Sequence[HostUse], built: Container[str]) -> tuple[dict[str, str], list[str]]:
    """Why the host must not have a network, by its id; and the clashes that are tolerated, for the log.

    `built`: the bridges that the host has. An ingress network that it already has may hide a DNS server. Releases
    before 0.5 put it on 10.0.0.0/24, where many clouds have theirs, and all published ports depend on it.
    """
    members = {address: f"node {node_id}" for node_id, address in tables.hosts.items()} | dict(tables.members)
    vital = _vital(uses, members)
    refused, tolerated = {}, []
    for network in tables.networks:
        if not network.is_overlay or network.id not in tables.own:
            continue
        dual = dual_stack(network)
        found = _covered([tables.own[network.id], dual.subnet6 if dual else ""], vital)
        severe = [(subnet, use) for subnet, use in found if use.kind != RESOLVER]
        if found and not severe and network.spec.ingress and bridge_name(network.id) in built:
            tolerated.append(f"network {network.spec.name} ({network.id}) stays, but {_reason(*found[0])}")
        elif found:
            refused[network.id] = _reason(*(severe or found)[0])
    return refused, tolerated


def cutting_off(
    networks: Mapping[str, EngineNetwork], uses: Sequence[HostUse], members: Mapping[str, str]
) -> dict[str, str]:
    """Those of the engine's networks that keep the host from reaching the managers, each with the reason."""
    vital = [use for use in _vital(uses, members) if use.kind != RESOLVER]
    found = {key: _covered([network.subnet, network.subnet6], vital) for key, network in networks.items()}
    return {key: _reason(*covered[0]) for key, covered in found.items() if covered}


def _vital(uses: Iterable[HostUse], members: Mapping[str, str]) -> list[HostUse]:
    vital = [use for use in uses if use.is_vital]
    for address, name in sorted(members.items()):
        with suppress(ValueError):  # a host name
            span(address)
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
