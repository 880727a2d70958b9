"""The balancer for kernels with IPVS: one virtual service for each published port and each VIP (pure).

Rules mark the first packet of a connection with the number of the port or VIP. IPVS has a service for each number and
picks its tasks in turn. It accepts only packets *addressed to this host* and resends them as locally generated packets.
That determines the rules here:

    PREROUTING mangle   NEW: set the mark to the number and save it in the connection; later packets: restore it
    routing             packets to a port are already local; a VIP's mark selects VIP_TABLE, where VIPs are local
    INPUT               accepted (filter); IPVS picks the task, changes the destination, looks up a route without mark
    OUTPUT mangle       now addressed to a task: keep only the mark bit that routes through the tunnel to the task's
                        host, because the kernel repeats the route lookup after the destination changes
    POSTROUTING         source NAT as with iptables; net.ipv4.vs.conntrack enables connection tracking for IPVS
    FORWARD             replies: IPVS restores the port's or VIP's address as the source

- IPVS identifies connections by addresses and ports, not by conntrack zone. If a client uses one source port for two
  entry hosts and one of them runs the task, the two connections collide there. So entry hosts give tunnelled
  connections a source port from MESH_PORTS, below the range that clients commonly use (rules.py).
- IPVS does not balance ICMP. The client's own host answers a ping to a VIP, as Swarm's load balancer does.
- IPVS does not forward packets from 127.0.0.0/8, so 127.0.0.1 uses DNAT rules to a few tasks of each port.
- firewalld rejects packets in INPUT whatever we accept, but lets DNAT pass. Beside it, new connections to published
  ports use the chains of iptables_balancer.py. The ports' services stay, for the connections that they already have.
- VIP_TABLE has a route for each VIP and no default route, which would also catch replies and the kernel's check of the
  source address. Other programs make both use the mark (wg-quick, src_valid_mark=1).
- A draining task gets weight 0 and keeps its connections. UDP has no connections, so the task is removed at once and
  its clients are rebalanced. VIPs therefore have one service for UDP and one for all other protocols.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import lru_cache

from .frontends import Backends, FrontendPort, Vip, cached
from .iptables_balancer import PUBLISH_CHAIN, REFUSE_CHAIN, add_network_chains, add_ports, refusals, spread
from .names import (
    BALANCED_MASK,
    LOCAL,
    MESH_LINK,
    NO_MARK,
    PUBLISHED_BIT,
    PUBLISHED_MARK,
    VIP_BIT,
    VIP_MARK,
    VIP_TABLE,
    numbered,
)
from .rules import BRIDGES
from .state import Chain, ChainKey, Destination, Jump, KernelState, Timeouts

SCHEDULER = "rr"
LOOPBACK_TASKS = 2  # tasks of a port that answer on 127.0.0.1
TIMEOUTS = Timeouts(432_000, 120, 300)
"""The TCP timeout matches conntrack's (5 days). With the IPVS default, an idle connection is lost after 900 s."""

