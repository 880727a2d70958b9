"""Reads, changes and watches all our state in this host's kernel. Blocking; runs in a worker thread."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from itertools import groupby
from typing import Any

from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.diff import is_damaged, kernel_operations
from swarm_agent.network.plan.state import EngineNetwork, KernelState

from . import ipvs, netlink, wireguard
from .firewall import Firewall
from .links import open_hairpins
from .netlink import Failure
from .watch import Watch

LOOK_PERIOD = 60.0  # seconds between full checks


class HostKernel:
    """`known` caches the kernel state. None makes the next round read the full state."""

    def __init__(self) -> None:
        self.known: KernelState | None = None
        self.private_key = b""  # WireGuard key
        self._looked = float("-inf")
        self._firewall = Firewall()
        self._ipvs = ipvs.IpvsWatch()
        self._watch = Watch()
        self._links: frozenset[int] = frozenset()  # interface indexes of our links
        self._tunnels: frozenset[int] = frozenset()
        self._bridge_netfilter = False

    def close(self) -> None:
        self._watch.close()

    def undisturbed(self) -> bool:
        """Whether a cheap check finds no external change. Returns False after LOOK_PERIOD to force a full check."""
        known = self.known
        return (
            known is not None
            and time.monotonic() - self._looked <= LOOK_PERIOD
            and not self._watch.disturbed(self._links, self._tunnels)
            and self._firewall.undisturbed(known)
            and netlink.bridge_netfilter() == self._bridge_netfilter
            and netlink.read_sysctls(known.sysctls) == known.sysctls
            and self._ipvs.undisturbed(known)
            and wireguard.undisturbed(known)
        )

    def apply(
        self, wanted: KernelState, networks: Mapping[str, EngineNetwork], before: KernelState | None = None
    ) -> tuple[list[op.Operation], list[Failure], bool]:
        """Apply the plan. Returns the operations, the failures, and whether the kernel had lost a part of `before`.

        `networks`: the engine's current networks. `before`: the previous plan, if it was fully applied.
        """
        there = self.known or self._observe(wanted)
        damaged = before is not None and there is not before and is_damaged(there, before, wanted)
        operations = kernel_operations(replace(there, networks=networks), wanted)
        failures: list[Failure] = []
        for execute, group in groupby(operations, self._executor):
            failures += execute(group)
        self._bridge_netfilter = netlink.bridge_netfilter()
        if self._bridge_netfilter:
            open_hairpins(netlink.numbers(wanted.bridges))
        self._tunnels = netlink.numbers(wanted.vxlans)
        self._links = self._tunnels | netlink.numbers([*wanted.bridges, *wanted.wireguards])
        return operations, failures, damaged

    def _executor(self, operation: op.Operation) -> Callable[[Iterable[Any]], list[Failure]]:
        match operation:
            case op.Restore():
                return self._firewall.execute
            case op.Set("wireguards" | "wireguard_peers") | op.Remove("wireguard_peers"):
                return self._execute_wireguard
        return ipvs.execute if operation.table in ipvs.TABLES else netlink.execute

    def _execute_wireguard(self, operations: Iterable[op.Change]) -> list[Failure]:
        return wireguard.execute(operations, self.private_key)

    def _observe(self, wanted: KernelState) -> KernelState:
        self._looked = time.monotonic()
        self._watch.forget()  # the reads below may miss later changes, so those trigger another check
        firewall = self._firewall.observe(wanted)
        return netlink.observe(wanted) | firewall | ipvs.observe() | wireguard.observe()
