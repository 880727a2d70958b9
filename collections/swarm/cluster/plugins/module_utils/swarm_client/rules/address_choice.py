"""Chooses the address at which the other hosts reach a host. No I/O.

A host's own facts give a first choice and an order of preference. If a new host has several addresses, the hosts send
each other probes (address_survey.py), and those that arrive decide.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Mapping, Sequence

Finding = dict[str, str]
Path = tuple[str, str]
"""The source and the destination of a probe that arrived."""


def _make_finding(found: str, wanted: str, fix: str) -> Finding:
    return {"check": "address", "found": found, "wanted": wanted, "fix": fix}


def choose_address(
    addresses: Mapping[str, str],
    explicit: str,
    hint: str,
    alone: bool,
    default_route: str = "",
    setting: str = "swarm_cluster_address",
    unwired: Collection[str] = (),
) -> tuple[str, Finding | None]:
    """Choose one of a host's addresses, which are given by link. Returns (address, finding or None).

    The order is: the user's choice, the address that Ansible connects to (`hint`), the host's only address. A sole
    private address is preferred to a public hint, unless it is `unwired`: on a tunnel, or on a bridge for guests. With
    several addresses and no hint, none is chosen, because a wrong network fails late. A single-host cluster may use
    any address. `setting` names the variable that holds the user's choice.
    """
    if not addresses:
        wanted = "an IPv4 address, because the hosts of a cluster do not talk over IPv6"
        fix = "order an IPv4 address for this host, or put all hosts into a private IPv4 network"
        return "", _make_finding("no address for IPv4", wanted, fix)
    listed = ", ".join(f"{address} on {name}" for name, address in addresses.items())
    if explicit:
        if explicit in addresses.values() or explicit in addresses:
            return addresses.get(explicit, explicit), None
        found = (
            f"{setting} is {explicit}; this host has {listed}{_explain_foreign_address(explicit, addresses.values())}"
        )
        wanted = "an address or interface of this host"
        return "", _make_finding(found, wanted, f"set {setting} in the inventory to one of those")
    own = sorted(set(addresses.values()), key=lambda text: int(ipaddress.ip_address(text)))
    if hint in own:
        private = [address for address in own if not is_public(address) and address not in unwired]
        return (private[0] if is_public(hint) and len(private) == 1 else hint), None
    if len(own) == 1 or alone:
        return (default_route if default_route in own else own[0]), None
    fix = "set swarm_cluster_address for this host in the inventory, to an address or an interface"
    return "", _make_finding(listed, "one address at which other hosts reach this one", fix)


def _explain_foreign_address(address: str, own: Collection[str]) -> str:
    if ":" in address and is_address(address):
        return ". A cluster needs IPv4"
    if is_behind_nat(address, own):
        return f". If {address} leads to this host, it is behind NAT, and a cluster does not work through NAT"
    return ""


def is_address(text: str) -> bool:
    """Return whether the text is an IP address, and not a name."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def is_public(address: str) -> bool:
    """Return whether the address is globally routable. A text that is no address is not."""
    return is_address(address) and ipaddress.ip_address(address).is_global


def is_behind_nat(outside: str, own: Collection[str]) -> bool:
    """Return whether a host is reached at a public IPv4 address, but has only private ones."""
    return is_address(outside) and ":" not in outside and is_public(outside) and not any(map(is_public, own))


def sort_addresses(addresses: Collection[str], hint: str, unwired: Collection[str]) -> list[str]:
    """Sort addresses of which several may work: private before public, then the hint, then wired before unwired."""
    return sorted(dict.fromkeys(addresses), key=lambda it: (is_public(it), it != hint, it in unwired))


def choose_reachable_addresses(
    candidates: Mapping[str, Sequence[str]], arrived: Collection[Path], fallbacks: Mapping[str, str]
) -> dict[str, str]:
    """Give each host the first of its candidates that exchanges packets with the most other hosts.

    A host that exchanges none gets its fallback. The check of the ports then says what is in the way.
    """
    left = {name: list(addresses) for name, addresses in candidates.items()}

    def count_partners(name: str, address: str) -> int:
        others = (addresses for other, addresses in left.items() if other != name)
        return sum(any((address, it) in arrived and (it, address) in arrived for it in theirs) for theirs in others)

    for name, addresses in left.items():
        counts = {address: count_partners(name, address) for address in addresses}
        best = max(counts, key=counts.__getitem__)
        left[name] = [best if counts[best] else fallbacks.get(name, best)]
    return {name: address for name, [address] in left.items()}
