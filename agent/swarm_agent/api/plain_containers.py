"""Plain containers on attachable cluster networks: /containers/create, /networks/{id}/connect and disconnect.

When a request names a network that the engine does not have, the managers extend it to this host and assign an address.
The request is then forwarded with the engine's name for the network and that address.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Collection, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.model.addresses import is_ipv4
from swarm_agent.model.base import read_json
from swarm_agent.model.errors import BadRequest, ClusterError, Conflict
from swarm_agent.model.objects import Network
from swarm_agent.node.attachments import Attachments, ReservedEndpoint
from swarm_agent.node.management_client import RemoteError
from swarm_agent.worker.container_config import TASK_ID_LABEL

from .engine import EngineClient, overlay_of
from .filters import parse_filters
from .message import EMPTY, Request, Response, json_response

_MODES = ("", "default", "bridge", "host", "none", "nat", "private")
MAC_IN_ENDPOINT = (1, 44)  # older engines take one MAC for the whole container

IS_TASK, NETWORK = "is-task", "network"  # container list filters that the agent implements
_WORDS = {"true": True, "1": True, "false": False, "0": False}


def balancer(network: str) -> str:
    """The name of this host's load balancer in a cluster network's container list, as in Swarm."""
    return f"{network}-endpoint"


class PlainContainers:
    """Attaches this host's plain containers to cluster networks."""

    def __init__(self, attachments: Attachments, engine: EngineClient) -> None:
        self._attachments = attachments
        self._engine = engine

    async def create(self, request: Request) -> Response:
        body = _decode(request.body, _Create)
        host = body.get("HostConfig") or {}
        networking = body.get("NetworkingConfig") or {}
        endpoints: dict[str, Any] = dict(networking.get("EndpointsConfig") or {})
        mode = str(host.get("NetworkMode") or "")
        names = dict.fromkeys([*([] if mode in _MODES or ":" in mode else [mode]), *endpoints])
        async with self._pending() as pending:
            for name in await self._cluster_networks([name for name in names if name not in _MODES]):
                if attachment := await self._attach(name, endpoints.get(name)):
                    pending[name] = attachment
            if not pending:
                return await self._engine.forward(request)
            for name, attachment in pending.items():
                endpoints[attachment.engine_network] = _endpoint(endpoints.pop(name, None), attachment, request.version)
                if request.version < MAC_IN_ENDPOINT:
                    body["MacAddress"] = attachment.mac
                if mode == name:
                    host["NetworkMode"] = attachment.engine_network
                if not host.get("Dns") and attachment.resolvers:
                    host["Dns"] = list(attachment.resolvers)
            body["HostConfig"] = host
            body["NetworkingConfig"] = {**networking, "EndpointsConfig": endpoints}
            reply = await self._engine.forward(replace(request, body=msgspec.json.encode(body)))
            if reply.status == 201:
                await self._bind(pending, msgspec.json.decode(reply.body)["Id"])
            return reply

    async def connect(self, request: Request, term: str) -> Response:
        body = _decode(request.body, _Connect)
        container = body.get("Container") or ""
        config = body.get("EndpointConfig")
        if not container or not await self._cluster_networks([term]):
            return await self._engine.forward(request)
        found = await self._engine.call("GET", f"/containers/{container}/json")
        if found.status != 200:
            return found
        shown = msgspec.json.decode(found.body)
        on = _networks_of(shown)
        bridge = await _bridge(self._engine, self._attachments.networks, term, on)
        if bridge in on:
            if (shown.get("State") or {}).get("Running"):
                raise Conflict(f"{shown['Name'].removeprefix('/')} is already attached to network {bridge}")
            return await self._change(request, body, bridge, on[bridge])
        async with self._pending() as pending:
            attachment = await self._attach(term, config)
            if attachment is None:
                return await self._engine.forward(request)
            pending[term] = attachment
            changed = msgspec.json.encode({**body, "EndpointConfig": _endpoint(config, attachment, request.version)})
            path = f"/networks/{attachment.engine_network}/connect"
            reply = await self._engine.forward(replace(request, path=path, body=changed))
            if reply.status == 200:
                await self._bind(pending, shown["Id"])
            return reply

    async def _change(self, request: Request, body: dict[str, Any], bridge: str, before: dict[str, Any]) -> Response:
        """Add settings to the attachment of a container that is not running. The engine itself would report success and
        ignore them."""
        config = {key: value for key, value in (body.get("EndpointConfig") or {}).items() if value}
        wanted, has = ((one.get("IPAMConfig") or {}).get("IPv4Address") for one in (config, before))
        if wanted and wanted != has:
            raise Conflict(f"the container has address {has} on network {bridge}; disconnect it first to change that")
        aliases = dict.fromkeys([*(before.get("Aliases") or ()), *(config.get("Aliases") or ())])
        after = {**before, **config, "IPAMConfig": before.get("IPAMConfig"), "Aliases": list(aliases)}
        path = request.versioned(f"/networks/{bridge}")
        container = {"Container": body["Container"]}

        async def call(verb: str, **parts: Any) -> Response:
            return await self._engine.call("POST", f"{path}/{verb}", {}, msgspec.json.encode({**container, **parts}))

        async with self._attachments.steady:
            reply = await call("disconnect")
            if reply.status == 200:
                reply = await call("connect", EndpointConfig=after)
                if reply.status != 200:
                    await call("connect", EndpointConfig=before)
        return reply

    async def _cluster_networks(self, names: list[str]) -> list[str]:
        """Return the names that match none of the engine's own networks. A short id prefix does not count as a match,
        because a cluster network may have that name."""
        if not names:
            return []
        own = await self._engine.own_networks()
        known = {term for item in own for term in (item["Name"], item["Id"], item["Id"][:12])}
        return [name for name in names if name not in known]

    async def _attach(self, name: str, config: Any) -> ReservedEndpoint | None:
        """Request an attachment. Returns None if the cluster has no such network, so that the engine reports it."""
        given = (config or {}).get("IPAMConfig") or {}
        if given.get("IPv6Address"):
            raise BadRequest(f"IPv6 addresses on network {name} are derived from IPv4 addresses; use --ip")
        address = str(given.get("IPv4Address") or "")
        if address and not is_ipv4(address):
            raise BadRequest(f"invalid IPv4 address: {address}")
        try:
            return await self._attachments.attach(name, address)
        except ClusterError as error:
            if error.status == 404:
                return None
            raise RemoteError(error.status, f"Could not attach to network {name}: {error}") from error  # Docker's words

    @contextlib.asynccontextmanager
    async def _pending(self) -> AsyncIterator[dict[str, ReservedEndpoint]]:
        """Yield a dict of attachments by network. On exit, release those that were not bound to a container."""
        pending: dict[str, ReservedEndpoint] = {}
        try:
            yield pending
        finally:
            for attachment in pending.values():
                await self._attachments.release(attachment.task_id)

    async def _bind(self, pending: dict[str, ReservedEndpoint], container_id: str) -> None:
        for attachment in pending.values():
            await self._attachments.bind(attachment.task_id, container_id)
        pending.clear()


