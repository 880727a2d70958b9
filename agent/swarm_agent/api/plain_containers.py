"""Plain containers on attachable cluster networks: /containers/create, /networks/{id}/connect and disconnect.

When a request names a network that the engine does not have, the managers extend it to this host and assign an address.
The request is then forwarded with the engine's name for the network and that address. A mount of the engine's socket
becomes one of the agent's, as for tasks.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import AsyncExitStack
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.dataplane import given_dns
from swarm_agent.dataplane.attachments import Attachments, ReservedEndpoint
from swarm_agent.manager.control import labels
from swarm_agent.model.base import read_json
from swarm_agent.model.errors import BadRequest, ClusterError, Conflict, refusing
from swarm_agent.model.network.addresses import is_ipv4
from swarm_agent.rpc.management_client import RemoteError
from swarm_agent.worker.container_config import TASK_ID_LABEL
from swarm_agent.worker.socket_mounts import redirected, wants_agent
from swarm_client.rules.label_rules import Place

from .context import LocalContext
from .engine_queries import overlay_of
from .filters import parse_filters
from .message import EMPTY, Response, json_response
from .network_ids import translate_ids

_MODES = ("", "default", "bridge", "host", "none", "nat", "private")
MAC_IN_ENDPOINT = (1, 44)  # older engines accept only one MAC for the whole container
_WORDS = {"true": True, "1": True, "false": False, "0": False}


def balancer(network: str) -> str:
    """The name of this host's load balancer in a cluster network's container list, as in Swarm."""
    return f"{network}-endpoint"


async def create_container(context: LocalContext) -> Response:
    """POST /containers/create, in a cluster or outside."""
    context = replace(context, request=replace(context.request, body=_with_agent_socket(context)))
    attachments = context.node.attachments
    reply = await (context.forward() if attachments is None else _create_attached(attachments, context))
    return _with_warnings(reply, _decode(context.request.body, _Create).get("Labels") or {})


def _with_warnings(reply: Response, given: dict[str, str]) -> Response:
    """A Compose project may also run as plain containers, so the labels of its services are not refused here."""
    warnings = labels.warnings(Place.CONTAINER, given)
    if reply.status != 201 or not warnings:
        return reply
    answer = msgspec.json.decode(reply.body)
    return json_response({**answer, "Warnings": [*(answer.get("Warnings") or ()), *warnings]}, reply.status)


def _with_agent_socket(context: LocalContext) -> bytes:
    """The request's body with the agent's socket in place of the engine's. Raises BadRequest."""
    body = _decode(context.request.body, _Create)
    host, given = body.get("HostConfig") or {}, body.get("Labels") or {}
    if not wants_agent(given) or not (host.get("Binds") or host.get("Mounts")):
        return context.request.body
    changed = redirected(host, context.engine.socket, context.node.settings.socket)
    return context.request.body if changed == host else msgspec.json.encode({**body, "HostConfig": changed})


async def _create_attached(attachments: Attachments, context: LocalContext) -> Response:
    """Create a container on its cluster networks. Its addresses are released again unless the engine creates it."""
    request = context.request
    body = _decode(request.body, _Create)
    host = body.get("HostConfig") or {}
    networking = body.get("NetworkingConfig") or {}
    endpoints: dict[str, Any] = dict(networking.get("EndpointsConfig") or {})
    mode = str(host.get("NetworkMode") or "")
    names = [name for name in dict.fromkeys(["" if ":" in mode else mode, *endpoints]) if name not in _MODES]
    async with AsyncExitStack() as undo:
        reserved: dict[str, ReservedEndpoint] = {}
        for name in await _cluster_networks(context, names):
            if attachment := await _attach(attachments, name, endpoints.get(name)):
                undo.push_async_callback(attachments.release, attachment.task_id)
                reserved[name] = attachment
        if not reserved:
            return await context.forward()
        for name, attachment in reserved.items():
            endpoints[attachment.engine_network] = _endpoint(endpoints.pop(name, None), attachment, request.version)
            if request.version < MAC_IN_ENDPOINT:
                body["MacAddress"] = attachment.mac
            if mode == name:
                host["NetworkMode"] = attachment.engine_network
            if not host.get("Dns") and attachment.resolvers:
                host["Dns"] = list(attachment.resolvers)
                body["Labels"] = {**(body.get("Labels") or {}), given_dns.LABEL: ",".join(attachment.resolvers)}
        body["HostConfig"] = host
        body["NetworkingConfig"] = {**networking, "EndpointsConfig": endpoints}
        reply = await context.forward(body=body)
        if reply.status == 201:
            for attachment in reserved.values():
                await attachments.bind(attachment.task_id, msgspec.json.decode(reply.body)["Id"])
            undo.pop_all()
        return reply


