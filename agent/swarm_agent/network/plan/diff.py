"""Computes the operations that turn the observed state into the planned state (pure).

Order matters. Additions come first, bottom up: links, entries and routes, then the rules that send packets over them.
Removals come last, top down, so no rule ever points at something missing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from typing import TypeVar

from . import operations as op
from .state import IPV6, EngineNetwork, KernelState

K = TypeVar("K")
V = TypeVar("V")
TABLES = tuple(table + family for family in ("", IPV6) for table in ("raw", "mangle", "nat", "filter"))
# Fields of KernelState. Encrypted traffic must not leave unencrypted, so `wireguard_peers`, `routes` and `rules` come
# before the tunnel entries.
NEW_FIRST = (
    "wireguards", "vxlans", "sysctls", "wireguard_peers", "routes", "rules", "port_fdb", "fdb", "neighbours",
    "services", "destinations",
)  # fmt: skip
OLD_LAST = ("destinations", "services", "rules", "routes", "neighbours", "fdb", "port_fdb", "wireguard_peers")
NAME_TIMEOUT = 10.0  # seconds; the default stop grace period of a container
CHOSEN_ONCE = ("name", "mtu", "ip_range", "ip_range6")  # a change in these does not recreate an engine network


def changed(there: Mapping[K, V], wanted: Mapping[K, V]) -> list[tuple[K, V]]:
    """The entries that are missing or different."""
    if there == wanted:  # several times faster than computing the difference
        return []
    get = there.get
    return [(key, value) for key, value in wanted.items() if get(key) != value]


def gone(there: Mapping[K, object] | frozenset[K], wanted: Mapping[K, object] | frozenset[K]) -> list[K]:
    """The keys to remove, in the order of `there`."""
    keys, kept = (item if isinstance(item, frozenset) else item.keys() for item in (there, wanted))
    return [] if keys <= kept else [key for key in there if key not in wanted]


def network_operations(
    there: KernelState, wanted: KernelState
) -> tuple[list[op.NetworkOperation], list[op.NetworkOperation]]:
    """(creations, removals) of engine networks.

    Recreating a network disconnects its containers, so it happens only if the subnet, gateway, bridge or isolation is
    wrong. A removal waits until the network has no containers, unless this host is leaving its cluster.
    """
    creations: list[op.NetworkOperation] = []
    for network_id, network in wanted.networks.items():
        present = there.networks.get(network_id)
        if present is None:
            creations.append(op.CreateNetwork(network))
        elif replace(present, **{name: getattr(network, name) for name in CHOSEN_ONCE}) != network:
            creations += [op.RemoveNetwork(present, force=True), op.CreateNetwork(network)]
    leaves = not wanted.vxlans  # in a cluster there is always the mesh tunnel
    removals: list[op.NetworkOperation] = [
        op.RemoveNetwork(there.networks[network_id], force=leaves)
        for network_id in gone(there.networks, wanted.networks)
    ]
    return creations, removals


def postpone_name_conflicts(
    creations: Sequence[op.NetworkOperation], there: Mapping[str, EngineNetwork], since: Mapping[str, float], now: float
) -> tuple[list[op.NetworkOperation], dict[str, float]]:
    """Postpone new networks whose name is in use. Returns (operations to run now, network id → start of its wait). A
    removed network keeps its name until its last container ends. After NAME_TIMEOUT the new one uses its id."""
    names = {network.name: network.network_id for network in there.values()}
    waiting = {
        one.network.network_id: since.get(one.network.network_id, now)
        for one in creations
        if isinstance(one, op.CreateNetwork) and names.get(one.network.name, "") not in ("", one.network.network_id)
    }
    waiting = {network_id: began for network_id, began in waiting.items() if now - began < NAME_TIMEOUT}
    due = [one for one in creations if not isinstance(one, op.CreateNetwork) or one.network.network_id not in waiting]
    return due, waiting


def kernel_operations(there: KernelState, wanted: KernelState) -> list[op.Operation]:
    """The operations for everything except engine networks.

    A tunnel without its bridge waits for the next round. A deleted bridge is recreated while its engine network exists.
    The engine does not know the new bridge, so we remove it when no network uses it any more.
    """
    used = {network.bridge for network in there.networks.values()}
    ready = used | there.bridges.keys()
    bridges = {link: bridge for link, bridge in wanted.bridges.items() if link in ready}
    vxlans = {link: vxlan for link, vxlan in wanted.vxlans.items() if not vxlan.bridge or vxlan.bridge in ready}
    waiting = (wanted.bridges.keys() - bridges.keys()) | (wanted.vxlans.keys() - vxlans.keys())
    wanted = without_links(replace(wanted, bridges=bridges, vxlans=vxlans), waiting)

    operations: list[op.Operation] = []
    if there.networks or not wanted.vxlans:
        operations += [one for one in removals(there, wanted, "bridges") if one.key not in used]
    operations += additions(there, wanted, "bridges")
    old_links = [
        op.Remove(table, link)
        for table in ("vxlans", "wireguards")
        for link, present in sorted(getattr(there, table).items())
        if getattr(wanted, table).get(link) != present
    ]
    operations += old_links
    there = without_links(there, {one.key for one in old_links})
    for table in NEW_FIRST:
        operations += additions(there, wanted, table)
    if wanted.timeouts is not None and wanted.timeouts != there.timeouts:
        operations.append(op.Set("timeouts", None, wanted.timeouts))
    operations += restores(there, wanted)
    for table in OLD_LAST:
        operations += removals(there, wanted, table)
    return operations


def is_damaged(there: KernelState, before: KernelState, wanted: KernelState) -> bool:
    """Whether the kernel lacks a link, entry or chain that the previous plan and the new plan both have."""
    return any(
        getattr(before, table).get(key) == value
        for table in ("bridges", "vxlans", "sysctls", "routes", "fdb", "neighbours", "destinations", "chains")
        for key, value in changed(getattr(there, table), getattr(wanted, table))
    )


def additions(there: KernelState, wanted: KernelState, table: str) -> list[op.Set]:
    """The operations that create or change entries in a table."""
    old, new = getattr(there, table), getattr(wanted, table)
    if isinstance(new, frozenset):
        return [op.Set(table, key) for key in sorted(new - old)]
    if table == "wireguard_peers":
        return [op.Set(table, key, (to, wanted.wireguards[key[0]].port)) for key, to in changed(old, new)]
    return [op.Set(table, key, value) for key, value in changed(old, new)]


def removals(there: KernelState, wanted: KernelState, table: str) -> list[op.Remove]:
    """The operations that remove entries from a table."""
    return [op.Remove(table, key) for key in gone(getattr(there, table), getattr(wanted, table))]


def restores(there: KernelState, wanted: KernelState) -> list[op.Restore]:
    """One transaction for each iptables table that differs."""
    chains, removed = changed(there.chains, wanted.chains), gone(there.chains, wanted.chains)
    jumps, old_jumps = (sorted(some) for some in (wanted.jumps - there.jumps, there.jumps - wanted.jumps))
    transactions = [
        op.Restore(
            table,
            tuple((chain, content) for (owner, chain), content in chains if owner == table),
            tuple(chain for owner, chain in removed if owner == table),
            tuple(jump for jump in jumps if jump.table == table),
            tuple(jump for jump in old_jumps if jump.table == table),
        )
        for table in TABLES
    ]
    return [one for one in transactions if one != op.Restore(one.table)]


def without_links(state: KernelState, links: Set[str]) -> KernelState:
    """The state without the entries that the kernel deletes with these links. The links themselves stay listed."""
    if not links:
        return state
    return replace(
        state,
        fdb={key: value for key, value in state.fdb.items() if key[0] not in links},
        port_fdb=frozenset(key for key in state.port_fdb if key[0] not in links),
        neighbours={key: value for key, value in state.neighbours.items() if key[0] not in links},
        routes={key: value for key, value in state.routes.items() if value[1] not in links},
        wireguard_peers={key: value for key, value in state.wireguard_peers.items() if key[0] not in links},
        sysctls={path: value for path, value in state.sysctls.items() if link_of_sysctl(path) not in links},
    )


def link_of_sysctl(path: str) -> str:
    """The link that a setting belongs to, or "" for a setting of the host."""
    parts = path.split("/")
    of_link = parts[0] == "net" and parts[1] in ("ipv4", "ipv6") and parts[2] == "conf"
    return parts[3] if of_link and parts[3] not in ("all", "default") else ""
