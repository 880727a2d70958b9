"""Tracks the addresses, subnets and VNIs that each stored object holds.

* A network holds its subnet and its VNI.
* A service holds its VIPs.
* A node holds its own address on each network in use on it.
* A task holds its addresses, its service's VIPs, and the subnet and VNI of its networks until it is observed to have
  ended. So removing a service or network does not free resources that a container still uses. Freeing them early causes
  Swarm's leaks and duplicates.
"""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterable

from swarm_agent.model.dualstack import dual_stack, ipv6_config
from swarm_agent.model.objects import Endpoint, Network, Node, Service, Task
from swarm_agent.model.specs import IPAMConfig

from .networks import held_vni, ipv4
from .pools import FIRST_VNI, LAST_VNI, AddressPool, NumberPool, SubnetPool, to_int

Holder = Network | Service | Node | Task


def addresses(obj: Holder) -> list[tuple[str, int]]:
    """All (network id, address) pairs that the object holds; duplicates count twice. An IPv6 address is reserved
    through the IPv4 address that it is derived from (model.dualstack)."""
    if isinstance(obj, Task):
        if obj.status.state.is_terminal:
            return []
        own = [
            (each.network.id, to_int(text))
            for each in obj.networks_attachments
            for text in each.addresses
            if ":" not in text
        ]
        return own + (_vips(obj.endpoint) if obj.endpoint is not None else [])
    if isinstance(obj, Service):
        return _vips(obj.endpoint)
    if isinstance(obj, Node):
        return [(network_id, to_int(text)) for network_id, text in obj.attachments.items()]
    return []


def _vips(endpoint: Endpoint) -> list[tuple[str, int]]:
    return [(vip.network_id, to_int(vip.addr)) for vip in endpoint.virtual_ips if ":" not in vip.addr]


def _networks(obj: Holder) -> list[Network]:
    """Networks whose subnet and VNI the object holds."""
    if isinstance(obj, Network):
        return [obj]
    if isinstance(obj, Task) and not obj.status.state.is_terminal:
        return [attachment.network for attachment in obj.networks_attachments]
    return []


def _holds_the_same(old: Holder | None, new: Holder) -> bool:
    """Whether a task update leaves its reservations unchanged. Most updates change only the status."""
    return (
        isinstance(old, Task)
        and isinstance(new, Task)
        and old.status.state.is_terminal == new.status.state.is_terminal
        and old.networks_attachments == new.networks_attachments
        and old.endpoint == new.endpoint
    )


