# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Chooses the address at which the other hosts reach a host. No I/O."""

from __future__ import annotations

import ipaddress

Finding = dict[str, str]


def _finding(found: str, wanted: str, fix: str) -> Finding:
    return {"check": "address", "found": found, "wanted": wanted, "fix": fix}


def choose_address(
    addresses: dict[str, str],
    explicit: str,
    hint: str,
    alone: bool,
    default_route: str = "",
    setting: str = "swarm_cluster_address",
) -> tuple[str, Finding | None]:
    """Choose the address at which other hosts reach this one. Returns (address, finding or None).

    The order is: the user's choice, the address that Ansible connects to (`hint`), the host's only address. A sole
    private address is preferred to a public hint, because most container traffic is not encrypted. With several
    addresses and no hint, none is chosen, because a wrong network fails late. A single-host cluster may use any
    address. `setting` names the variable that holds the user's choice.
    """
    if explicit:
        if explicit in addresses.values() or explicit in addresses:
            return addresses.get(explicit, explicit), None
        listed = ", ".join(f"{address} on {name}" for name, address in addresses.items()) or "none"
        return "", _finding(
            f"{setting} is {explicit}; this host has {listed}", "an address or interface of this host",
            f"set {setting} in the inventory to one of those",
        )  # fmt: skip
    private = sorted({address for address in addresses.values() if not is_public(address)})
    if hint in addresses.values():
        return (private[0] if is_public(hint) and len(private) == 1 else hint), None
    found = sorted(set(addresses.values()), key=lambda text: int(ipaddress.ip_address(text)))
    if len(found) == 1:
        return found[0], None
    if alone and default_route in found:
        return default_route, None
    if alone and found:
        return found[0], None
    listed = ", ".join(f"{address} on {name}" for name, address in addresses.items()) or "no address at all"
    return "", _finding(
        listed, "one address at which other hosts reach this one",
        "set swarm_cluster_address for this host in the inventory, to an address or an interface",
    )  # fmt: skip


def is_public(address: str) -> bool:
    """Whether the address is globally routable."""
    return ipaddress.ip_address(address).is_global