async def disconnect(request: Request, term: str, attachments: Attachments | None, engine: EngineClient) -> Response:
    """POST /networks/{id}/disconnect. The attachment is released once the container has left the network."""
    body = _decode(request.body, _Connect)
    container = body.get("Container") or ""
    found = await engine.call("GET", f"/containers/{container}/json") if container else None
    on = _networks_of(msgspec.json.decode(found.body)) if found is not None and found.status == 200 else {}
    name = await _bridge(engine, attachments.networks if attachments is not None else (), term, on) or term
    reply = await engine.forward(replace(request, path=f"/networks/{name}/disconnect"))
    if reply.status == 404 and body.get("Force") and container in (balancer(term), balancer(name)):
        return EMPTY  # clients disconnect every listed endpoint; the balancer's is removed with the network
    if attachments is not None and container:
        await attachments.changed(container)
    return reply


async def _bridge(engine: EngineClient, networks: Sequence[Network], term: str, on: Collection[str]) -> str:
    """The engine's name for a cluster network, or "" if this host does not have it. A removed network may have left a
    second bridge behind. In that case, prefer the one that the container is `on`."""
    ids = {network.id for network in networks if network.spec.name == term}
    found = [
        str(item["Name"])
        for item in await engine.get_json("/networks")
        if (overlay := overlay_of(item))
        and (overlay in ids or term in (item["Name"], item["Id"]) or overlay.startswith(term))
    ]
    return next((name for name in found if name in on), found[0] if found else "")


