"""/networks on a cluster host: merges the engine's own networks and the cluster's overlays into one list.

For each overlay in use, the host's engine has a bridge network labelled with the overlay's id. Clients see the overlay
instead. A manager knows all overlays. A worker, or a manager without quorum, knows only those on its host, as in
Swarm. A search term matches an exact id first, then a name, then an id prefix, across all networks.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control.networks import LOCAL_DRIVERS, is_swarm_scoped
from swarm_agent.model import predefined
from swarm_agent.model.addresses import mac_of
from swarm_agent.model.errors import BadRequest, ClusterError, Conflict, Forbidden, InvalidArgument, NotFound
from swarm_agent.model.objects import Network, Service
from swarm_agent.model.requests import NetworkCreateRequest
from swarm_agent.model.specs import IPAMConfig, IPAMOptions, NetworkSpec
from swarm_agent.network.plan.names import NETWORK_LABEL
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.store.view import View

from .cluster_networks import PRUNE_FILTERS, peers, resource, services
from .context import read_json
from .engine import EngineClient, EngineNetwork, overlay_of
from .filters import Filters, has_labels, is_in, parse_filters
from .message import Request, Response, json_response
from .plain_containers import balancer

FILTERS = ("dangling", "driver", "id", "label", "name", "scope", "type")

_NO_GLOBAL_STORE = 'datastore for scope "global" is not initialized'  # how engines before 23 refuse such plugins


class LocalNetworks:
    """Answers /networks while this host is in a cluster. `cluster` handles the cluster's part of a request."""

    def __init__(
        self, node: ClusterNode, engine: EngineClient, cluster: Callable[[Request], Awaitable[Response]]
    ) -> None:
        self._node = node
        self._engine = engine
        self._cluster = cluster

    async def list_networks(self, request: Request) -> Response:
        filters = parse_filters(request, FILTERS)
        local = await self._engine_networks(request, request.query)
        view = await self._view()
        known = view.all(Network) if view is not None else self._on_this_host(await self._engine_networks(request))
        overlays = [resource(item, request.version) for item in known if _matches(item, filters, view)]
        return json_response([*overlays, *(item for item in local if not overlay_of(item))])

    async def inspect(self, request: Request, term: str) -> Response:
        scope, verbose = request.query.get("scope", ""), request.strict_flag("verbose")
        found = await self._find(request, term, scope)
        if not isinstance(found, Network):
            if scope == "swarm":
                # Show it as services refer to it: by name, which is the same on every host.
                host_network = predefined.NETWORKS[found["Name"]]
                created = found.get("Created") or host_network.created_at
                return json_response(resource(replace(host_network, created_at=created), request.version))
            return await self._engine.forward(replace(request, path=f"/networks/{found['Id']}"))
        shown = resource(found, request.version)
        containers = await self._containers(request, found)
        view = await self._view()
        if view is not None:
            on_it = peers(found, view) if containers is not None else []  # this host is on it
            using = services(found, view) if verbose else {}
            shown |= ({"Peers": on_it} if on_it else {}) | ({"Services": using} if using else {})
        return json_response({**shown, "Containers": containers})

    async def create(self, request: Request) -> Response:
        wanted = read_json(request, NetworkCreateRequest)
        view = await self._view()
        if view is not None and view.by_name(Network, wanted.name) is not None:
            raise Conflict(f"network with name {wanted.name} already exists")
        if not is_swarm_scoped(wanted):
            return await self._create_local(request, wanted.driver, manages=view is not None)
        # Services can use the hosts' `bridge` and `host`, so these names are taken. The managers reject `none`.
        # The bridge of a removed overlay does not block its name, although it stays until its last container leaves.
        for item in await self._engine_networks(request) if wanted.name != "none" else ():
            if item["Name"] == wanted.name and not overlay_of(item):
                raise Conflict(f"network with name {wanted.name} already exists")
        return await self._cluster(request)

    async def _create_local(self, request: Request, driver: str, *, manages: bool) -> Response:
        """Create a host-local network in the engine. Only the driver knows whether its networks span hosts ("global"
        scope). Swarm does not support such plugins, and the engine would create only a single-host network."""
        reply = await self._engine.forward(request)
        if driver in ("", *LOCAL_DRIVERS):
            return reply
        answer = msgspec.json.decode(reply.body or b"{}")
        spans = _NO_GLOBAL_STORE in str(answer.get("message"))
        if reply.status < 300:
            path = request.versioned(f"/networks/{answer['Id']}")
            spans = (await self._engine.get_json(path)).get("Scope") == "global"
            if spans:
                await self._engine.call("DELETE", path)
        if spans and manages:
            raise InvalidArgument(f"legacy plugin {driver} of type NetworkDriver is not supported in swarm mode")
        if spans:
            raise Forbidden(
                "Cannot create a multi-host network from a worker node. Please create the network from a manager node."
            )
        return reply

    async def remove(self, request: Request, term: str) -> Response:
        found = await self._find(request, term, "")
        if isinstance(found, Network):
            return await self._cluster(replace(request, path=f"/networks/{found.id}"))
        return await self._engine.forward(request)

    async def prune(self, request: Request) -> Response:
        """Prune the engine's networks and the cluster's. The bridges of overlays are excluded."""
        filters = parse_filters(request, PRUNE_FILTERS)  # reject unknown filters before anything is pruned
        filters = {**filters, "label!": [*filters.get("label!", []), NETWORK_LABEL]}
        query = {**request.query, "filters": msgspec.json.encode(filters).decode()}
        reply = await self._engine.forward(replace(request, query=query))
        if reply.status != 200 or not self._node.is_manager:
            return reply
        own = await self._cluster(request)
        if own.status != 200:
            return own
        names = [msgspec.json.decode(item.body)["NetworksDeleted"] or [] for item in (own, reply)]
        return json_response({"NetworksDeleted": (names[0] + names[1]) or None})

    async def _find(self, request: Request, term: str, scope: str) -> Network | EngineNetwork:
        """Resolve a search term to a cluster network or an engine network. Raises NotFound, BadRequest."""
        view = await self._view()
        local = await self._engine_networks(request)
        overlays = view.all(Network) if view is not None else self._on_this_host(local)
        local = [item for item in local if not overlay_of(item)]
        if scope == "swarm":
            local = [item for item in local if item["Name"] in predefined.NETWORKS]
        elif scope:
            overlays, local = [], [item for item in local if item["Scope"] == scope]
        candidates: list[tuple[Network | EngineNetwork, str, str]] = [(it, it.id, it.spec.name) for it in overlays]
        candidates += [(item, item["Id"], item["Name"]) for item in local]
        for found, id_, _ in candidates:
            if id_ == term:
                return found
        by_name = [found for found, _, name in candidates if name == term]
        by_prefix = [found for found, id_, _ in candidates if id_.startswith(term)]
        for hits, how in ((by_name, "name"), (by_prefix, "ID prefix")):
            if len(hits) == 1:
                return hits[0]
            if hits:
                raise BadRequest(f"{len(hits)} matches found based on {how}: network {term} is ambiguous")
        raise NotFound(f"network {term} not found")

    async def _view(self) -> View | None:
        """The cluster's state; None on a worker, and on a manager that cannot answer now (as in Swarm)."""
        try:
            return await self._node.manager().store.read()
        except ClusterError:
            return None

    def _on_this_host(self, local: list[EngineNetwork]) -> list[Network]:
        """The overlays on this host: those that the leader sent, plus those derived from our bridges."""
        attachments = self._node.attachments
        assigned = {network.id: network for network in attachments.networks} if attachments is not None else {}
        bridges = [item for item in local if overlay_of(item) and overlay_of(item) not in assigned]
        return [*assigned.values(), *map(_as_network, bridges)]

    async def _engine_networks(self, request: Request, query: dict[str, str] | None = None) -> list[EngineNetwork]:
        networks: list[EngineNetwork] = await self._engine.get_json(request.versioned("/networks"), query)
        return networks

    async def _containers(self, request: Request, network: Network) -> Any:
        """The containers of this host on an overlay, as the engine lists them on our bridge."""
        for item in await self._engine_networks(request):
            if overlay_of(item) == network.id:
                inspected = await self._engine.get_json(request.versioned(f"/networks/{item['Id']}"))
                return {**(inspected.get("Containers") or {}), **_balancer(network, inspected)}
        return None


