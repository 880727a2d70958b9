"""The balancer for kernels without IPVS: one chain of DNAT rules for each published port and each VIP (pure).

A chain picks one of n targets with probabilities 1/n, 1/(n-1), …, 1, so each is chosen equally often. Only the first
packet of a connection traverses the nat chains. A change to a service rewrites only that service's chains.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from .frontends import Backends, FrontendPort, Target, Vip, cached
from .names import BRIDGE_PREFIX, KIND_MASK, MESH_LINK, NO_MARK, PUBLISHED_MARK, VIP_MARK, chain_name
from .state import Chain, Jump, KernelState

PUBLISH_CHAIN = "SWARM-PUBLISH"  # entered for packets to addresses of the host
VIRTUAL_CHAIN = "SWARM-VIP"  # entered for packets to addresses of cluster networks
REFUSE_CHAIN = "SWARM-REFUSE"  # filter: VIPs without targets
_RESTORE_PUBLISHED = (
    f"-m connmark --mark {PUBLISHED_MARK} -m conntrack --ctdir ORIGINAL "
    f"-j CONNMARK --restore-mark --nfmask {KIND_MASK:#x} --ctmask {KIND_MASK:#x}"
)
_JUMPS = (
    Jump("mangle", "PREROUTING", "SWARM-HOSTS", match=f"-i {MESH_LINK} -m conntrack --ctstate NEW"),
    Jump("mangle", "PREROUTING", "SWARM-MARKED", match=f"-m connmark ! --mark {NO_MARK}"),
    Jump("mangle", "OUTPUT", "SWARM-FRONT", match=f"-m connmark --mark {PUBLISHED_MARK}"),
    Jump("filter", "OUTPUT", REFUSE_CHAIN, match=f"-o {BRIDGE_PREFIX}+"),
)


def add_frontends(state: KernelState, ports: Mapping[FrontendPort, Backends], vips: Mapping[Vip, Backends]) -> None:
    """Balance these ports and VIPs with nat chains."""
    state.chains["mangle", "SWARM-FRONT"] = (_RESTORE_PUBLISHED,)
    state.append("nat", "SWARM-PRE", f"-j {VIRTUAL_CHAIN}")
    state.jumps.update(_JUMPS)
    add_ports(state, ports)
    add_vips(state, vips)


def add_ports(state: KernelState, ports: Mapping[FrontendPort, Backends]) -> None:
    """Add the chains of published ports."""
    entries: list[str] = []
    for port, backends in ports.items():
        if backends.active:
            chain, jumps, rules = _port_rules(backends, port)
            state.chains["nat", chain] = rules
            entries += jumps
    state.chains["nat", PUBLISH_CHAIN] = tuple(entries)
    state.append("nat", "SWARM-PRE", f"-m addrtype --dst-type LOCAL -j {PUBLISH_CHAIN}")


@cached
def _port_rules(backends: Backends, port: FrontendPort) -> tuple[str, Chain, Chain]:
    """The port's chain, the rules that jump to it, and the rules in it. The packet's mark selects its route."""
    chain = port.chain("P")
    marks = (f"-j {target} --set-xmark {PUBLISHED_MARK}" for target in ("CONNMARK", "MARK"))
    jumps = tuple(f"{match} -j {chain}" for match in port.matches)
    return chain, jumps, (*marks, *spread(backends.active, port.protocol))


def add_vips(state: KernelState, vips: Mapping[Vip, Backends], family: str = "") -> None:
    """Add the chains of VIPs, for iptables or for ip6tables (`family` IPV6)."""
    nat, length = f"nat{family}", 128 if family else 32
    entries: dict[str, list[str]] = defaultdict(list)
    for vip, backends in vips.items():
        if backends.active:
            chain = vip.chain
            entries[vip.network_id].append(f"-d {vip.ip}/{length} -j {chain}")
            state.chains[nat, chain] = _vip_rules(backends)
    state.chains[nat, VIRTUAL_CHAIN] = add_network_chains(state, nat, entries, family)
    state.chains[f"filter{family}", REFUSE_CHAIN] = refusals(vips, family)


@cached
def _vip_rules(backends: Backends) -> Chain:
    """Mark only the connection. The route to the task needs no packet mark."""
    return f"-j CONNMARK --set-xmark {VIP_MARK}", *spread(backends.active)


def add_network_chains(state: KernelState, table: str, rules: Mapping[str, list[str]], family: str = "") -> Chain:
    """Add a chain for each network in `rules` (by network id). Returns the rules that jump to them by subnet."""
    jumps = []
    for network_id, content in sorted(rules.items()):
        network, chain = state.networks[network_id], chain_name("N", network_id)
        state.chains[table, chain] = tuple(content)
        jumps.append(f"-d {network.subnet6 if family else network.subnet} -j {chain}")
    return tuple(jumps)


def spread(targets: Sequence[Target], protocol: str = "") -> Chain:
    """DNAT rules that choose a target at random, each equally often."""
    match = f"-p {protocol} " if protocol else ""
    rules = []
    for position, (ip, port) in enumerate(targets):
        left = len(targets) - position
        chance = f"-m statistic --mode random --probability {1 / left:.11f} " if left > 1 else ""
        destination = f"{ip}:{port}" if port else ip
        rules.append(f"{match}{chance}-j DNAT --to-destination {destination}")
    return tuple(rules)


def refusals(vips: Mapping[Vip, Backends], family: str = "") -> Chain:
    """Filter rules that reject packets to VIPs without an active task."""
    length, icmp = (128, "icmp6") if family else (32, "icmp")
    empty = (vip.ip for vip, backends in vips.items() if not backends.active)
    return tuple(f"-d {ip}/{length} -j REJECT --reject-with {icmp}-port-unreachable" for ip in empty)