class Reservations:
    """All pools, built from objects. A new version of an object replaces the reservations of the old one."""

    def __init__(self) -> None:
        self.subnets = SubnetPool()
        self.vnis = NumberPool(FIRST_VNI, LAST_VNI)
        self._pools: dict[str, AddressPool] = {}
        self._held: dict[tuple[type[Holder], str], Holder] = {}
        self._expected: list[Holder] = []
        # Addresses on networks that currently have no pool. This lets holders and networks arrive in any order.
        self._without_pool: dict[str, list[int]] = {}

    def pool(self, network_id: str) -> AddressPool | None:
        """The network's address pool; None if the network is unknown or not allocated."""
        return self._pools.get(network_id)

    def put(self, obj: Holder) -> bool:
        """Record the reservations of a stored object. Returns True if this freed something."""
        key = type(obj), obj.id
        old = self._held.get(key)
        self._held[key] = obj
        if _holds_the_same(old, obj):
            return False
        # Hold before releasing, so that resources in both versions are never free in between.
        self._hold(obj)
        return old is not None and self._release(old)

    def drop(self, kind: type[Holder], id_: str) -> bool:
        """Release the reservations of a deleted object. Returns True if this freed something."""
        old = self._held.pop((kind, id_), None)
        if kind is Network:
            self._pools.pop(id_, None)
        return old is not None and self._release(old)

    def expect(self, obj: Holder) -> None:
        """Reserve the resources of a planned version. The object holds both versions' resources until `settle`, because
        the write may be refused."""
        self._expected.append(obj)
        self._hold(obj)

    def settle(self) -> bool:
        """Drop the `expect` reservations once their writes are stored or refused. True if this freed something."""
        expected, self._expected = self._expected, []
        freed = False
        for obj in expected:
            freed |= self._release(obj)
            if isinstance(obj, Network):
                stored = self._held.get((Network, obj.id))
                if not isinstance(stored, Network) or ipv4(stored) != ipv4(obj):
                    self._pools.pop(obj.id, None)  # the write was refused; the network may get another subnet
        return freed

    def _hold(self, obj: Holder) -> None:
        for network in _networks(obj):
            config, number = ipv4(network), held_vni(network)
            if config is not None:
                self.subnets.hold(config.subnet)
            if number is not None:
                self.vnis.hold(number)
        if isinstance(obj, Network):
            self._open(obj)
        for host in _hosts(obj):
            self.subnets.hold(host)
        for network_id, address in addresses(obj):
            pool = self._pools.get(network_id)
            if pool is not None:
                pool.hold(address)
            else:
                self._without_pool.setdefault(network_id, []).append(address)

    def _release(self, obj: Holder) -> bool:
        freed = False
        for network in _networks(obj):
            config, number = ipv4(network), held_vni(network)
            if config is not None:
                freed |= self.subnets.release(config.subnet)
            if number is not None:
                freed |= self.vnis.release(number)
        for host in _hosts(obj):
            self.subnets.release(host)
        for network_id, address in addresses(obj):
            pool = self._pools.get(network_id)
            if pool is not None:
                freed |= pool.release(address)
            elif address in self._without_pool.get(network_id, ()):
                self._without_pool[network_id].remove(address)
        return freed

    def _open(self, network: Network) -> None:
        config = ipv4(network)
        if config is None or not network.is_overlay or network.id in self._pools:
            return
        reserved = [*config.auxiliary_addresses.values(), *_reserved_for_ipv6(network)]
        pool = self._pools[network.id] = AddressPool(config.subnet, config.range, config.gateway, reserved)
        for address in self._without_pool.pop(network.id, ()):
            pool.hold(address)


def _reserved_for_ipv6(network: Network) -> list[str]:
    """The IPv4 addresses that correspond to the IPv6 gateway and the auxiliary IPv6 addresses."""
    dual = dual_stack(network)
    if dual is None or network.ipam_options is None:
        return []
    config = ipv6_config(network.ipam_options.configs) or IPAMConfig()
    kept = [config.gateway, *config.auxiliary_addresses.values()]
    return [address for text in kept if text and (address := dual.back(text))]


def _hosts(obj: Holder) -> list[str]:
    """A node's host address as a /32 subnet. No overlay may cover it."""
    if not isinstance(obj, Node) or not obj.status.addr:
        return []
    try:
        return [str(ipaddress.IPv4Network(obj.status.addr))]
    except ValueError:
        return []


class NodeNetworks:
    """Which networks the unfinished tasks of each node are attached to."""

    def __init__(self) -> None:
        self._of_task: dict[str, tuple[str, list[str]]] = {}
        self._of_node: dict[str, Counter[str]] = {}

    def of(self, node_id: str) -> Iterable[str]:
        return self._of_node.get(node_id, ())

    def put(self, task_id: str, node_id: str, networks: list[str]) -> list[str]:
        """Set the task's node and networks (empty once the task has ended). Returns the nodes whose set of networks
        changed."""
        before, now = self._of_task.pop(task_id, ("", [])), (node_id if networks else "", networks)
        if networks:
            self._of_task[task_id] = now
        if before == now:
            return []
        changed = []
        for (node, used), sign in ((now, 1), (before, -1)):
            counts = self._of_node.setdefault(node, Counter())
            for network_id in used:
                counts[network_id] += sign
                if not counts[network_id]:
                    del counts[network_id]
                    changed.append(node)
                elif sign == counts[network_id] == 1:
                    changed.append(node)
        return changed
