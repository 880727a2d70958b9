"""Reads and changes the links, forwarding entries, neighbours, routes, rules and sysctls of this network namespace.

It considers only links and tables with our names and numbers (names.py). A failed operation does not stop the others.
Blocking; runs in a worker thread.
"""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from swarm_agent.netlink import Message, NetlinkSocket
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import (
    BRIDGE_PREFIX,
    LAST_PRIORITY,
    MESH_LINK,
    RULE_PRIORITY,
    VXLAN_PREFIX,
    is_our_table,
)
from swarm_agent.network.plan.state import Bridge, KernelState, Rule, Vxlan

from . import links
from .links import Address, Link, RoutingRule, VxlanOptions
from .rtnetlink import ALREADY_GONE, entry_message, is_failure, observe_entries

SYSCTL_ROOT = Path("/proc/sys")


@dataclass(frozen=True, slots=True)
class Failure:
    """An operation that the kernel or the engine refused."""

    operation: op.Operation
    reason: str

    def __str__(self) -> str:
        return f"{self.operation}: {self.reason}"


def underlay_mtu(address: str, *, behind_nat: bool = False) -> int:
    """The MTU of the link that has this address. Behind NAT no link has it, so use the link that routes to it. Raises
    LookupError if there is no such link."""
    with NetlinkSocket() as kernel:
        index = next((found.link for found in links.addresses(kernel, socket.AF_INET) if found.address == address), 0)
        if behind_nat and not index:
            with suppress(OSError):  # no route
                index = links.link_towards(kernel, address)
        if index:
            return links.link(kernel, index).mtu
    raise LookupError(f"no interface of this host has the data path address {address}")


def numbers(links: Iterable[str]) -> frozenset[int]:
    """The interface indexes of those links that exist."""
    found = set()
    for link in links:
        with suppress(OSError):
            found.add(socket.if_nametoindex(link))
    return frozenset(found)


# --- reading ---------------------------------------------------------------------------------------------------------


def observe(wanted: KernelState) -> KernelState:
    """Read our links and entries. `wanted` selects the sysctls to read and the bridge addresses to look for."""
    with NetlinkSocket() as kernel:
        there = links.links(kernel)
        addresses: dict[int, list[str]] = {}
        for address in links.addresses(kernel):
            addresses.setdefault(address.link, []).append(address.cidr)
        rules = frozenset(_rule(rule) for rule in links.rules(kernel) if is_our_table(rule.table))
    names = {link.index: link.name for link in there}
    bridges: dict[str, Bridge] = {}
    vxlans: dict[str, Vxlan] = {}
    for link in there:
        if link.name.startswith(BRIDGE_PREFIX):
            bridges[link.name] = _bridge(link, addresses.get(link.index, []), wanted.bridges.get(link.name))
        elif link.name.startswith(VXLAN_PREFIX) or link.name == MESH_LINK:
            vxlans[link.name] = _vxlan(link, addresses.get(link.index, []), names)
    links_and_rules = KernelState(bridges=bridges, vxlans=vxlans, rules=rules, sysctls=read_sysctls(wanted.sysctls))
    return links_and_rules | observe_entries(names, vxlans)


def _bridge(link: Link, addresses: list[str], wanted: Bridge | None) -> Bridge:
    """Report the `wanted` addresses if the link has them, otherwise its first IPv4 address."""
    first = next((address for address in addresses if ":" not in address), "")
    address = wanted.address if wanted and wanted.address in addresses else first
    address6 = wanted.address6 if wanted and wanted.address6 in addresses else ""
    return Bridge(link.mac, address if link.up else "", address6)


def _vxlan(link: Link, addresses: list[str], names: dict[int, str]) -> Vxlan:
    options = links.vxlan_options(link)
    if options is None:
        return Vxlan(0, 0, "", 0)
    is_mesh = link.name == MESH_LINK
    return Vxlan(
        vni=options.id if link.up and not options.learning else 0,
        port=options.port,
        local=options.local,
        mtu=link.mtu,
        bridge=names.get(link.master, ""),
        mac=link.mac if is_mesh else "",
        address=next((address for address in addresses if is_mesh and ":" not in address), ""),
        proxy=options.proxy,
    )


def _rule(rule: RoutingRule) -> Rule:
    return Rule(rule.mark, rule.mask, rule.table, rule.port, rule.priority == LAST_PRIORITY)


def read_sysctls(paths: Iterable[str]) -> dict[str, str]:
    """The settings that exist, by their paths."""
    found = {}
    for path in paths:
        # Not Path.read_text, which takes eight times as long: these are read every second.
        with suppress(FileNotFoundError), open(f"{SYSCTL_ROOT}/{path}", "rb", buffering=0) as file:
            found[path] = file.read().decode().strip()
    return found


# --- writing ---------------------------------------------------------------------------------------------------------


