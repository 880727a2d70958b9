"""Keeps published ports from taking packets that are not meant for them (pure).

A published port answers on every address of the host. That includes the addresses at which tasks ask our DNS server and
at which the agent and the router listen, and the bridges of internal networks, whose tasks must reach nothing outside.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence

from swarm_agent.model.network.rows import ROUTER_PORTS

from .frontends import FrontendPort
from .iptables_balancer import PUBLISH_CHAIN
from .ipvs_balancer import LOOPBACK_CHAIN
from .state import KernelState
from .tables import HeldPort, HostFacts

_CHAINS = (("nat", PUBLISH_CHAIN), ("mangle", PUBLISH_CHAIN), ("nat", LOOPBACK_CHAIN))  # each balancer has some


def add_exemptions(state: KernelState, facts: HostFacts, ports: Sequence[FrontendPort], *, router: bool) -> None:
    """Put the exemptions from these ports before the balancer's rules."""
    networks = state.networks.values()
    dns = [HeldPort(protocol, 53, network.gateway) for network in networks for protocol in ("udp", "tcp")]
    own = _wanted(facts.held, ports)
    rules = [f"-i {network.bridge} -j RETURN" for network in networks if network.internal]
    for protocol, number, address, _holder in (*_wanted(dns, ports), *own):
        destination = f"-d {address}/32 " if address else ""
        rules.append(f"{destination}-p {protocol} -m {protocol} --dport {number} -j RETURN")
    routed = [port.number for port in ports if router and port.protocol == "tcp" and port.number in ROUTER_PORTS]
    rules += [f"-p tcp -m tcp --dport {number} -j RETURN" for number in dict.fromkeys(routed)]
    for key in _CHAINS:
        if rules and state.chains.get(key):
            state.chains[key] = (*rules, *state.chains[key])
    state.problems += [
        f"published port {number}/{protocol} on {address or 'this host'}: {holder} listens there; publish another port"
        for protocol, number, address, holder in own
    ]


def _wanted(held: Sequence[HeldPort], ports: Sequence[FrontendPort]) -> list[HeldPort]:
    """The held ports that one of the published ports would take."""
    numbers = {one.number for one in held}
    rivals = [port for port in ports if port.number in numbers]
    return [one for one in dict.fromkeys(held) if any(_takes(port, one) for port in rivals)]


def _takes(port: FrontendPort, held: HeldPort) -> bool:
    if (port.protocol, port.number) != (held.protocol, held.number):
        return False
    if not port.addresses:
        return True
    if not held.address:  # the holder keeps the other addresses
        return False
    return any(ipaddress.IPv4Address(held.address) in ipaddress.IPv4Network(subnet) for subnet in port.addresses)