def _balancer(network: Network, bridge: EngineNetwork) -> dict[str, Any]:
    """This host's load balancer endpoint on an overlay, in Swarm's format."""
    name = "ingress-sbox" if network.spec.ingress else f"lb-{network.spec.name}"
    addresses = [
        f"{pool['Gateway']}/{pool['Subnet'].partition('/')[2]}"
        for pool in (bridge.get("IPAM") or {}).get("Config") or ()
        if pool.get("Gateway") and pool.get("Subnet")
    ]
    ipv4 = next((address for address in addresses if ":" not in address), "")
    if not ipv4:
        return {}
    return {
        name: {
            "Name": balancer(network.spec.name),
            "EndpointID": bridge["Id"],
            "MacAddress": mac_of(ipv4),
            "IPv4Address": ipv4,
            "IPv6Address": next((address for address in addresses if ":" in address), ""),
        }
    }


def _as_network(bridge: EngineNetwork) -> Network:
    """Reconstruct an overlay from our bridge, as far as possible. The bridge may briefly outlive the overlay."""
    pools = [
        IPAMConfig(subnet=pool.get("Subnet", ""), gateway=pool.get("Gateway", ""))
        for pool in (bridge.get("IPAM") or {}).get("Config") or ()
    ]
    spec = NetworkSpec(
        name=bridge["Name"],
        internal=bool(bridge.get("Internal")),
        ipv6_enabled=bool(bridge.get("EnableIPv6")),
        scope="swarm",
    )
    network = Network(id=overlay_of(bridge), spec=spec, ipam_options=IPAMOptions(configs=pools))
    return replace(network, created_at=bridge["Created"]) if bridge.get("Created") else network


def _matches(network: Network, filters: Filters, view: View | None) -> bool:
    """Apply the engine's filters to an overlay. Names and ids match by substring."""
    return (
        _contains(network.spec.name, filters.get("name"))
        and _contains(network.id, filters.get("id"))
        and is_in("overlay", filters.get("driver"))
        and is_in("swarm", filters.get("scope"))
        and is_in("custom", filters.get("type"))
        and has_labels(network.spec.labels, filters.get("label"))
        and _dangling(network, filters.get("dangling"), view)
    )


def _contains(value: str, wanted: list[str] | None) -> bool:
    return not wanted or any(item in value for item in wanted)


def _dangling(network: Network, wanted: list[str] | None, view: View | None) -> bool:
    if not wanted:
        return True
    unused = view is not None and not view.find(Service, network_id=network.id)  # a worker has only networks in use
    return (wanted[0].lower() in ("1", "true")) is unused
