"""The balancer for kernels with IPVS: one virtual service for each published port and each VIP (pure).

Rules mark the first packet of a connection with the number of the port or VIP. IPVS has a service for each number and
picks its tasks in turn. It accepts only packets *addressed to this host* and resends them as locally generated packets.
That determines the rules here:

    PREROUTING mangle   NEW: set the mark to the number and save it in the connection; later packets: restore it
    routing             packets to a port are already local; a VIP's mark selects VIP_TABLE, which makes them local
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
- A draining task gets weight 0 and keeps its connections. UDP has no connections, so the task is removed at once and
  its clients are rebalanced. VIPs therefore have one service for UDP and one for all other protocols.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import lru_cache

from .frontends import Published, VirtualAddress, cached
from .iptables_balancer import PUBLISH_CHAIN, REFUSE_CHAIN, refusals, spread
from .names import BALANCED_MASK, LOCAL, PUBLISHED_BIT, VIP_BIT, VIP_TABLE, bridge_name, chain_name
from .state import Chain, ChainKey, Destination, Jump, KernelPlan, KernelState, Rule, Timeouts

SCHEDULER = "rr"
LOOPBACK_TASKS = 2  # tasks of a port that answer on 127.0.0.1
TIMEOUTS = Timeouts(432_000, 120, 300)
"""The TCP timeout matches conntrack's (5 days). With the IPVS default, an idle connection is lost after 900 s."""

_UDP_BIT = 0x2000  # set in the mark of a VIP's UDP service
PORT_NUMBERS, VIP_NUMBERS = 0x3FFF, 0x1FFF
SYSCTLS = {
    "net/ipv4/vs/conntrack": "1",
    "net/ipv4/vs/expire_nodest_conn": "1",  # redirect or refuse packets for a removed task; do not drop them
    "net/ipv4/vs/expire_quiescent_template": "1",
}
_ANY_BIT = PUBLISHED_BIT | VIP_BIT
_MARKED = f"-m mark ! --mark 0x0/{_ANY_BIT:#x}"
_PUBLISHED = f"-m mark --mark {PUBLISHED_BIT:#x}/{PUBLISHED_BIT:#x}"
_VIRTUAL = f"-m connmark --mark {VIP_BIT:#x}/{VIP_BIT:#x}"
_RESTORE = (
    f"-m connmark ! --mark 0x0/{_ANY_BIT:#x} -m conntrack --ctdir ORIGINAL "
    f"-j CONNMARK --restore-mark --nfmask {BALANCED_MASK:#x} --ctmask {BALANCED_MASK:#x}"
)
_NEW = "-m conntrack --ctstate NEW -j SWARM-NEW"
_ANSWER_PING = f"-p icmp -m icmp --icmp-type 8 -m mark --mark {VIP_BIT:#x}/{VIP_BIT:#x} -j REDIRECT"
_ACCEPT: Chain = (f"-m connmark ! --mark 0x0/{_ANY_BIT:#x} -j ACCEPT",)


def numbers(keys: Iterable[str], highest: int) -> dict[str, int]:
    """Assign each key a number from 1 to `highest`, until the numbers run out.

    Connection marks store these numbers, so a key's number rarely changes when other keys are added or removed.
    """
    taken: dict[int, str] = {}
    for key in sorted(set(keys)):
        if len(taken) == highest:
            break
        number = _first_choice(key, highest)
        while number in taken:
            number = number % highest + 1
        taken[number] = key
    return {key: number for number, key in taken.items()}


@lru_cache(maxsize=1 << 13)
def _first_choice(key: str, highest: int) -> int:
    return int.from_bytes(hashlib.blake2s(key.encode(), digest_size=4).digest(), "big") % highest + 1


class IpvsBalancer:
    """Balances with IPVS. See frontends.Balancer."""

    name = "ipvs"

    def balance(
        self, published: Iterable[Published], virtual: Iterable[VirtualAddress], subnets: Mapping[str, str]
    ) -> KernelPlan:
        chains: dict[ChainKey, Chain] = {
            ("mangle", "SWARM-FRONT"): (_RESTORE, _NEW),
            ("mangle", "SWARM-FRONT-OUT"): (
                "-m ipvs --ipvs -g SWARM-CHOSEN",
                _RESTORE,
                _NEW,
                f"-d 127.0.0.0/8 {_PUBLISHED} -j SWARM-LOOPMARK",
            ),
            # Second pass: IPVS has chosen the task. The nat hook that follows repeats the route lookup, by mark.
            ("mangle", "SWARM-CHOSEN"): (
                f"-j MARK --set-xmark 0x0/{BALANCED_MASK:#x}",
                f"-m connmark --mark {PUBLISHED_BIT:#x}/{PUBLISHED_BIT:#x} "
                f"-j MARK --set-xmark {PUBLISHED_BIT:#x}/{PUBLISHED_BIT:#x}",
            ),
            ("mangle", "SWARM-LOOPMARK"): tuple(
                f"-j {target} --set-xmark {PUBLISHED_BIT:#x}/{BALANCED_MASK:#x}" for target in ("CONNMARK", "MARK")
            ),
            ("filter", "SWARM-BALANCED"): _ACCEPT,
            ("filter", "SWARM-INPUT"): (
                f"-m connmark --mark 0x0/{_ANY_BIT:#x} -j RETURN",
                # A VIP is reachable only from its own network.
                *(
                    f"! -i {bridge_name(network_id)} -d {subnet} {_VIRTUAL} -j DROP"
                    for network_id, subnet in sorted(subnets.items())
                ),
                "-j SWARM-BALANCED",
            ),
        }
        destinations: dict[Destination, int] = {}
        problems = [
            *_published(published, chains, destinations),
            *_virtual(list(virtual), subnets, chains, destinations),
        ]
        state = KernelState(
            chains=chains,
            jumps=frozenset({Jump("filter", "INPUT", "SWARM-INPUT")}),
            services=dict.fromkeys((mark for mark, _, _ in destinations), SCHEDULER),
            destinations=destinations,
            timeouts=TIMEOUTS,
            routes={(VIP_TABLE, "0.0.0.0/0"): (LOCAL, "lo")},
            rules=frozenset({Rule(VIP_BIT, VIP_BIT, VIP_TABLE)}),
            sysctls=SYSCTLS,
        )
        return KernelPlan(state, tuple(problems))