async def connect(context: LocalContext) -> Response:
    """POST /networks/{id}/connect. The reserved address is released again unless the engine connects the container."""
    attachments, term = context.node.attachments, context.term
    body = _decode(context.request.body, _Connect)
    container, config = body.get("Container"), body.get("EndpointConfig")
    if attachments is None or not container or not await _cluster_networks(context, [term]):
        return await context.forward()
    found = await context.engine.call("GET", f"/containers/{container}/json")
    if found.status != 200:
        return found
    shown = msgspec.json.decode(found.body)
    on = _networks_of(shown)
    bridge = await _bridge(context, on)
    if bridge in on:
        if (shown.get("State") or {}).get("Running"):
            raise Conflict(f"{shown['Name'].removeprefix('/')} is already attached to network {bridge}")
        async with attachments.steady:
            return await _change(context, body, bridge, on[bridge])
    attachment = await _attach(attachments, term, config)
    if attachment is None:
        return await context.forward()
    async with AsyncExitStack() as undo:
        undo.push_async_callback(attachments.release, attachment.task_id)
        body["EndpointConfig"] = _endpoint(config, attachment, context.request.version)
        reply = await context.forward(f"/networks/{attachment.engine_network}/connect", body=body)
        if reply.status == 200:
            await attachments.bind(attachment.task_id, shown["Id"])
            undo.pop_all()
        return reply


async def _change(context: LocalContext, body: dict[str, Any], bridge: str, before: dict[str, Any]) -> Response:
    """Add settings to the attachment of a container that is not running. The engine itself would report success and
    ignore them."""
    config = {key: value for key, value in (body.get("EndpointConfig") or {}).items() if value and key != "NetworkID"}
    wanted, has = ((one.get("IPAMConfig") or {}).get("IPv4Address") for one in (config, before))
    if wanted and wanted != has:
        raise Conflict(
            f"the container has address {has} on network {bridge}; disconnect it first to change the address"
        )
    aliases = dict.fromkeys([*(before.get("Aliases") or ()), *(config.get("Aliases") or ())])
    after = {**before, **config, "IPAMConfig": before.get("IPAMConfig"), "Aliases": list(aliases)}
    path, container = f"/networks/{bridge}", {"Container": body["Container"]}
    reply = await context.forward(f"{path}/disconnect", body=container)
    if reply.status == 200:
        reply = await context.forward(f"{path}/connect", body={**container, "EndpointConfig": after})
        if reply.status != 200:
            await context.forward(f"{path}/connect", body={**container, "EndpointConfig": before})
    return reply


async def _cluster_networks(context: LocalContext, names: list[str]) -> list[str]:
    """Return the names that match none of the engine's own networks. A short id prefix does not count as a match,
    because a cluster network may have that name."""
    if not names:
        return []
    own = await context.engine.own_networks()
    known = {term for item in own for term in (item["Name"], item["Id"], item["Id"][:12])}
    return [name for name in names if name not in known]


async def _attach(attachments: Attachments, name: str, config: Any) -> ReservedEndpoint | None:
    """Request an attachment. Returns None if the cluster has no such network, so that the engine reports it."""
    given = (config or {}).get("IPAMConfig") or {}
    if given.get("IPv6Address"):
        raise BadRequest(f"IPv6 addresses on network {name} are derived from IPv4 addresses; use --ip")
    address = str(given.get("IPv4Address") or "")
    if address and not is_ipv4(address):
        raise BadRequest(f"invalid IPv4 address: {address}")
    try:
        return await attachments.attach(name, address)
    except ClusterError as error:
        if error.status == 404:
            return None
        in_dockers_words = f"Could not attach to network {name}: {error.message}"
        raise RemoteError(error.status, in_dockers_words) from error


