"""Reads and changes the links, forwarding entries, neighbours, routes, rules and sysctls of this network namespace.

It considers only links and tables with our names and numbers (names.py). A failed operation does not stop the others.
Blocking; runs in a worker thread.
"""

from __future__ import annotations

import functools
import ipaddress
import os
import socket
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from swarm_agent.netlink import Message, NetlinkSocket
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import BRIDGE_PREFIX, MESH_LINK, VXLAN_PREFIX
from swarm_agent.network.plan.state import Bridge, KernelState, Vxlan

from . import links, rtnetlink
from .links import ALREADY_GONE, Link

SYSCTL_ROOT = Path("/proc/sys")


@dataclass(frozen=True, slots=True)
class Failure:
    """An operation that the kernel or the engine refused."""

    operation: op.Operation
    reason: str

    def __str__(self) -> str:
        return f"{self.operation}: {self.reason}"


def is_failure(operation: op.Change, code: int | None) -> bool:
    """Whether the errno of an operation means failure. Removing something that is already gone does not."""
    return code != 0 and not (isinstance(operation, op.Remove) and code in ALREADY_GONE)


def underlay_mtu(address: str, *, behind_nat: bool = False) -> int:
    """The MTU of the link that has this address. Behind NAT no link has it, so use the link that routes to it. Raises
    LookupError if there is no such link."""
    with NetlinkSocket() as kernel:
        index = next((found.link for found in links.addresses(kernel, socket.AF_INET) if found.address == address), 0)
        if behind_nat and not index:
            with suppress(OSError):  # no route
                index = rtnetlink.link_towards(kernel, address)
        if index:
            return links.link(kernel, index).mtu
    raise LookupError(f"no interface of this host has the data path address {address}")


def numbers(names: Iterable[str]) -> frozenset[int]:
    """The interface indexes of those links that exist."""
    return frozenset(map(links.index_of, names)) - {0}


# --- reading ---------------------------------------------------------------------------------------------------------


def observe(wanted: KernelState) -> KernelState:
    """Read our links and entries. `wanted` selects the sysctls to read and the bridge addresses to look for."""
    with NetlinkSocket() as kernel:
        there = links.links(kernel)
        addresses: dict[int, list[str]] = {}
        for address in links.addresses(kernel):
            addresses.setdefault(address.link, []).append(address.cidr)
        names = {link.index: link.name for link in there}
        bridges: dict[str, Bridge] = {}
        vxlans: dict[str, Vxlan] = {}
        for link in there:
            if link.name.startswith(BRIDGE_PREFIX):
                bridges[link.name] = _bridge(link, addresses.get(link.index, []), wanted.bridges.get(link.name))
            elif link.name.startswith(VXLAN_PREFIX) or link.name == MESH_LINK:
                vxlans[link.name] = _vxlan(link, addresses.get(link.index, []), names)
        tunnels = {index: name for index, name in names.items() if name in vxlans}
        state = KernelState(bridges=bridges, vxlans=vxlans, sysctls=read_sysctls(wanted.sysctls))
        return state | rtnetlink.read_neighbours(kernel, tunnels) | rtnetlink.read_routing(kernel, names)


def _bridge(link: Link, addresses: list[str], wanted: Bridge | None) -> Bridge:
    """Report the `wanted` addresses if the link has them, otherwise its first IPv4 address."""
    first = next((address for address in addresses if ":" not in address), "")
    address = wanted.address if wanted and wanted.address in addresses else first
    address6 = wanted.address6 if wanted and wanted.address6 in addresses else ""
    return Bridge(link.mac, address if link.up else "", address6)


def _vxlan(link: Link, addresses: list[str], names: dict[int, str]) -> Vxlan:
    vxlan = links.vxlan_of(link)
    if vxlan is None:
        return Vxlan(0, 0, "", 0)
    if link.name == MESH_LINK:
        vxlan = replace(vxlan, mac=link.mac, address=next((one for one in addresses if ":" not in one), ""))
    return replace(vxlan, bridge=names.get(link.master, ""))


def read_sysctls(paths: Iterable[str]) -> dict[str, str]:
    """The settings that exist, by their paths."""
    found = {}
    for path in paths:
        # Not Path.read_text, which takes eight times as long: these are read every second.
        with suppress(FileNotFoundError), open(f"{SYSCTL_ROOT}/{path}", "rb", buffering=0) as file:
            found[path] = file.read(4096).decode().strip()
    return found


