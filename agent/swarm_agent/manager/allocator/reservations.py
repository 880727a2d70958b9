"""Tracks the addresses, subnets and VNIs that each stored object holds.

* A network holds its subnet and its VNI.
* A service holds its VIPs and its fixed addresses.
* A node holds its own address on each network in use on it, and what its host uses outside the cluster.
* A task holds its addresses, its service's VIPs, and the subnet and VNI of its networks until it is observed to have
  ended. So removing a service or network does not free resources that a container still uses. Freeing them early causes
  Swarm's leaks and duplicates.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from swarm_agent.model.network.dualstack import dual_stack, ipv6_config
from swarm_agent.model.network.fixed_addresses import list_fixed_addresses
from swarm_agent.model.network.overlaps import uses_of
from swarm_agent.model.objects import Endpoint, Network, Node, Service, Task
from swarm_agent.model.routing.routes import is_router
from swarm_agent.model.routing.versions import is_routed
from swarm_agent.model.specs import IPAMConfig
from swarm_client.rules.subnets import to_span

from .networks import held_vni, ipv4
from .node_demand import ADDRESSED, UNPLACED, USING, NodeDemand
from .pools import FIRST_VNI, LAST_VNI, AddressPool, NumberPool, Pool, to_int
from .routers import RouterNetworks, router_network
from .subnets import SubnetPool

Claimant = Network | Service | Node | Task


def addresses(obj: Claimant) -> list[tuple[str, int]]:
    """All (network id, address) pairs that the object holds; duplicates count twice. An IPv6 address is reserved
    through the IPv4 address that it is derived from (model.network.dualstack)."""
    if isinstance(obj, Task):
        if obj.status.state.is_terminal:
            return []
        attached = ((each.network.id, text) for each in obj.networks_attachments for text in each.addresses)
        own = [(network_id, to_int(text)) for network_id, text in attached if ":" not in text]
        return own + (_vips(obj.endpoint) if obj.endpoint is not None else [])
    if isinstance(obj, Service):
        fixed = list_fixed_addresses(obj.spec.task_template)
        return _vips(obj.endpoint) + [(network_id, to_int(address)) for network_id, address in fixed.items()]
    if isinstance(obj, Node):
        return [(network_id, to_int(text)) for network_id, text in obj.attachments.items()]
    return []


def _vips(endpoint: Endpoint) -> list[tuple[str, int]]:
    return [(vip.network_id, to_int(vip.addr)) for vip in endpoint.virtual_ips if ":" not in vip.addr]


class NodeNetworks:
    """The networks that each node needs for its unfinished tasks, or as a router. An entry is (node id, network id). A
    node whose set of networks changes is added to `changed`."""

    def __init__(self, changed: dict[str, None]) -> None:
        self.of: defaultdict[str, Pool[str]] = defaultdict(Pool)
        self.demand = NodeDemand()
        self._changed = changed

    def hold(self, entry: tuple[str, str]) -> None:
        node_id, network_id = entry
        if network_id not in self.of[node_id].held:
            self._changed[node_id] = None
            self.demand.hold((USING, network_id, node_id))
        self.of[node_id].hold(network_id)

    def release(self, entry: tuple[str, str]) -> bool:
        """The node's address is not free until the node gives it up."""
        node_id, network_id = entry
        if not self.of[node_id].release(network_id):
            return False
        self._changed[node_id] = None
        return self.demand.release((USING, network_id, node_id))


Claim = tuple[Pool[Any] | NodeNetworks | NodeDemand | RouterNetworks, Any]
"""A pool, and an entry that an object holds in it."""


