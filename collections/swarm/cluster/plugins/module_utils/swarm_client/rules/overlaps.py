"""Compares the cluster's networks with the IPv4 addresses and routes that hosts use. No I/O.

Each overlay is a route on its hosts. The managers refuse a host that the cluster would cut off, but only when it joins.
Preflight finds that before anything is installed, and it can check the ingress network of a cluster that does not exist
yet. Members of the cluster only get warnings, so that an overlap never blocks an upgrade.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from .subnets import DEFAULT_POOL, DEFAULT_SUBNET_SIZE, WIDEST, find_free_subnet, to_span

Facts = Mapping[str, Any]
Use = Mapping[str, str]  # kind, subnet and place
Subnet = ipaddress.IPv4Network

INGRESS = "ingress"
VITAL = ("gateway", "DNS server", "address")  # a host that loses one of these loses its own network
NEW_POOL = "set swarm_cluster_address_pools to a range that no host, VPN or cloud network uses"


def list_used_addresses(
    addresses: Iterable[Facts], routes: Iterable[Facts], resolvers: Mapping[str, Sequence[str]]
) -> list[Use]:
    """Return the addresses and routes that a host uses, except on the cluster's own links.

    The arguments are the output of `ip -j -4 address` and `ip -j -4 route show table all`, and the host's DNS servers
    by file."""
    found = [("DNS server", server, place) for place, servers in resolvers.items() for server in servers]
    for link in addresses:
        if not _is_ours(link.get("ifname", "")):
            found += [
                ("address", entry.get("local", ""), link.get("ifname", "")) for entry in link.get("addr_info", [])
            ]
    for route in routes:
        for hop in route.get("nexthops", [route]) if route.get("type", "unicast") == "unicast" else []:
            device, gateway, target = hop.get("dev", ""), hop.get("gateway", ""), route.get("dst", "")
            if not _is_ours(device):
                found.append(("gateway", gateway, f"route {target} dev {device}"))
                found.append(("route", target, f"via {gateway} dev {device}" if gateway else f"dev {device}"))
    unique = {(kind, subnet): place for kind, subnet, place in reversed(found) if _is_specific(subnet)}
    listed = [{"kind": kind, "subnet": subnet, "place": place} for (kind, subnet), place in unique.items()]
    return sorted(listed, key=lambda use: ((*VITAL, "route").index(use["kind"]), _parse_subnet(use["subnet"])))


def report_overlaps(
    hosts: Mapping[str, Facts], pools: Sequence[str], size: int
) -> tuple[dict[str, list[Use]], list[str]]:
    """Return the findings by host, and the warnings. `pools` and `size` apply if the cluster does not exist yet."""
    networks = {subnet: name for facts in hosts.values() for subnet, name in facts.get("overlays", {}).items()}
    planned = not networks
    founder = next((name for name, facts in hosts.items() if facts.get("manager")), "")
    if planned and founder and (ingress := predict_ingress_subnet(hosts[founder].get("uses", []), pools, size)):
        networks = {str(ingress): INGRESS}
    findings: dict[str, list[Use]] = {}
    warnings = []
    for host, facts in hosts.items():
        for subnet, name in sorted(networks.items()):
            hit = _find_overlaps(_parse_subnet(subnet), facts.get("uses", []))
            if not hit:
                continue
            what = f"the subnet {subnet} of network {name} {'would overlap' if planned else 'overlaps'}"
            found = f"{what} the {hit[0]['kind']} {hit[0]['subnet']} ({hit[0]['place']})"
            fix = NEW_POOL if planned else _choose_remedy(name)
            if not facts.get("overlays") and _cuts_off_host(name, hit, facts):
                wanted = "cluster networks outside the addresses that this host needs"
                findings.setdefault(host, []).append({"check": "subnet", "found": found, "wanted": wanted, "fix": fix})
            else:
                warnings.append(
                    f"{host}: {found} and makes that range unreachable from this host. To avoid this, {fix}."
                )
    return findings, warnings


def predict_ingress_subnet(used: Sequence[Use], pools: Sequence[str], size: int) -> Subnet | None:
    """Return the subnet that a new cluster gives to its ingress network, if its first manager uses these addresses.

    It disregards the widest routes first if they leave no room."""
    vital = [to_span(use["subnet"]) for use in used if use["kind"] in VITAL]
    routes = [_parse_subnet(use["subnet"]) for use in used if use["kind"] not in VITAL]
    routes.sort(key=lambda one: one.prefixlen)
    # The agent reports the other pools.
    valid_pools = [_parse_subnet(pool) for pool in pools or DEFAULT_POOL if _is_ipv4(pool)]
    size = size if pools and 0 < size <= 32 else DEFAULT_SUBNET_SIZE
    found = find_free_subnet(valid_pools, size, vital, [to_span(str(route)) for route in routes])
    return _parse_subnet(found) if found else None


def _cuts_off_host(name: str, hit: Sequence[Use], facts: Facts) -> bool:
    """Return whether an overlap would disconnect the host.

    Every host needs ingress. Any network hides a host's cluster address from the hosts that have it."""
    own = (facts.get("address"), facts.get("data_path_address"))
    return any(use["kind"] in VITAL and (name == INGRESS or use["subnet"] in own) for use in hit)


def _choose_remedy(name: str) -> str:
    if name == INGRESS:
        return (
            "remove the services that publish ports, then run on a manager: docker --context swarm network rm ingress; "
            "docker --context swarm network create --driver overlay --ingress --subnet FREE_SUBNET ingress"
        )
    return f"remove network {name} and create it again with a subnet that no host uses"


def _find_overlaps(subnet: Subnet, used: Sequence[Use]) -> list[Use]:
    return [use for use in used if subnet.overlaps(_parse_subnet(use["subnet"]))]


def _is_ours(link: str) -> bool:
    return link.startswith(("swb-", "swv-", "swmesh", "swseal"))


def _is_specific(text: str) -> bool:
    return _is_ipv4(text) and _parse_subnet(text).prefixlen >= WIDEST and not _parse_subnet(text).is_loopback


def _is_ipv4(text: str) -> bool:
    try:
        _parse_subnet(text)
    except ValueError:
        return False
    return True


def _parse_subnet(text: str) -> Subnet:
    return Subnet(text, strict=False)