def execute(operations: Iterable[op.Change]) -> list[Failure]:
    """Run operations in order and return the failures. Removing a missing entry is not a failure."""
    failures: list[Failure] = []
    with NetlinkSocket() as kernel:
        writer = _Writer(kernel)
        pending: list[tuple[op.Change, Message]] = []
        for operation in operations:
            try:
                message = entry_message(operation, writer.index)
                if message is not None:
                    pending.append((operation, message))
                    continue
                failures += _send(kernel, pending)
                pending = []
                writer.apply(operation)
            except (OSError, LookupError) as error:
                failures.append(Failure(operation, str(error)))
        return failures + _send(kernel, pending)


def _send(kernel: NetlinkSocket, pending: list[tuple[op.Change, Message]]) -> list[Failure]:
    codes = kernel.send([message for _, message in pending])
    return [
        Failure(operation, os.strerror(code))
        for (operation, message), code in zip(pending, codes, strict=True)
        if is_failure(message, code)
    ]


def bridge_netfilter() -> bool:
    """Whether bridged packets go through iptables. False if br_netfilter is not loaded."""
    paths = ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"]
    return "1" in read_sysctls(paths).values()


class _Writer:
    def __init__(self, kernel: NetlinkSocket) -> None:
        self._kernel = kernel
        self._indexes: dict[str, int] = {}

    def index(self, name: str) -> int:
        """A link's index. Raises LookupError."""
        if name not in self._indexes:
            try:
                self._indexes[name] = socket.if_nametoindex(name)
            except OSError:
                raise LookupError(f"this host has no link {name}") from None
        return self._indexes[name]

    def apply(self, operation: op.Change) -> None:
        match operation:
            case op.Set("rules", rule):
                links.add_rule(self._kernel, _routing_rule(rule))
            case op.Remove("rules", rule):
                with _fine_when_gone():
                    links.remove_rule(self._kernel, _routing_rule(rule))
            case op.Set("sysctls", path, value):
                (SYSCTL_ROOT / path).write_text(value)
            case op.Set("vxlans", link, vxlan):
                self._add_vxlan(link, vxlan)
            case op.Remove("bridges" | "vxlans" | "wireguards", link):
                with _fine_when_gone():
                    links.remove_link(self._kernel, self.index(link))
                self._indexes.pop(link, None)
            case op.Set("bridges", link, bridge):
                self._set_bridge(link, bridge)
            case _:
                raise LookupError("not an operation of the kernel's links and routes")

    def _add_vxlan(self, name: str, vxlan: Vxlan) -> None:
        options = VxlanOptions(vxlan.vni, vxlan.port, vxlan.local, learning=False, proxy=vxlan.proxy)
        index = links.add_link(self._kernel, name, "vxlan", mac=vxlan.mac, mtu=vxlan.mtu, vxlan=options)
        self._indexes[name] = index
        if vxlan.bridge:
            links.join_bridge(self._kernel, index, self.index(vxlan.bridge))
            links.stop_learning(self._kernel, index)
        if vxlan.address:
            links.set_address(self._kernel, Address.parse(index, vxlan.address), scope=links.SCOPE_LINK)
        links.set_link_up(self._kernel, index)

    def _set_bridge(self, name: str, bridge: Bridge) -> None:
        try:
            index, created = self.index(name), False
        except LookupError:
            index, created = links.add_link(self._kernel, name, "bridge", mac=bridge.mac, mtu=bridge.mtu), True
            self._indexes[name] = index
        links.set_link_up(self._kernel, index, mac=bridge.mac)
        subnet = ipaddress.IPv4Interface(bridge.address).network
        links.set_address(self._kernel, Address.parse(index, bridge.address), broadcast=str(subnet.broadcast_address))
        if bridge.address6:
            # This address is unique, so skip duplicate address detection. If the engine has already started the
            # detection, only removing the address stops it.
            address = Address.parse(index, bridge.address6)
            for found in list(links.addresses(self._kernel, socket.AF_INET6)):
                if (found.link, found.cidr) == (index, address.cidr) and found.flags & links.TENTATIVE:
                    links.remove_address(self._kernel, address)
            links.set_address(self._kernel, replace(address, flags=links.NO_CHECK))
        if created:
            self._take_back(index, subnet)

    def _take_back(self, bridge: int, subnet: ipaddress.IPv4Network) -> None:
        """Attach the host ends of the containers' veth pairs to the recreated bridge.

        The MAC of the container's end encodes the container's address (model.addresses).
        """
        for link in links.links(self._kernel):
            if link.kind != "veth" or link.master or link.namespace is None or not link.peer:
                continue
            mac = links.link(self._kernel, link.peer, link.namespace).mac
            if mac.startswith("02:42:") and ipaddress.IPv4Address(bytes.fromhex(mac[6:].replace(":", ""))) in subnet:
                links.join_bridge(self._kernel, link.index, bridge)


def _routing_rule(rule: Rule) -> RoutingRule:
    priority = LAST_PRIORITY if rule.last else RULE_PRIORITY
    return RoutingRule(rule.table, priority, rule.mark, rule.mask, rule.port)


@contextmanager
def _fine_when_gone() -> Iterator[None]:
    """Suppress the error from removing something that no longer exists."""
    try:
        yield
    except LookupError:
        pass
    except OSError as error:
        if error.errno not in ALREADY_GONE:
            raise
