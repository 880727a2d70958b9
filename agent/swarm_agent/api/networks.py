"""/networks on a cluster host: merges the engine's own networks and the cluster's overlays into one list.

For each overlay in use, the host's engine has a bridge network labelled with the overlay's id. Clients see the overlay
instead. A manager knows all overlays. A worker, or a manager without quorum, knows only those on its host, as in
Swarm. A search term matches an exact id first, then a name, then an id prefix, across all networks.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import Any, cast

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control.networks import LOCAL_DRIVERS, is_swarm_scoped
from swarm_agent.model.errors import BadRequest, ClusterError, Conflict, Forbidden, InvalidArgument, NotFound
from swarm_agent.model.network import overlaps, predefined
from swarm_agent.model.network.addresses import ip_of, mac_of
from swarm_agent.model.network.network_api import NetworkPool, NetworkResource
from swarm_agent.model.objects import OVERLAY, Network, Node, Service, Task
from swarm_agent.model.requests import NetworkCreateRequest
from swarm_agent.model.specs import Driver, IPAMConfig, IPAMOptions, NetworkSpec
from swarm_agent.model.states import TaskState
from swarm_agent.network.kernel import host_use
from swarm_agent.network.plan.names import NETWORK_LABEL
from swarm_agent.store.view import Reader, View

from .context import LocalContext
from .engine_queries import EngineNetwork, overlay_of
from .filters import PRUNE_FILTERS, Filters, has_labels, is_in, parse_filters
from .message import Response, json_response
from .plain_containers import balancer
from .versions import ApiVersion

FILTERS = ("dangling", "driver", "id", "label", "name", "scope", "type")

_NO_GLOBAL_STORE = 'datastore for scope "global" is not initialized'  # how engines before 23 refuse such plugins

AskCluster = Callable[[LocalContext], Awaitable[Response]]
"""Handles the cluster's part of a request."""


async def list_networks(context: LocalContext) -> Response:
    request = context.request
    filters = parse_filters(request, FILTERS)
    local = await context.get("/networks", request.query)
    view = await _view(context)
    known = view.all(Network) if view is not None else _on_this_host(context, await context.get("/networks"))
    overlays = [resource(item, request.version) for item in known if matches(item, filters, view)]
    return json_response([*overlays, *(item for item in local if not overlay_of(item))])


async def inspect(context: LocalContext) -> Response:
    request = context.request
    scope, verbose = request.query.get("scope", ""), request.strict_flag("verbose")
    view, local = await _view(context), await context.get("/networks")
    found = _find(context, view, local, scope)
    if not isinstance(found, Network):
        if scope != "swarm":
            return await context.forward(f"/networks/{found['Id']}")
        # Show it as services refer to it: by name, which is the same on every host.
        host_network = predefined.NETWORKS[found["Name"]]
        created = found.get("Created") or host_network.created_at
        return json_response(resource(replace(host_network, created_at=created), request.version))
    shown = resource(found, request.version)
    bridge_id = next((item["Id"] for item in local if overlay_of(item) == found.id), None)
    if bridge_id is not None:  # this host is on the overlay
        bridge = await context.get(f"/networks/{bridge_id}")
        containers = bridge.get("Containers") or {}
        # The bridge outlives its last container for a while. Swarm's balancer does not, and clients wait for that.
        shown["Containers"] = {**containers, **(_balancer(found, bridge) if containers or found.spec.ingress else {})}
        if view is not None and (peers := _peers(found, view)):
            shown["Peers"] = peers
    if verbose and view is not None and (services := _services(found, view)):
        shown["Services"] = services
    return json_response(shown)


async def create(ask_cluster: AskCluster, context: LocalContext) -> Response:
    wanted = context.request.json(NetworkCreateRequest)
    view = await _view(context)
    if view is not None and view.by_name(Network, wanted.name) is not None:
        raise Conflict(f"network with name {wanted.name} already exists")
    if not is_swarm_scoped(wanted):
        return await _create_local(context, wanted.driver, manages=view is not None)
    await require_free_name(context, wanted.name)
    return await ask_cluster(context)


async def require_free_name(context: LocalContext, name: str) -> None:
    """Raise Conflict if a network of this host's engine has the name of a new one of the cluster."""
    # Services can use the hosts' `bridge` and `host`, so these names are taken. The managers reject `none`.
    # The bridge of a removed overlay does not block its name, although it stays until its last container leaves.
    if name != "none" and any(item["Name"] == name for item in await context.engine.own_networks()):
        raise Conflict(f"network with name {name} already exists")