async def disconnect(context: LocalContext) -> Response:
    """POST /networks/{id}/disconnect. The attachment is released once the container has left the network."""
    body = _decode(context.request.body, _Connect)
    container = body.get("Container") or ""
    found = await context.engine.call("GET", f"/containers/{container}/json") if container else None
    on = _networks_of(msgspec.json.decode(found.body)) if found is not None and found.status == 200 else {}
    name = await _bridge(context, on) or context.term
    reply = await context.forward(f"/networks/{name}/disconnect")
    if reply.status == 404 and body.get("Force") and container in (balancer(context.term), balancer(name)):
        return EMPTY  # clients disconnect every listed endpoint; the balancer's is removed with the network
    if context.node.attachments is not None and container:
        await context.node.attachments.changed(container)
    return reply


async def _bridge(context: LocalContext, on: Collection[str]) -> str:
    """The engine's name for a cluster network, or "" if this host does not have it. A removed network may have left a
    second bridge behind. In that case, prefer the one that the container is `on`."""
    attachments, term = context.node.attachments, context.term
    ids = {network.id for network in attachments.networks if network.spec.name == term} if attachments else set()
    found = []
    for item in await context.get("/networks"):
        overlay = overlay_of(item)
        if overlay and (overlay in ids or term in (item["Name"], item["Id"]) or overlay.startswith(term)):
            found.append(str(item["Name"]))
    return next((name for name in found if name in on), found[0] if found else "")


class _RequestedEndpoint(msgspec.Struct):
    ipam: dict[str, Any] | None = msgspec.field(default=None, name="IPAMConfig")
    aliases: list[str] | None = msgspec.field(default=None, name="Aliases")


class _Connect(msgspec.Struct):
    """The body fields that the agent reads. The engine validates the rest."""

    container: str | None = msgspec.field(default=None, name="Container")
    config: _RequestedEndpoint | None = msgspec.field(default=None, name="EndpointConfig")


class _Networking(msgspec.Struct):
    endpoints: dict[str, _RequestedEndpoint | None] | None = msgspec.field(default=None, name="EndpointsConfig")


class _Create(msgspec.Struct):
    """The fields of a create request that the agent reads."""

    host: dict[str, Any] | None = msgspec.field(default=None, name="HostConfig")
    labels: dict[str, Any] | None = msgspec.field(default=None, name="Labels")
    networking: _Networking | None = msgspec.field(default=None, name="NetworkingConfig")


def _decode(body: bytes, shape: type[_Connect | _Create]) -> dict[str, Any]:
    """Decode the whole body. Raises BadRequest if it does not match `shape`."""
    value: dict[str, Any] = read_json(body or b"{}")
    with refusing("invalid JSON: ", BadRequest):
        msgspec.convert(value, shape)
    return value


def _endpoint(config: Any, attachment: ReservedEndpoint, version: tuple[int, int]) -> dict[str, Any]:
    ipv6 = {"IPv6Address": attachment.ip6} if attachment.ip6 else {}
    changed = {**(config or {}), "IPAMConfig": {"IPv4Address": attachment.ip, **ipv6}}
    changed.pop("NetworkID", None)  # copied from another container; the engine would look for the overlay's id
    if version >= MAC_IN_ENDPOINT:
        changed["MacAddress"] = attachment.mac
    return changed


def _networks_of(container: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """The container's endpoints, keyed by the engine's network names."""
    return (container.get("NetworkSettings") or {}).get("Networks") or {}


async def list_containers(context: LocalContext) -> Response:
    """List the engine's containers, with support for `is-task` and cluster network filters. Raises ClusterError."""
    filters = parse_filters(context.request, None)
    wanted = {_is_true(word) for word in filters.pop("is-task", [])}
    if filters.get("network"):
        networks, terms = await context.get("/networks"), tuple(filters["network"])
        filters["network"] = [*terms, *(item["Name"] for item in networks if overlay_of(item).startswith(terms))]
    query = {**context.request.query, "filters": msgspec.json.encode(filters).decode()}
    limit = query.pop("limit", "")  # applied after filtering; a limit also includes stopped containers
    limited = limit.isdecimal() and int(limit) > 0
    if limited:
        query["all"] = "1"
    found: list[dict[str, Any]] = await context.get("/containers/json", query)
    if len(wanted) == 1:
        found = [item for item in found if (TASK_ID_LABEL in (item.get("Labels") or {})) in wanted]
    return await translate_ids(context.engine, json_response(found[: int(limit)] if limited else found))


def _is_true(word: str) -> bool:
    if word.lower() not in _WORDS:
        raise BadRequest(f"invalid filter 'is-task=[{word}]'")
    return _WORDS[word.lower()]
