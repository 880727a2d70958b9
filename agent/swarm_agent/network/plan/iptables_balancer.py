"""The balancer for kernels without IPVS: one chain of DNAT rules for each published port and each VIP (pure).

A chain picks one of n targets with probabilities 1/n, 1/(n-1), …, 1, so each is chosen equally often. Only the first
packet of a connection traverses the nat chains. A change to a service rewrites only that service's chains.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from .frontends import Published, Target, VirtualAddress, cached
from .names import PUBLISHED_BIT, VIP_BIT, chain_name
from .state import Chain, ChainKey, KernelPlan, KernelState

PUBLISH_CHAIN = "SWARM-PUBLISH"  # entered for packets to addresses of the host
VIRTUAL_CHAIN = "SWARM-VIP"  # entered for packets to addresses of cluster networks
REFUSE_CHAIN = "SWARM-REFUSE"  # filter: VIPs without targets
_RESTORE_PUBLISHED = (
    f"-m connmark --mark {PUBLISHED_BIT:#x}/{PUBLISHED_BIT:#x} -m conntrack --ctdir ORIGINAL "
    f"-j CONNMARK --restore-mark --nfmask {PUBLISHED_BIT:#x} --ctmask {PUBLISHED_BIT:#x}"
)


def _mark(target: str, bit: int) -> str:
    """A rule that sets a bit in the packet's mark (MARK: for routing) or in its connection's (CONNMARK)."""
    return f"-j {target} --set-xmark {bit:#x}/{bit:#x}"


def spread(targets: tuple[Target, ...], protocol: str = "") -> Chain:
    """DNAT rules that choose a target at random, each equally often."""
    match = f"-p {protocol} " if protocol else ""
    rules = []
    for position, target in enumerate(targets):
        left = len(targets) - position
        chance = f"-m statistic --mode random --probability {1 / left:.11f} " if left > 1 else ""
        destination = f"{target.ip}:{target.port}" if target.port else target.ip
        rules.append(f"{match}{chance}-j DNAT --to-destination {destination}")
    return tuple(rules)


def refusals(vips: Iterable[VirtualAddress], family: str = "") -> Chain:
    """Filter rules that reject packets to VIPs without an active task."""
    length, icmp = (128, "icmp6") if family else (32, "icmp")
    return tuple(
        f"-d {vip.vip}/{length} -j REJECT --reject-with {icmp}-port-unreachable" for vip in vips if not vip.targets
    )


class IptablesBalancer:
    """Balances with nat chains. See frontends.Balancer."""

    name = "iptables"

    def balance(
        self, published: Iterable[Published], virtual: Iterable[VirtualAddress], subnets: Mapping[str, str]
    ) -> KernelPlan:
        chains: dict[ChainKey, Chain] = {
            ("mangle", "SWARM-FRONT"): (_RESTORE_PUBLISHED,),
            ("mangle", "SWARM-FRONT-OUT"): (_RESTORE_PUBLISHED,),
            ("nat", "SWARM-PRE"): (f"-j {VIRTUAL_CHAIN}", f"-m addrtype --dst-type LOCAL -j {PUBLISH_CHAIN}"),
        }
        entries: list[str] = []
        for port in published:
            if port.targets:
                jumps, chains["nat", port.chain("P")] = _port_rules(port)
                entries += jumps
        chains["nat", PUBLISH_CHAIN] = tuple(entries)
        return KernelPlan(KernelState(chains=chains | virtual_chains(virtual, subnets)))


@cached
def _port_rules(port: Published) -> tuple[Chain, Chain]:
    """The rules that jump to the port's chain, and the rules in that chain."""
    jumps = tuple(f"{match} -j {port.chain('P')}" for match in port.matches)
    marks = (_mark("CONNMARK", PUBLISHED_BIT), _mark("MARK", PUBLISHED_BIT))
    return jumps, (*marks, *spread(port.targets, port.protocol))


def virtual_chains(
    virtual: Iterable[VirtualAddress], subnets: Mapping[str, str], family: str = ""
) -> dict[ChainKey, Chain]:
    """The chains of VIPs, for iptables or for ip6tables (`family` IPV6). `subnets`: network id → subnet."""
    vips = list(virtual)
    nat, length = f"nat{family}", 128 if family else 32
    chains: dict[ChainKey, Chain] = {}
    entries: dict[str, list[str]] = defaultdict(list)
    for vip in vips:
        if vip.targets:
            chain = virtual_chain(vip.vip)
            entries[vip.network_id].append(f"-d {vip.vip}/{length} -j {chain}")
            chains[nat, chain] = _vip_rules(vip)
    networks = []
    for network_id, jumps in sorted(entries.items()):
        chain = chain_name("N", network_id)
        networks.append(f"-d {subnets[network_id]} -j {chain}")
        chains[nat, chain] = tuple(jumps)
    chains[nat, VIRTUAL_CHAIN] = tuple(networks)
    chains[f"filter{family}", REFUSE_CHAIN] = refusals(vips, family)
    return chains


def virtual_chain(vip: str) -> str:
    """The name of a VIP's chain."""
    return chain_name("V", vip) if ":" in vip else f"SWARM-V-{vip}"


@cached
def _vip_rules(vip: VirtualAddress) -> Chain:
    """Mark only the connection. A packet mark would be copied to the outer VXLAN packet, and a host that balances IPv4
    VIPs with IPVS would then route that packet to itself."""
    return _mark("CONNMARK", VIP_BIT), *spread(vip.targets)