async def _create_local(context: LocalContext, driver: str, *, manages: bool) -> Response:
    """Create a host-local network in the engine. Only the driver knows whether its networks span hosts ("global"
    scope). Swarm does not support such plugins, and the engine would create only a single-host network."""
    reply = await context.forward()
    if driver in ("", *LOCAL_DRIVERS):
        return reply
    answer = msgspec.json.decode(reply.body or b"{}")
    if reply.status < 300 and (await context.get(f"/networks/{answer['Id']}")).get("Scope") == "global":
        await context.engine.call("DELETE", f"/networks/{answer['Id']}")
    elif _NO_GLOBAL_STORE not in str(answer.get("message")):
        return reply
    if manages:
        raise InvalidArgument(f"legacy plugin {driver} of type NetworkDriver is not supported in swarm mode")
    raise Forbidden(
        "Cannot create a multi-host network from a worker node. Please create the network from a manager node."
    )


async def remove(ask_cluster: AskCluster, context: LocalContext) -> Response:
    found = _find(context, await _view(context), await context.get("/networks"))
    if isinstance(found, Network):
        return await ask_cluster(replace(context, request=replace(context.request, path=f"/networks/{found.id}")))
    return await context.forward()


async def prune(ask_cluster: AskCluster, context: LocalContext) -> Response:
    """Prune the engine's networks and the cluster's. The bridges of overlays are excluded."""
    filters = parse_filters(context.request, PRUNE_FILTERS)  # reject unknown filters before anything is pruned
    filters.setdefault("label!", []).append(NETWORK_LABEL)
    reply = await context.forward(query={**context.request.query, "filters": msgspec.json.encode(filters).decode()})
    if reply.status != 200 or not context.node.is_manager:
        return reply
    own = await ask_cluster(context)
    if own.status != 200:
        return own
    names = [name for item in (own, reply) for name in msgspec.json.decode(item.body)["NetworksDeleted"] or ()]
    return json_response({"NetworksDeleted": names or None})


async def list_overlaps(context: LocalContext) -> Response:
    """The overlays that collide with the addresses or routes of hosts. A worker knows only its own host."""
    view = await _view(context)
    if view is not None:
        networks, hosts = view.all(Network), overlaps.hosts_of(view.all(Node))
    else:
        networks = _on_this_host(context, [])
        hosts = {socket.gethostname(): await asyncio.to_thread(host_use.read)}
    # In a thread, because each network is compared with each host.
    return json_response(await asyncio.to_thread(overlaps.find, networks, hosts))


# --- finding networks -------------------------------------------------------------------------------------------------


async def _view(context: LocalContext) -> View | None:
    """The cluster's state; None on a worker, and on a manager that cannot answer now (as in Swarm)."""
    try:
        return await context.node.manager().store.read()
    except ClusterError:
        return None


def _find(
    context: LocalContext, view: View | None, local: list[EngineNetwork], scope: str = ""
) -> Network | EngineNetwork:
    """Resolve the search term to a cluster network or one of the engine's networks. Raises NotFound, BadRequest."""
    # The engine's events name an overlay by its bridge.
    term = next((overlay_of(item) for item in local if item["Id"] == context.term), "") or context.term
    overlays = view.all(Network) if view is not None else _on_this_host(context, local)
    local = [item for item in local if not overlay_of(item)]
    if scope == "swarm":
        local = [item for item in local if item["Name"] in predefined.NETWORKS]
    elif scope:
        overlays, local = [], [item for item in local if item["Scope"] == scope]
    candidates: list[tuple[Network | EngineNetwork, str, str]] = [(it, it.id, it.spec.name) for it in overlays]
    candidates += [(item, item["Id"], item["Name"]) for item in local]
    by_id = [found for found, id_, _ in candidates if id_ == term][:1]  # an overlay can have two bridges
    by_name = [found for found, _, name in candidates if name == term]
    by_prefix = [found for found, id_, _ in candidates if id_.startswith(term)]
    for hits, how in ((by_id, "ID"), (by_name, "name"), (by_prefix, "ID prefix")):
        if len(hits) == 1:
            return hits[0]
        if hits:
            raise BadRequest(f"{len(hits)} matches found based on {how}: network {term} is ambiguous")
    raise NotFound(f"network {term} not found")


def _on_this_host(context: LocalContext, local: list[EngineNetwork]) -> list[Network]:
    """The overlays on this host: those that the leader sent, plus those derived from our bridges."""
    attachments = context.node.attachments
    assigned = {network.id: network for network in attachments.networks} if attachments is not None else {}
    bridges = [item for item in local if overlay_of(item) and overlay_of(item) not in assigned]
    return [*assigned.values(), *map(_as_network, bridges)]


def _as_network(bridge: EngineNetwork) -> Network:
    """Reconstruct an overlay from our bridge, as far as possible. The bridge may briefly outlive the overlay."""
    configs = (bridge.get("IPAM") or {}).get("Config") or ()
    pools = [IPAMConfig(subnet=pool.get("Subnet", ""), gateway=pool.get("Gateway", "")) for pool in configs]
    is_internal = bool(bridge.get("Internal"))
    has_ipv6 = bool(bridge.get("EnableIPv6"))
    spec = NetworkSpec(name=bridge["Name"], internal=is_internal, ipv6_enabled=has_ipv6, scope="swarm")
    network = Network(id=overlay_of(bridge), spec=spec, ipam_options=IPAMOptions(configs=pools))
    return replace(network, created_at=bridge["Created"]) if bridge.get("Created") else network