def _published(
    published: Iterable[Published], chains: dict[ChainKey, Chain], destinations: dict[Destination, int]
) -> list[str]:
    """Add the chains and destinations of published ports; returns problems."""
    ports = list(published)
    found = numbers((port.name for port in ports), PORT_NUMBERS)
    marks: list[str] = []
    loopback: list[str] = []
    problems = []
    for port in ports:
        number = found.get(port.name)
        if number is None:
            problems.append(f"port {port.port}/{port.protocol}: IPVS takes {PORT_NUMBERS} published ports")
            continue
        tasks, rules, jumps, content = _port_part(port, PUBLISHED_BIT | number)
        destinations.update(tasks)
        marks += rules
        loopback += jumps
        if jumps:
            chains["nat", port.chain("L")] = content
    chains["mangle", PUBLISH_CHAIN] = tuple(reversed(marks))  # the last matching rule wins
    chains["nat", "SWARM-LOOPBACK"] = tuple(loopback)
    chains["nat", "SWARM-PRE"] = ("-d 127.0.0.0/8 -j SWARM-LOOPBACK", _ANSWER_PING)
    return problems


@cached
def _port_part(port: Published, mark: int) -> tuple[dict[Destination, int], Chain, Chain, Chain]:
    """The port's destinations and marking rules, then the jumps and the chain for 127.0.0.1."""
    tasks = _weights(port, mark, udp=port.protocol == "udp")
    if not port.targets:
        return tasks, (), (), ()
    jumps = tuple(f"{match} -j {port.chain('L')}" for match in port.matches) if port.on_loopback else ()
    marks = tuple(_mark(match, mark) for match in port.matches)
    return tasks, marks, jumps, spread(port.targets[:LOOPBACK_TASKS], port.protocol)


def _virtual(
    vips: list[VirtualAddress],
    subnets: Mapping[str, str],
    chains: dict[ChainKey, Chain],
    destinations: dict[Destination, int],
) -> list[str]:
    """Add the chains and destinations of VIPs; returns problems."""
    found = numbers((vip.vip for vip in vips), VIP_NUMBERS)
    marks: dict[str, list[str]] = defaultdict(list)
    problems = []
    for vip in vips:
        number = found.get(vip.vip)
        if number is None:
            problems.append(f"VIP {vip.vip}: IPVS takes {VIP_NUMBERS} VIPs")
            continue
        tasks, rules = _vip_part(vip, VIP_BIT | number)
        destinations.update(tasks)
        if rules:
            marks[vip.network_id] += rules
    new = [f"-m addrtype --dst-type LOCAL -j {PUBLISH_CHAIN}"]
    for network_id, entries in sorted(marks.items()):
        chain = chain_name("N", network_id)
        new.append(f"-d {subnets[network_id]} -j {chain}")
        chains["mangle", chain] = tuple(entries)
    new.append(f"{_MARKED} -j CONNMARK --save-mark --nfmask {BALANCED_MASK:#x} --ctmask {BALANCED_MASK:#x}")
    chains["mangle", "SWARM-NEW"] = tuple(new)
    chains["filter", REFUSE_CHAIN] = (*refusals(vips), "-j SWARM-BALANCED")
    return problems


@cached
def _vip_part(vip: VirtualAddress, mark: int) -> tuple[dict[Destination, int], Chain]:
    """The VIP's destinations, and the rules that mark its packets."""
    udp_mark = mark | _UDP_BIT
    tasks = _weights(vip, mark, udp=False) | _weights(vip, udp_mark, udp=True)
    rules = (_mark(f"-d {vip.vip}/32 ! -p udp", mark), _mark(f"-d {vip.vip}/32 -p udp", udp_mark))
    return tasks, rules if vip.targets else ()


def _mark(match: str, mark: int) -> str:
    """A rule that sets all bits of the mark, because IPVS compares the whole mark."""
    return f"{match} -j MARK --set-xmark {mark:#x}/0xffffffff"


def _weights(frontend: Published | VirtualAddress, mark: int, *, udp: bool) -> dict[Destination, int]:
    """The destinations of one service. A draining task has weight 0; with UDP it is removed at once."""
    weights = {} if udp else {(mark, target.ip, target.port): 0 for target in frontend.draining}
    return weights | {(mark, target.ip, target.port): 1 for target in frontend.targets}
