"""The additional kernel state for networks with IPv6 (pure).

IPv6 addresses and VIPs are derived from the IPv4 ones (model.dualstack). ip6tables balances IPv6 VIPs on every host,
even if IPVS balances IPv4. Published ports and the underlay are IPv4 only.

Engines before 27 create no IPv6 rules, and enabling forwarding for one network enables it for all. So our own rules
decide what may reach a network (rules.guard).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from swarm_agent.model.dualstack import DualStack

from .frontends import Target, VirtualAddress, cached
from .iptables_balancer import REFUSE_CHAIN, virtual_chains
from .names import MESH_LINK, VIP_MARK, vxlan_name
from .rules import guard
from .state import IPV6, EngineNetwork, Jump, KernelPlan, KernelState
from .tables import Ipv6Limitations

NAT, FILTER = f"nat{IPV6}", f"filter{IPV6}"
FORWARD_JUMP = Jump(FILTER, "DOCKER-USER", "SWARM-FORWARD", fallback="FORWARD")
VIP_JUMPS = frozenset(
    {
        Jump(NAT, "PREROUTING", "SWARM-PRE"),
        Jump(NAT, "OUTPUT", "SWARM-PRE"),
        Jump(NAT, "POSTROUTING", "SWARM-POST"),
        Jump(FILTER, "OUTPUT", REFUSE_CHAIN),
    }
)


def virtual_addresses(virtual: Iterable[VirtualAddress], duals: Mapping[str, DualStack]) -> list[VirtualAddress]:
    """The IPv6 VIPs that match these IPv4 VIPs, on networks with IPv6."""
    found = (_ipv6_vip(vip, duals[vip.network_id]) for vip in virtual if vip.network_id in duals)
    return [vip for vip in found if vip.vip]


@cached
def _ipv6_vip(vip: VirtualAddress, dual: DualStack) -> VirtualAddress:
    targets = tuple(Target(six) for target in vip.targets if (six := dual.beside(target.ip)))
    return VirtualAddress(vip.network_id, dual.beside(vip.vip), targets)


def plan_ipv6(
    networks: Sequence[EngineNetwork], virtual: Iterable[VirtualAddress], lacking: Ipv6Limitations
) -> KernelPlan:
    """The sysctls and rules for these IPv6 networks, limited to what the host supports."""
    sysctls = {} if lacking.ipv6 else {f"net/ipv6/conf/{MESH_LINK}/disable_ipv6": "1"}
    for network in networks:
        sysctls |= {
            "net/ipv6/conf/all/forwarding": "1",
            f"net/ipv6/conf/{network.bridge}/disable_ipv6": "0",
            f"net/ipv6/conf/{network.bridge}/accept_ra": "0",
            # The tunnel answers neighbour solicitations only if IPv6 is enabled on it.
            f"net/ipv6/conf/{vxlan_name(network.network_id)}/disable_ipv6": "0",
        }
    problems = []
    if networks and lacking.vips:
        names = ", ".join(network.name for network in networks)
        problems.append(f"VIPs of IPv6 on {names}: {lacking.vips}; there names have tasks' addresses of IPv6 alone")
    rules = _rules(networks, virtual, lacking) if networks and not lacking.rules else KernelState()
    return KernelPlan(KernelState(sysctls=sysctls) | rules, tuple(problems))


def _rules(
    networks: Iterable[EngineNetwork], virtual: Iterable[VirtualAddress], lacking: Ipv6Limitations
) -> KernelState:
    overlays = sorted(networks, key=lambda network: network.bridge)
    forward = guard(overlays)
    if lacking.vips:
        return KernelState(chains={(FILTER, "SWARM-FORWARD"): forward}, jumps=frozenset({FORWARD_JUMP}))
    chains = virtual_chains(virtual, {network.network_id: network.subnet6 for network in overlays}, IPV6)
    chains[NAT, "SWARM-PRE"] = ("-j SWARM-VIP",)
    chains[NAT, "SWARM-POST"] = tuple(
        f"-o {network.bridge} -m connmark --mark {VIP_MARK} -j SNAT --to-source {network.gateway6}"
        for network in overlays
    )
    chains[FILTER, "SWARM-FORWARD"] = (f"-j {REFUSE_CHAIN}", *forward)
    return KernelState(chains=chains, jumps=VIP_JUMPS | {FORWARD_JUMP})