LOOPBACK_CHAIN = "SWARM-LOOPBACK"
_UDP_BIT = 0x2000  # set in the mark of a VIP's UDP service
PORT_NUMBERS, VIP_NUMBERS = 0x3FFF, 0x1FFF
SYSCTLS = {
    "net/ipv4/vs/conntrack": "1",
    "net/ipv4/vs/expire_nodest_conn": "1",  # redirect or refuse packets for a removed task; do not drop them
    "net/ipv4/vs/expire_quiescent_template": "1",
}
_ANY_BIT = PUBLISHED_BIT | VIP_BIT
_VIRTUAL = f"-m connmark --mark {VIP_MARK}"
_MASKS = f"--nfmask {BALANCED_MASK:#x} --ctmask {BALANCED_MASK:#x}"
_MARKS = (PUBLISHED_MARK, VIP_MARK)
_MAYBE_OURS = f"-m connmark ! --mark 0x0/{_ANY_BIT:#x}"  # one cheap test for all other packets
_MARKED = f"-m connmark ! --mark {NO_MARK}"
_NEW, _NOT_NEW = "-m conntrack --ctstate NEW", "-m conntrack ! --ctstate NEW"
_ANSWER_PING = f"-p icmp -m icmp --icmp-type 8 -m mark --mark {VIP_MARK} -j REDIRECT"
_FIXED_CHAINS: dict[ChainKey, Chain] = {
    ("mangle", "SWARM-FRONT"): tuple(
        f"-m connmark --mark {mark} -m conntrack --ctdir ORIGINAL -j CONNMARK --restore-mark {_MASKS}"
        for mark in _MARKS
    ),
    # Second pass: IPVS has chosen the task. The nat hook that follows repeats the route lookup, by mark.
    ("mangle", "SWARM-CHOSEN"): (
        f"-j MARK --set-xmark 0x0/{BALANCED_MASK:#x}",
        f"-m connmark --mark {PUBLISHED_MARK} -j MARK --set-xmark {PUBLISHED_MARK}",
    ),
    ("mangle", "SWARM-LOOPMARK"): tuple(
        f"-j {target} --set-xmark {PUBLISHED_BIT:#x}/{BALANCED_MASK:#x}" for target in ("CONNMARK", "MARK")
    ),
    ("filter", "SWARM-TO-BRIDGES"): (f"-j {REFUSE_CHAIN}",),  # rules.py says why the jump has its own target
    ("filter", "SWARM-BALANCED"): tuple(f"-m connmark --mark {mark} -j ACCEPT" for mark in _MARKS),
}
_JUMPS = (
    Jump("mangle", "PREROUTING", "SWARM-NEW-IN", match=_NEW),
    Jump("mangle", "PREROUTING", "SWARM-MARKED", match=f"{_MARKED} {_NOT_NEW}"),
    Jump("mangle", "OUTPUT", "SWARM-NEW-OUT", match=_NEW),
    Jump("mangle", "OUTPUT", "SWARM-MARKED-OUT", match=f"{_MAYBE_OURS} {_NOT_NEW}"),
    Jump("filter", "INPUT", "SWARM-INPUT", match=_MAYBE_OURS),
    Jump("filter", "OUTPUT", "SWARM-TO-BRIDGES", match=f"-o {BRIDGES}"),
    # IPVS may send by any link before the mark applies.
    Jump("filter", "OUTPUT", "SWARM-BALANCED", match=f"! -o {BRIDGES} {_MAYBE_OURS}"),
)


def numbers(keys: Iterable[str], highest: int) -> dict[str, int]:
    """Assign each key a number from 1 to `highest`, until the numbers run out.

    Connection marks store these numbers, so a key's number rarely changes when other keys are added or removed.
    """
    return numbered(((key, _first_choice(key, highest)) for key in sorted(set(keys))), highest)


@lru_cache(maxsize=1 << 13)
def _first_choice(key: str, highest: int) -> int:
    return int.from_bytes(hashlib.blake2s(key.encode(), digest_size=4).digest(), "big") % highest + 1


def add_frontends(
    state: KernelState, ports: Mapping[FrontendPort, Backends], vips: Mapping[Vip, Backends], *, firewalld: bool = False
) -> None:
    """Balance these ports and VIPs with IPVS."""
    state.chains |= _FIXED_CHAINS
    _add_entry_chains(state)
    state.append("nat", "SWARM-PRE", f"-d 127.0.0.0/8 -j {LOOPBACK_CHAIN}", _ANSWER_PING)
    _add_ports(state, ports)
    if firewalld:
        state.chains["mangle", PUBLISH_CHAIN] = state.chains["nat", LOOPBACK_CHAIN] = ()  # the latter needs the marks
        add_ports(state, ports)
    _add_vips(state, vips)
    state.jumps.update(_JUMPS)
    state.services = dict.fromkeys((mark for mark, _, _ in state.destinations), SCHEDULER)
    state.timeouts = TIMEOUTS
    state.sysctls |= SYSCTLS


def _add_entry_chains(state: KernelState) -> None:
    """Add the mangle chains that mark new connections, and that restore the marks of outgoing packets.

    A VXLAN flow has no replies, so conntrack calls all its packets NEW. They skip the rules of the ports and VIPs.
    """
    tunnel_ports = sorted({link.port for link in state.vxlans.values()})
    skips = [f"-p udp -m udp --dport {port} -j RETURN" for port in tunnel_ports]
    second_pass = "-m ipvs --ipvs -g SWARM-CHOSEN"
    to_loopback = f"-d 127.0.0.0/8 -m mark --mark {PUBLISHED_MARK} -j SWARM-LOOPMARK"
    state.chains["mangle", "SWARM-NEW-IN"] = (
        f"-i {MESH_LINK} -j SWARM-HOSTS",
        *(f"! -i {BRIDGES} {skip}" for skip in skips),
        f"{_MARKED} -j SWARM-MARKED",
        "-j SWARM-NEW",
    )
    state.chains["mangle", "SWARM-NEW-OUT"] = (
        second_pass,
        *(f"! -o {BRIDGES} {skip}" for skip in skips),
        f"{_MAYBE_OURS} -j SWARM-FRONT",
        "-j SWARM-NEW",
        to_loopback,
    )
    state.chains["mangle", "SWARM-MARKED-OUT"] = (second_pass, "-j SWARM-FRONT", to_loopback)