def bridge_netfilter() -> bool:
    """Whether bridged packets go through iptables. False if br_netfilter is not loaded."""
    paths = ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"]
    return "1" in read_sysctls(paths).values()


# --- writing ---------------------------------------------------------------------------------------------------------


def execute(operations: Iterable[op.Change]) -> list[Failure]:
    """Run operations in order and return the failures. Removing a missing entry is not a failure."""
    failures: list[Failure] = []
    pending: list[tuple[op.Change, Message]] = []  # table entries are sent in batches
    index = functools.cache(_index)
    with NetlinkSocket() as kernel:
        for operation in operations:
            try:
                message = rtnetlink.entry_message(operation, index)
                if message is not None:
                    pending.append((operation, message))
                    continue
                failures += _send(kernel, pending)
                pending = []
                index.cache_clear()  # a recreated link has a new index
                _apply(kernel, operation)
            except (OSError, LookupError) as error:
                if is_failure(operation, getattr(error, "errno", None)):
                    failures.append(Failure(operation, str(error)))
        return failures + _send(kernel, pending)


def _send(kernel: NetlinkSocket, pending: list[tuple[op.Change, Message]]) -> list[Failure]:
    codes = kernel.send([message for _, message in pending])
    return [
        Failure(operation, os.strerror(code))
        for (operation, _), code in zip(pending, codes, strict=True)
        if is_failure(operation, code)
    ]


def _index(name: str) -> int:
    """A link's index. Raises LookupError."""
    if index := links.index_of(name):
        return index
    raise LookupError(f"this host has no link {name}")


def _apply(kernel: NetlinkSocket, operation: op.Change) -> None:
    match operation:
        case op.Set("rules") | op.Remove("rules"):
            kernel.ask(rtnetlink.rule_message(operation))
        case op.Set("sysctls", path, value):
            (SYSCTL_ROOT / path).write_text(value)
        case op.Set("vxlans", link, vxlan):
            _add_vxlan(kernel, link, vxlan)
        case op.Set("bridges", link, bridge):
            _set_bridge(kernel, link, bridge)
        case op.Remove("bridges" | "vxlans" | "wireguards", link):
            links.remove_link(kernel, link)
        case _:
            raise LookupError("not an operation of the kernel's links and routes")


def _add_vxlan(kernel: NetlinkSocket, name: str, vxlan: Vxlan) -> None:
    index = links.add_vxlan(kernel, name, vxlan)
    if vxlan.bridge:
        links.join_bridge(kernel, index, _index(vxlan.bridge))
        links.stop_learning(kernel, index)
    if vxlan.address:
        links.set_address(kernel, index, vxlan.address, scope=links.SCOPE_LINK)
    links.set_link_up(kernel, index)


def _set_bridge(kernel: NetlinkSocket, name: str, bridge: Bridge) -> None:
    existing = links.index_of(name)
    index = existing or links.add_link(kernel, name, "bridge", mac=bridge.mac, mtu=bridge.mtu)
    links.set_link_up(kernel, index, mac=bridge.mac)
    subnet = ipaddress.IPv4Interface(bridge.address).network
    links.set_address(kernel, index, bridge.address, broadcast=str(subnet.broadcast_address))
    if bridge.address6:
        # This address is unique, so skip duplicate address detection. If the engine has already started the
        # detection, only removing the address stops it.
        for found in list(links.addresses(kernel, socket.AF_INET6)):
            if (found.link, found.cidr) == (index, bridge.address6) and found.flags & links.TENTATIVE:
                links.remove_address(kernel, index, bridge.address6)
        links.set_address(kernel, index, bridge.address6, flags=links.NO_CHECK)
    if not existing:
        _reattach_containers(kernel, index, subnet)


def _reattach_containers(kernel: NetlinkSocket, bridge: int, subnet: ipaddress.IPv4Network) -> None:
    """Attach the host ends of the containers' veth pairs to the recreated bridge.

    The MAC of the container's end encodes the container's address (model.addresses).
    """
    for link in links.links(kernel):
        if link.kind != "veth" or link.master or link.namespace is None or not link.peer:
            continue
        mac = links.link(kernel, link.peer, link.namespace).mac
        if mac.startswith("02:42:") and ipaddress.IPv4Address(bytes.fromhex(mac[6:].replace(":", ""))) in subnet:
            links.join_bridge(kernel, link.index, bridge)
