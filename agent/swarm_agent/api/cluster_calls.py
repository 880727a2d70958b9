"""Handles front door requests about the cluster's state, either locally or by forwarding them to the leader."""

from __future__ import annotations

import re

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control.services import unknown_networks
from swarm_agent.model import predefined
from swarm_agent.model.base import encode
from swarm_agent.model.errors import ClusterError, Forbidden
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.manager_role import ManagerRole

from .cluster import handle
from .context import AbsentManager, read_json
from .engine import EngineClient
from .images import PUSH, ClusterImages, PushRequest
from .message import Request, Response
from .plain_containers import overlay_of
from .versions import adjust_service

_SERVICE_CHANGE = re.compile(r"/services/(?:create|[^/]+/update)")


async def answer(node: ClusterNode, engine: EngineClient, request: Request) -> Response:
    """Raises ClusterError."""
    try:
        manager = node.manager()
    except ClusterError as absence:  # like Swarm, report an invalid request before "not a manager"
        return await handle(AbsentManager(absence), request)
    if request.method == "POST" and _SERVICE_CHANGE.fullmatch(request.path):
        request = await _resolve_host_networks(manager, engine, request)
    elif request.path == PUSH:
        images = ClusterImages(node, engine)
        request = replace(request, body=encode(await images.pin(read_json(request, PushRequest))))
    if request.method != "GET" and not manager.is_leader:
        answered = await node.ask_leader(msgspec.msgpack.encode(request))
        return msgspec.msgpack.decode(answered, type=Response)
    return await handle(manager, request)


async def _resolve_host_networks(manager: ManagerRole, engine: EngineClient, request: Request) -> Request:
    """Replace the local engine's ids of `host`, `bridge` and `none` with their names, because the leader does not know
    these ids. Raises Forbidden for other local networks."""
    # Skip decoding if possible: the leader decodes the body anyway. JSON can escape any letter as \uXXXX.
    if b"networks" not in request.body.lower() and b"\\u" not in request.body:
        return request
    spec = adjust_service(read_json(request, ServiceSpec), request.version)
    unknown = unknown_networks(manager.store.view(), spec) if spec.task_template.networks else []
    if not unknown:
        return request
    local = [item for item in await engine.get_json("/networks") if not overlay_of(item)]
    names: dict[str, str] = {}
    for target in unknown:
        found = next((item for item in local if target in (item["Name"], item["Id"])), None)
        if found is None:
            continue  # the leader reports that it does not exist
        if found["Name"] not in predefined.NETWORKS:
            raise Forbidden(
                f"The network {found['Name']} cannot be used with services. Only networks scoped to the swarm can "
                "be used, such as those created with the overlay driver."
            )
        names[target] = found["Name"]
    body = msgspec.json.decode(request.body)
    for part in (body, body.get("TaskTemplate") or {}):
        for network in part.get("Networks") or ():
            network["Target"] = names.get(network.get("Target"), network.get("Target"))
    return replace(request, body=msgspec.json.encode(body))
