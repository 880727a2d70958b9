# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The facts of a host that decide its paths to other hosts: its addresses, its membership and its packet filters."""

from __future__ import annotations

import contextlib
import re

from . import firewall_hosts, hostfacts
from .feature_level import read_saved_state, read_setting
from .swarm_client.api.answers import Json
from .swarm_client.api.client import SOCKET, Client
from .swarm_client.api.errors import ClientError
from .swarm_client.operations.encryption import read_stored_setting
from .swarm_client.resources.cluster import node_summary
from .swarm_client.rules import address_choice

_TUNNELS = ("wireguard", "tun", "ipip", "gre", "dummy")
_TO_GUESTS = ("veth", "tun", "dummy")
_PATIENCE = 5  # seconds for the list of nodes; a manager without a quorum may not answer


def unwired_links(links: list[Json]) -> set[str]:
    """The tunnels, and the bridges that lead only to guests. `links` is the output of `ip -j -d link`."""
    kinds = {link["ifname"]: link.get("linkinfo", {}).get("info_kind", "") for link in links}
    wired_bridges = {link.get("master") for link in links if kinds[link["ifname"]] not in _TO_GUESTS}
    return {
        name for name, kind in kinds.items() if kind in _TUNNELS or (kind == "bridge" and name not in wired_bridges)
    }


def membership() -> Json:
    """The addresses that this host has in its cluster, and the nodes if it can list them. Empty outside a cluster."""
    state = read_saved_state() or {}
    if state.get("clone") or not state.get("advertise"):
        return {}
    found = {"address": state["advertise"], "data_path": state.get("data_path") or state["advertise"], "nodes": []}
    found["was_own"] = state.get("advertise_own", False)  # if not, the user has named an address of a NAT
    # An encrypted cluster routes the VXLAN port into WireGuard.
    found["rerouted_ports"] = [int(it) for it in re.findall(r" dport (\d+)", hostfacts.run(["ip", "rule"])[1])]
    if state.get("role") == "manager":
        with contextlib.suppress(ClientError):
            client = Client(read_setting("socket", SOCKET), _PATIENCE)
            found["nodes"] = [node_summary(it) for it in client.get("/nodes")]
            found["encryption"] = read_stored_setting(client.get("/swarm"))
    return found


def gather(facts: Json, explicit: str, hint: str, takes_any: bool) -> Json:
    """The facts to add to those of `hostfacts`. With `takes_any`, several addresses are no finding."""
    addresses, member = facts["addresses"], membership()
    links = unwired_links(hostfacts.ip_list("-d", "link"))
    unwired = [address for name, address in addresses.items() if name.partition(":")[0] in links]
    fixed = explicit or (member["address"] if member.get("address") in addresses.values() else "")
    routed = facts["default_route_address"]
    address, finding = address_choice.choose_address(addresses, fixed, hint, takes_any, routed, unwired=unwired)
    return {
        "address": address,
        "address_finding": finding,
        "address_candidates": [address] if fixed else address_choice.sort_addresses(addresses.values(), hint, unwired),
        "reached_by": hint,
        "membership": member,
        "filters": firewall_hosts.names(),
    }
