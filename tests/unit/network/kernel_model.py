"""A model of a host's kernel and engine. It enforces the kernel's rules, so operations in the wrong order fail.

A link must exist before its entries, and deleting the link deletes them. A bridge belongs to its engine network. A
chain can be removed only if no rule jumps to it, and a rule can jump only to an existing chain.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field, replace
from typing import Any

from swarm_agent.network.bridge_networks import BridgeNetworks
from swarm_agent.network.plan.diff import Operation, Remove, Restore, Set, kernel_operations, link_of_sysctl
from swarm_agent.network.plan.state import (
    Bridge,
    Chain,
    ChainKey,
    EngineNetwork,
    Jump,
    KernelState,
    Rule,
    Timeouts,
    Vxlan,
    WireGuard,
)


@dataclass
class KernelModel:
    networks: dict[str, EngineNetwork] = field(default_factory=dict)
    bridges: dict[str, Bridge] = field(default_factory=dict)
    vxlans: dict[str, Vxlan] = field(default_factory=dict)
    fdb: dict[tuple[str, str], str] = field(default_factory=dict)
    port_fdb: set[tuple[str, str]] = field(default_factory=set)
    neighbours: dict[tuple[str, str], str] = field(default_factory=dict)
    routes: dict[tuple[int, str], tuple[str, ...]] = field(default_factory=dict)
    rules: set[Rule] = field(default_factory=set)
    sysctls: dict[str, str] = field(default_factory=dict)
    chains: dict[ChainKey, Chain] = field(default_factory=dict)
    jumps: set[Jump] = field(default_factory=set)
    services: dict[int, str] = field(default_factory=dict)
    destinations: dict[tuple[int, str, int], int] = field(default_factory=dict)
    timeouts: Timeouts | None = None
    wireguards: dict[str, WireGuard] = field(default_factory=dict)
    wireguard_peers: dict[tuple[str, str], str] = field(default_factory=dict)

    def state(self) -> KernelState:
        """The state that the agent would observe on this host."""
        return KernelState(
            dict(self.networks),
            dict(self.bridges),
            dict(self.vxlans),
            dict(self.fdb),
            set(self.port_fdb),
            dict(self.neighbours),
            dict(self.routes),
            set(self.rules),
            dict(self.sysctls),
            dict(self.chains),
            set(self.jumps),
            dict(self.services),
            dict(self.destinations),
            self.timeouts,
            dict(self.wireguards),
            dict(self.wireguard_peers),
        )

    def bring_to(self, wanted: KernelState) -> list[Operation | EngineNetwork]:
        """Reconcile like the driver: create engine networks, update the kernel, then remove engine networks."""
        engine = EngineModel(self)
        bridges = BridgeNetworks(engine, lambda: 0.0)

        async def reconcile() -> list[Operation]:
            assert not await look_and_create(bridges, wanted.networks)
            operations = kernel_operations(self.state(), wanted)
            for operation in operations:
                self.apply(operation)
            assert not await bridges.change(bridges.unwanted(wanted.networks), {}, force=False)
            return operations

        return [*asyncio.run(reconcile()), *engine.changed]

    def apply(self, operation: Operation) -> None:
        match operation:
            case Set("bridges", link, bridge):
                assert bridge.mtu and any(network.bridge == link for network in self.networks.values())
                self.bridges[link] = bridge
            case Set("vxlans", link, vxlan):
                assert link not in self.vxlans
                assert not vxlan.bridge or vxlan.bridge in self.bridges
                self.vxlans[link] = vxlan
            case Set("wireguards", link, wireguard):
                assert link not in self.wireguards
                self.wireguards[link] = wireguard
            case Set("mtus", link, mtu):
                present: dict[str, Any] = self.vxlans if link in self.vxlans else self.wireguards
                present[link] = replace(present[link], mtu=mtu)
            case Set("wireguard_peers", (link, key), (underlay, port)):
                assert self.wireguards[link].port == port
                for other in [other for other, address in self.wireguard_peers.items() if address == underlay]:
                    self.wireguard_peers[other] = ""  # an address belongs to only one peer
                self.wireguard_peers[link, key] = underlay
            case Set("port_fdb", (link, mac)):
                assert self.vxlans[link].bridge
                self.port_fdb.add((link, mac))
            case Set("rules", rule):
                assert rule not in self.rules
                self.rules.add(rule)
            case Set("timeouts", _, timeouts):
                self.timeouts = timeouts
            case Set(table, key, value):
                self._check_place(table, key, value)
                getattr(self, table)[key] = value
            case Remove("vxlans" | "wireguards" | "bridges" as table, link):
                del getattr(self, table)[link]
                self._forget({link})
            case Remove("port_fdb" | "rules" as table, key):
                getattr(self, table).remove(key)
            case Remove("services", mark):
                del self.services[mark]
                self.destinations = {key: weight for key, weight in self.destinations.items() if key[0] != mark}
            case Remove(table, key):
                del getattr(self, table)[key]
            case Restore():
                self._restore(operation)

    def _check_place(self, table: str, key: Any, value: Any) -> None:
        """Assert that the links and services that an entry needs exist."""
        match table:
            case "fdb" | "neighbours":
                assert key[0] in self.vxlans
            case "routes":
                assert value[1] in self.vxlans or value[1] in self.wireguards or value[1] in ("lo", "")
            case "sysctls":
                link = link_of_sysctl(key)
                assert not link or link in self.vxlans or link in self.wireguards or link in self.bridges
            case "destinations":
                assert key[0] in self.services

    def _restore(self, operation: Restore) -> None:
        table = operation.table
        for chain, content in operation.chains:
            self.chains[table, chain] = content
        self.jumps -= set(operation.removed_jumps)
        self.jumps |= set(operation.jumps)
        for chain in operation.removed:
            del self.chains[table, chain]
        for jump in self.jumps:
            assert jump.table != table or (table, jump.target) in self.chains, f"{jump} leads nowhere"
        for (owner, chain), rules in self.chains.items():
            for rule in rules:
                target = rule.rpartition("-j ")[2].split(" ")[0]
                if owner == table and target.startswith("SWARM-"):
                    assert (table, target) in self.chains, f"{chain}: {rule} leads nowhere"
                if owner == table and target == "MARK" and rule.endswith("/0xffffffff"):
                    mark = int(rule.rpartition(" ")[2].partition("/")[0], 16)
                    assert mark in self.services, f"{chain}: {rule} leads to no service of IPVS"

    def _forget(self, links: set[str]) -> None:
        self.fdb = {key: value for key, value in self.fdb.items() if key[0] not in links}
        self.port_fdb = {key for key in self.port_fdb if key[0] not in links}
        self.neighbours = {key: value for key, value in self.neighbours.items() if key[0] not in links}
        self.routes = {key: value for key, value in self.routes.items() if value[1] not in links}
        self.wireguard_peers = {key: value for key, value in self.wireguard_peers.items() if key[0] not in links}
        self.sysctls = {path: value for path, value in self.sysctls.items() if link_of_sysctl(path) not in links}

    # --- injected faults ----------------------------------------------------------------------------------------------

    def lose_link(self, link: str) -> None:
        """Delete one of our links, as another program might."""
        if link in self.vxlans:
            del self.vxlans[link]
        elif link in self.wireguards:
            del self.wireguards[link]
        elif link in self.bridges:
            del self.bridges[link]
            for name, vxlan in self.vxlans.items():
                if vxlan.bridge == link:
                    self.vxlans[name] = replace(vxlan, bridge="")
                    self.port_fdb = {key for key in self.port_fdb if key[0] != name}
        self._forget({link})

    def clear_ipvs(self) -> None:
        """Simulate `ipvsadm --clear`."""
        self.services.clear()
        self.destinations.clear()

    def flush_table(self, table: str) -> None:
        """Flush an iptables table and delete its chains, as another program might."""
        self.chains = {key: rules for key, rules in self.chains.items() if key[0] != table}
        self.jumps = {jump for jump in self.jumps if jump.table != table}


@dataclass
class EngineModel:
    """The engine of a host. `changed` holds the networks that it has created or removed."""

    host: KernelModel
    changed: list[EngineNetwork] = field(default_factory=list)

    async def list(self) -> dict[str, EngineNetwork]:
        return dict(self.host.networks)

    async def create(self, network: EngineNetwork) -> EngineNetwork:
        assert network.network_id not in self.host.networks and network.bridge not in self.host.bridges
        self.host.networks[network.network_id] = network
        address = f"{network.gateway}/{network.subnet.partition('/')[2]}"
        self.host.bridges[network.bridge] = Bridge("aa:aa:aa:aa:aa:aa", address)
        self.changed.append(network)
        return network

    async def remove(self, network: EngineNetwork, force: bool) -> None:
        del self.host.networks[network.network_id]
        self.host.lose_link(network.bridge)
        self.changed.append(network)


async def look_and_create(bridges, wanted):
    """The engine's part of a full round. Returns the failures."""
    return await bridges.look() or await bridges.create(wanted)