class _Endpoint(msgspec.Struct):
    ipam: dict[str, Any] | None = msgspec.field(default=None, name="IPAMConfig")
    aliases: list[str] | None = msgspec.field(default=None, name="Aliases")


class _Connect(msgspec.Struct):
    """The body fields that the agent reads. The engine validates the rest."""

    container: str | None = msgspec.field(default=None, name="Container")
    config: _Endpoint | None = msgspec.field(default=None, name="EndpointConfig")


class _Networking(msgspec.Struct):
    endpoints: dict[str, _Endpoint | None] | None = msgspec.field(default=None, name="EndpointsConfig")


class _Create(msgspec.Struct):
    """As `_Connect`."""

    host: dict[str, Any] | None = msgspec.field(default=None, name="HostConfig")
    networking: _Networking | None = msgspec.field(default=None, name="NetworkingConfig")


def _decode(body: bytes, shape: type[_Connect | _Create]) -> dict[str, Any]:
    """Decode the whole body. Raises BadRequest if it does not match `shape`."""
    value: dict[str, Any] = read_json(body or b"{}")
    try:
        msgspec.convert(value, shape)
    except msgspec.ValidationError as error:
        raise BadRequest(f"invalid JSON: {error}") from None
    return value


def _endpoint(config: Any, attachment: ReservedEndpoint, version: tuple[int, int]) -> dict[str, Any]:
    ipv6 = {"IPv6Address": attachment.ip6} if attachment.ip6 else {}
    changed = {**(config or {}), "IPAMConfig": {"IPv4Address": attachment.ip, **ipv6}}
    if version >= MAC_IN_ENDPOINT:
        changed["MacAddress"] = attachment.mac
    return changed


def _networks_of(container: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """The container's endpoints, keyed by the engine's network names."""
    return (container.get("NetworkSettings") or {}).get("Networks") or {}


async def list_containers(engine: EngineClient, request: Request) -> Response:
    """List the engine's containers, with support for `is-task` and cluster network filters. Raises ClusterError."""
    filters = dict(parse_filters(request, None))
    wanted = {_is_true(word) for word in filters.pop(IS_TASK, [])}
    if filters.get(NETWORK):
        networks, terms = await engine.get_json("/networks"), tuple(filters[NETWORK])
        filters[NETWORK] = [*terms, *(item["Name"] for item in networks if overlay_of(item).startswith(terms))]
    query = {**request.query, "filters": msgspec.json.encode(filters).decode()}
    limit = query.pop("limit", "")  # applied after filtering; a limit also includes stopped containers
    limited = limit.isdecimal() and int(limit) > 0
    if limited:
        query["all"] = "1"
    found: list[dict[str, Any]] = await engine.get_json(request.versioned("/containers/json"), query)
    if len(wanted) == 1:
        found = [item for item in found if (TASK_ID_LABEL in (item.get("Labels") or {})) in wanted]
    return json_response(found[: int(limit)] if limited else found)


def _is_true(word: str) -> bool:
    if word.lower() not in _WORDS:
        raise BadRequest(f"invalid filter '{IS_TASK}=[{word}]'")
    return _WORDS[word.lower()]