def matches(network: Network, filters: Filters, view: Reader | None) -> bool:
    """Apply the engine's filters to an overlay. Names and ids match by substring."""
    if dangling := filters.get("dangling"):
        unused = view is not None and not view.find(Service, network_id=network.id)  # a worker has only networks in use
        if (dangling[0].lower() in ("1", "true")) is not unused:
            return False
    return (
        any(part in network.spec.name for part in filters.get("name") or [""])
        and any(part in network.id for part in filters.get("id") or [""])
        and is_in(OVERLAY, filters.get("driver"))
        and is_in("swarm", filters.get("scope"))
        and is_in("custom", filters.get("type"))
        and has_labels(network.spec.labels, filters.get("label"))
    )


# --- overlays in Swarm's format ---------------------------------------------------------------------------------------


def resource(network: Network, version: ApiVersion) -> NetworkResource:
    """The network as GET /networks of this API version shows it."""
    spec, state = network.spec, network.driver_state
    ipam = network.ipam_options or spec.ipam_options or IPAMOptions()
    driver = ipam.driver or Driver()
    declared = (spec.driver_configuration or Driver()).options
    since_api_48: NetworkResource = {"EnableIPv4": True} if version >= (1, 48) else {}
    return {
        "Name": spec.name,
        "Id": network.id,
        "Created": network.created_at,
        "Scope": "swarm",
        "Driver": state.name or OVERLAY,
        **since_api_48,
        "EnableIPv6": spec.ipv6_enabled,
        "IPAM": {
            "Driver": driver.name or "default",
            "Options": driver.options or None,
            "Config": [_pool(item) for item in ipam.configs],
        },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": spec.ingress,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": None,
        "Options": {**declared, **state.options} or None,
        "Labels": spec.labels or None,
    }


def _pool(config: IPAMConfig) -> NetworkPool:
    pool: NetworkPool = {
        "Subnet": config.subnet,
        "IPRange": config.range,
        "Gateway": config.gateway,
        "AuxiliaryAddresses": config.auxiliary_addresses,
    }
    return cast(NetworkPool, {key: value for key, value in pool.items() if value})


def _peers(network: Network, view: View) -> list[dict[str, str]]:
    """The hosts that have their own address on the network."""
    return [{"Name": node.id[:12], "IP": node.status.addr} for node in view.all(Node) if network.id in node.attachments]


def _services(network: Network, view: View) -> dict[str, Any]:
    """The network's services with their running tasks, for `docker network inspect --verbose`."""
    if network.spec.ingress:
        found = [service for service in view.all(Service) if _vip(network, service)]
    else:
        found = view.find(Service, network_id=network.id)
    return {service.spec.name: _service(network, service, view) for service in found}


def _vip(network: Network, service: Service) -> str:
    return next((ip_of(vip.addr) for vip in service.endpoint.virtual_ips if vip.network_id == network.id), "")


def _service(network: Network, service: Service, view: View) -> dict[str, Any]:
    ports = [port for port in service.endpoint.ports if network.spec.ingress and port.publish_mode == "ingress"]
    running = [task for task in view.find(Task, service_id=service.id) if task.status.state is TaskState.RUNNING]
    endpoints = [
        {
            "Name": task.name,
            "EndpointID": task.id,
            "EndpointIP": ip_of(attachment.addresses[0]),
            "Info": {"Host IP": (view.get(Node, task.node_id) or Node()).status.addr},
        }
        for task in running
        for attachment in task.networks_attachments
        if attachment.network.id == network.id
    ]
    return {
        "VIP": _vip(network, service) or "<nil>",
        "Ports": [f"Target: {port.target_port}, Publish: {port.published_port}" for port in ports],
        "LocalLBIndex": 0,
        "Tasks": endpoints,
    }


def _balancer(network: Network, bridge: EngineNetwork) -> dict[str, Any]:
    """This host's load balancer endpoint on an overlay, in Swarm's format."""
    pools = (bridge.get("IPAM") or {}).get("Config") or ()
    with_gateway = [pool for pool in pools if pool.get("Gateway") and pool.get("Subnet")]
    addresses = [f"{pool['Gateway']}/{pool['Subnet'].partition('/')[2]}" for pool in with_gateway]
    ipv4 = next((address for address in addresses if ":" not in address), "")
    if not ipv4:
        return {}
    endpoint = {
        "Name": balancer(network.spec.name),
        "EndpointID": bridge["Id"],
        "MacAddress": mac_of(ipv4),
        "IPv4Address": ipv4,
        "IPv6Address": next((address for address in addresses if ":" in address), ""),
    }
    return {"ingress-sbox" if network.spec.ingress else f"lb-{network.spec.name}": endpoint}