class Reservations:
    """All pools, built from objects. A network must be added before the objects that have addresses on it."""

    def __init__(self, node_networks: NodeNetworks) -> None:
        self.subnets = SubnetPool()
        self.vnis = NumberPool(FIRST_VNI, LAST_VNI)
        self.pools: dict[str, AddressPool] = {}
        """The addresses of each stored, allocated overlay."""
        self.demand = node_networks.demand
        self._node_networks = node_networks
        self._routers = RouterNetworks(node_networks)
        self._stored: dict[tuple[type[Claimant], str], tuple[Claimant, list[Claim]]] = {}
        self._expected: list[Claim] = []

    def put(self, obj: Claimant) -> bool:
        """Replace the reservations of an object's last stored version. Returns True if this freed something."""
        if isinstance(obj, Network):
            self._open(obj)
        key = type(obj), obj.id
        old, claims = self._stored.get(key, (None, []))
        if _holds_the_same(old, obj):
            self._stored[key] = obj, claims
            return False
        # Hold before releasing, so that resources in both versions are never free in between.
        self._stored[key] = obj, _hold(self._claims(obj))
        return _release(claims) | self._note_routing(obj, exists=True)

    def drop(self, obj: Claimant) -> bool:
        """Release the reservations of a deleted object. Returns True if this freed something."""
        if isinstance(obj, Network):
            self.pools.pop(obj.id, None)
        _, claims = self._stored.pop((type(obj), obj.id), (None, []))
        return _release(claims) | self._note_routing(obj, exists=False)

    def _note_routing(self, obj: Claimant, *, exists: bool) -> bool:
        if isinstance(obj, Service):
            return self._routers.set_routed(obj.id, exists and is_routed(obj))
        return isinstance(obj, Node) and self._routers.set_router(obj.id, exists and is_router(obj))

    def expect(self, obj: Claimant) -> None:
        """Reserve the resources of a planned version. The object holds both versions' resources until `settle`, because
        the write may be refused."""
        self._expected += _hold(self._claims(obj))

    def settle(self) -> bool:
        """Drop the `expect` reservations once their writes are stored or refused. True if this freed something."""
        expected, self._expected = self._expected, []
        return _release(expected)

    def _claims(self, obj: Claimant) -> list[Claim]:
        """All resources that the object holds. Addresses on a removed network need no claim."""
        claims: list[Claim] = [(self.pools[id_], number) for id_, number in addresses(obj) if id_ in self.pools]
        networks = [obj] if isinstance(obj, Network) else []
        if isinstance(obj, Node):
            claims += self.subnets.claims_of_host(uses_of(obj))
            claims += [(self.demand, (role, id_, obj.id)) for id_ in obj.attachments for role in (USING, ADDRESSED)]
        elif isinstance(obj, Task) and obj.networks_attachments and not obj.status.state.is_terminal:
            networks = [attachment.network for attachment in obj.networks_attachments]
            if network_id := router_network(obj):
                claims.append((self._routers, (obj.service_id, network_id)))
            if obj.node_id:
                claims += [(self._node_networks, (obj.node_id, network.id)) for network in networks]
            else:
                claims += [(self.demand, (UNPLACED, network.id, obj.id)) for network in networks]
        for network in networks:
            config, number = ipv4(network), held_vni(network)
            if config is not None:
                claims.append((self.subnets, to_span(config.subnet)))
            if number is not None:
                claims.append((self.vnis, number))
        return claims

    def _open(self, network: Network) -> None:
        config = ipv4(network)
        if config is not None and network.is_overlay and network.id not in self.pools:
            reserved = [*config.auxiliary_addresses.values(), *_reserved_for_ipv6(network)]
            self.pools[network.id] = AddressPool(config.subnet, config.range, config.gateway, reserved)


def _holds_the_same(old: Claimant | None, new: Claimant) -> bool:
    """Whether a task update leaves its claims unchanged. Most updates change only the status."""
    return (
        isinstance(old, Task)
        and isinstance(new, Task)
        and old.status.state.is_terminal == new.status.state.is_terminal
        and old.node_id == new.node_id
        and old.networks_attachments == new.networks_attachments
        and old.endpoint == new.endpoint
    )


def _hold(claims: list[Claim]) -> list[Claim]:
    for pool, entry in claims:
        pool.hold(entry)
    return claims


def _release(claims: list[Claim]) -> bool:
    freed = False
    for pool, entry in claims:
        freed |= pool.release(entry)
    return freed


def _reserved_for_ipv6(network: Network) -> list[str]:
    """The IPv4 addresses that correspond to the IPv6 gateway and the auxiliary IPv6 addresses."""
    dual = dual_stack(network)
    if dual is None or network.ipam_options is None:
        return []
    config = ipv6_config(network.ipam_options.configs) or IPAMConfig()
    kept = [config.gateway, *config.auxiliary_addresses.values()]
    return [address for text in kept if text and (address := dual.back(text))]