def _add_ports(state: KernelState, ports: Mapping[FrontendPort, Backends]) -> None:
    found = numbers((port.name for port in ports), PORT_NUMBERS)
    marks: list[str] = []
    loopback: list[str] = []
    for port, backends in ports.items():
        number = found.get(port.name)
        if number is None:
            limit = f"the limit with IPVS is {PORT_NUMBERS} published ports"
            state.problems.append(f"port {port.number}/{port.protocol}: {limit}")
            continue
        tasks, rules, jumps, content = _port_part(backends, port, PUBLISHED_BIT | number)
        state.destinations |= tasks
        marks += rules
        loopback += jumps
        if jumps:
            state.chains["nat", port.chain("L")] = content
    state.chains["mangle", PUBLISH_CHAIN] = tuple(reversed(marks))  # the last matching rule wins
    state.chains["nat", LOOPBACK_CHAIN] = tuple(loopback)


@cached
def _port_part(backends: Backends, port: FrontendPort, mark: int) -> tuple[dict[Destination, int], Chain, Chain, Chain]:
    """The port's destinations and marking rules, then the jumps and the chain for 127.0.0.1."""
    tasks = _weights(backends, mark, udp=port.protocol == "udp")
    if not backends.active:
        return tasks, (), (), ()
    jumps = tuple(f"{match} -j {port.chain('L')}" for match in port.matches) if port.on_loopback else ()
    marks = tuple(_mark(match, mark) for match in port.matches)
    return tasks, marks, jumps, spread(backends.active[:LOOPBACK_TASKS], port.protocol)


def _add_vips(state: KernelState, vips: Mapping[Vip, Backends]) -> None:
    found = numbers((vip.ip for vip in vips), VIP_NUMBERS)
    marks: dict[str, list[str]] = defaultdict(list)
    for vip, backends in vips.items():
        number = found.get(vip.ip)
        if number is None:
            state.problems.append(f"VIP {vip.ip}: the limit with IPVS is {VIP_NUMBERS} VIPs")
            continue
        tasks, rules = _vip_part(backends, vip.ip, VIP_BIT | number)
        state.destinations |= tasks
        state.routes[VIP_TABLE, f"{vip.ip}/32"] = (LOCAL, "lo")
        if backends.active:
            marks[vip.network_id] += rules
    state.chains["mangle", "SWARM-NEW"] = (
        f"-m addrtype --dst-type LOCAL -j {PUBLISH_CHAIN}",
        *add_network_chains(state, "mangle", marks),
        *(f"-m mark --mark {mark} -j CONNMARK --save-mark {_MASKS}" for mark in _MARKS),
    )
    state.chains["filter", REFUSE_CHAIN] = (*refusals(vips), f"{_MAYBE_OURS} -j SWARM-BALANCED")
    state.chains["filter", "SWARM-INPUT"] = (
        f"-m connmark --mark {PUBLISHED_MARK} -j ACCEPT",
        f"-i lo {_VIRTUAL} -j ACCEPT",  # this host's answer to its own ping
        # A VIP is reachable only from its own network.
        *(f"! -i {network.bridge} -d {network.subnet} {_VIRTUAL} -j DROP" for network in state.networks.values()),
        f"{_VIRTUAL} -j ACCEPT",
    )


@cached
def _vip_part(backends: Backends, vip: str, mark: int) -> tuple[dict[Destination, int], Chain]:
    """The VIP's destinations, and the rules that mark its packets."""
    udp_mark = mark | _UDP_BIT
    tasks = _weights(backends, mark, udp=False) | _weights(backends, udp_mark, udp=True)
    return tasks, (_mark(f"-d {vip}/32 ! -p udp", mark), _mark(f"-d {vip}/32 -p udp", udp_mark))


def _mark(match: str, mark: int) -> str:
    """A rule that sets all bits of the mark, because IPVS compares the whole mark."""
    return f"{match} -j MARK --set-xmark {mark:#x}/0xffffffff"


def _weights(backends: Backends, mark: int, *, udp: bool) -> dict[Destination, int]:
    """The destinations of one service. A draining task has weight 0; with UDP it is removed at once.

    The kernel gets them in this order. Active tasks come first, because IPVS refuses connections if all weights are 0.
    """
    weights = {(mark, ip, port): 1 for ip, port in backends.active}
    for ip, port in () if udp else backends.draining:
        weights.setdefault((mark, ip, port), 0)
    return weights
