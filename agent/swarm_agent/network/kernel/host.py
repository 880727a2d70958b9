"""Reads, changes and watches all our state in this host's kernel.

It considers only links and tables with our names and numbers (names.py). A failed operation does not stop the others.
Blocking; runs in a worker thread.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from typing import Any

from swarm_agent.network.plan.diff import Operation, Remove, Restore, Set, is_damaged, kernel_operations
from swarm_agent.network.plan.names import MESH_LINK
from swarm_agent.network.plan.state import EngineNetwork, KernelState
from swarm_agent.system.netlink import NetlinkSocket

from . import ipvs, links, mtu, rtnetlink, wireguard
from .firewall import Firewall
from .firewalld import Firewalld
from .watch import Watch

log = logging.getLogger("swarm.network")

LOOK_PERIOD = 60.0  # seconds between full checks
SYSCTL_ROOT = Path("/proc/sys")
NEIGHBOUR_LIMITS = {
    f"net/{family}/neigh/default/gc_thresh{number}": value
    for family in ("ipv4", "ipv6")
    for number, value in ((1, 8192), (2, 49152), (3, 65536))
}
"""Swarm's values. The kernel's limit of 1,024 entries applies to all containers of a host together."""


class HostKernel:
    """`known` caches the kernel state. None makes the next round read the full state."""

    def __init__(self) -> None:
        self.known: KernelState | None = None
        self.private_key = b""  # WireGuard key
        self.underlay = 0  # interface index of the link that the tunnels use
        self.routed_hosts: list[str] = []  # the hosts whose routes the plan depends on
        self.firewalld = Firewalld()
        self._corrected: dict[str, int] = {}  # bridge → MTU, where the engine gives containers another one
        self._looked = float("-inf")
        self._firewall = Firewall()
        self._ipvs = ipvs.IpvsWatch()
        self._watch = Watch()
        self._links: set[int] = set()  # interface indexes of our links
        self._tunnels: set[int] = set()
        self._bridge_netfilter = False

    def close(self) -> None:
        self._watch.close()

    def begin_look(self) -> None:
        """Discard old notifications before a full read. Changes from now on trigger another check."""
        self.known = None
        self._watch.disturbed((), ())

    def undisturbed(self) -> bool:
        """Whether a cheap check finds no external change. Returns False after LOOK_PERIOD to force a full check."""
        known = self.known
        return (
            known is not None
            and time.monotonic() - self._looked <= LOOK_PERIOD
            and not self._watch.disturbed(self._links, self._tunnels, self.routed_hosts)
            and self._firewall.undisturbed(known)
            and self.firewalld.undisturbed()
            and mtu.fits(self._corrected)
            and bridge_netfilter() == self._bridge_netfilter
            and read_sysctls(known.sysctls) == known.sysctls
            and self._ipvs.undisturbed(known)
            and wireguard.undisturbed(known)
        )

    def apply(
        self, wanted: KernelState, networks: dict[str, EngineNetwork], before: KernelState | None
    ) -> tuple[list[Operation], list[str], bool]:
        """Apply the plan. Returns the operations, the failures, and whether the kernel had lost a part of `before`.

        `networks`: the engine's current networks. `before`: the previous plan, if it was fully applied.
        """
        with NetlinkSocket() as kernel:
            looking = self.known is None
            there = self.known or self._observe(kernel, wanted)
            damaged = before is not None and there is not before and is_damaged(there, before, wanted)
            operations = kernel_operations(replace(there, networks=networks), wanted)
            batches = (list(batch) for _, batch in groupby(operations, lambda operation: operation.table))
            errors = [error for batch in batches for error in self._execute(kernel, batch)]
            self._bridge_netfilter = bridge_netfilter()
            if filtered := [name for name, one in wanted.bridges.items() if one.filtered or self._bridge_netfilter]:
                links.open_hairpins(kernel, links.indexes(filtered))
            self._fit_containers(kernel, wanted, networks, looking=looking)
        if looking and wanted.vxlans:
            raise_sysctls(NEIGHBOUR_LIMITS)
        self.firewalld.admit({*wanted.wireguards, *wanted.vxlans.keys() & {MESH_LINK}})
        self._tunnels = links.indexes(wanted.vxlans)
        self._links = self._tunnels | links.indexes([*wanted.bridges, *wanted.wireguards]) | {self.underlay}
        failures = [
            f"{operation}: {error.strerror or error}"
            for operation, error in zip(operations, errors, strict=True)
            if error and not (isinstance(operation, Remove) and error.errno in links.ALREADY_GONE)
        ]
        return operations, failures, damaged

    def _fit_containers(
        self, kernel: NetlinkSocket, wanted: KernelState, networks: dict[str, EngineNetwork], *, looking: bool
    ) -> None:
        """Give bridges and containers the plan's MTU. That of the engine network is as old as the network."""
        pairs = [(planned, networks[key]) for key, planned in wanted.networks.items() if key in networks]
        self._corrected = {planned.bridge: planned.mtu for planned, made in pairs if made.mtu not in (0, planned.mtu)}
        others = {made.bridge: made.mtu for _, made in pairs if made.mtu} if looking else {}
        mtu.fit(kernel, others | self._corrected)

    def _execute(self, kernel: NetlinkSocket, batch: list[Any]) -> list[OSError | None]:
        """Run operations on one table and return the error of each."""
        try:
            if batch[0].table in rtnetlink.TABLES:
                return rtnetlink.execute(kernel, batch)
            if batch[0].table in ipvs.TABLES:
                return ipvs.execute(batch)
        except OSError as error:
            return [error] * len(batch)
        return [self._execute_one(kernel, operation) for operation in batch]

    def _execute_one(self, kernel: NetlinkSocket, operation: Operation) -> OSError | None:
        try:
            match operation:
                case Restore():
                    self._firewall.restore(operation)
                case Set("sysctls", path, value):
                    (SYSCTL_ROOT / path).write_text(value)
                case Set("bridges", name, bridge):
                    links.set_bridge(kernel, name, bridge)
                case Set("vxlans", name, vxlan):
                    links.add_vxlan(kernel, name, vxlan)
                case Set("mtus", name, size):
                    links.set_mtu(kernel, links.index_of(name), size)
                case Set("wireguards", _, link):
                    wireguard.add(kernel, link, self.private_key)
                case Set("wireguard_peers") | Remove("wireguard_peers"):
                    wireguard.change_peer(operation)
                case Remove("bridges" | "vxlans" | "wireguards", name):
                    links.remove_link(kernel, name)
        except OSError as error:
            return error
        return None

    def _observe(self, kernel: NetlinkSocket, wanted: KernelState) -> KernelState:
        self._looked = time.monotonic()
        there = self._firewall.observe(wanted)
        there.sysctls = read_sysctls(wanted.sysctls)
        names = links.observe(kernel, there, wanted.bridges)
        rtnetlink.observe(kernel, there, names)
        ipvs.observe(there)
        wireguard.observe(there)
        return there


def read_sysctls(paths: Iterable[str]) -> dict[str, str]:
    """The settings that exist, by their paths."""
    found = {}
    for path in paths:
        # Not Path.read_text, which takes eight times as long: these are read every second.
        with suppress(FileNotFoundError), open(f"{SYSCTL_ROOT}/{path}", "rb", buffering=0) as file:
            found[path] = file.read(4096).decode().strip()
    return found


def raise_sysctls(least: dict[str, int]) -> None:
    """Raise these settings where they are lower. Inside a container they do not exist."""
    for path, value in read_sysctls(least).items():
        if int(value) < least[path]:
            try:
                (SYSCTL_ROOT / path).write_text(str(least[path]))
            except OSError as error:
                log.warning("cannot raise %s to %d: %s", path.replace("/", "."), least[path], error.strerror)


def bridge_netfilter() -> bool:
    """Whether bridged packets go through iptables. False if br_netfilter is not loaded."""
    paths = ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"]
    return "1" in read_sysctls(paths).values()
