"""Keeps the tasks on the ingress network apart (pure).

Services get there by a published port or a route, not because they want to talk to each other. So only hosts may open
connections on that network, and to a routed task only on its routed and published ports.

These packets stay on one bridge. iptables sees them only with bridge netfilter, which is on for this bridge alone.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from swarm_agent.model.network.rows import EndpointRow, listeners_of, web_ports

from .names import VIP_MARK
from .state import Chain, KernelState
from .tables import HostFacts

CHAIN, PORTS_CHAIN = "SWARM-INGRESS", "SWARM-ROUTED"
UNFILTERED = (
    "routed tasks on the ingress network can reach each other, because the kernel module br_netfilter is not loaded"
)

RoutedTask = tuple[str, tuple[int, ...]]  # its address on ingress, and its open TCP ports


def routed_tasks(rows: Iterable[EndpointRow], ingress_id: str) -> frozenset[RoutedTask]:
    """The tasks that were created with a route. The ports of older ones are known only to the routers."""
    found: set[RoutedTask] = set()
    for row in rows:
        for address in row.addresses:
            if address.network_id == ingress_id and listeners_of(row):
                tcp_ports = {port.target for port in row.ports if port.protocol == "tcp"}
                found.add((address.ip, tuple(sorted(web_ports(row) | tcp_ports))))
    return frozenset(found)


def add_separation(
    state: KernelState, facts: HostFacts, ingress_id: str, gateways: Iterable[str], tasks: Iterable[RoutedTask]
) -> None:
    """`gateways`: the other hosts' addresses on ingress. `tasks`: the routed tasks of this host."""
    if ingress_id not in state.networks:
        return
    link, own = state.networks[ingress_id].bridge, sorted(tasks)
    state.bridges[link] = replace(state.bridges[link], filtered=True)
    state.chains["filter", CHAIN] = _from_hosts(sorted(gateways))
    accepts = [f"-d {ip}/32 -p tcp -m tcp --dport {port} -j ACCEPT" for ip, ports in own for port in ports]
    drops = [f"-d {ip}/32 ! -p icmp -j DROP" for ip, _ in own]
    state.chains["filter", PORTS_CHAIN] = (*accepts, *drops, "-j ACCEPT")
    within = f"-i {link} -o {link} -j"
    forward = state.chains["filter", "SWARM-FORWARD"]
    state.chains["filter", "SWARM-FORWARD"] = tuple(
        f"{within} {CHAIN}" if rule == f"{within} ACCEPT" else rule for rule in forward
    )
    if rules := state.chains.get(("filter", "SWARM-INPUT")):  # IPVS would pass it on with this host's address
        to_vip = f"-i {link} -m connmark --mark {VIP_MARK} -m conntrack --ctdir ORIGINAL -j DROP"
        state.chains["filter", "SWARM-INPUT"] = (to_vip, *rules)
    if own and not facts.can_filter_bridges:
        state.problems.append(UNFILTERED)


def _from_hosts(gateways: list[str]) -> Chain:
    """The rules for packets of no known connection. What returns from here passes only to ports of the engine."""
    return (
        *(f"-s {ip}/32 -j {PORTS_CHAIN}" for ip in gateways),
        # A router's connection is unknown if it is older than the filter.
        *(f"-d {ip}/32 -p tcp -m tcp ! --tcp-flags FIN,SYN,RST,ACK SYN -j ACCEPT" for ip in gateways),
    )
