"""The cluster's API on top of a manager's store, and its routing table.

Every manager serves reads from its own copy, after it confirms that the copy is current. Only the leader can write:
other managers forward the `Request` to it, and its management plane calls `handle`. Requests that match no route here
or in local.py go to the engine.
"""

from __future__ import annotations

import asyncio
import re
from functools import partial

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control.services import unknown_networks
from swarm_agent.model import predefined
from swarm_agent.model.base import encode
from swarm_agent.model.errors import ClusterError, Forbidden
from swarm_agent.model.objects import Config, Node, Secret, Task
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.manager_role import ManagerRole

from . import cluster_networks, images, operations, secrets, services, swarm
from .context import AbsentManager, Context, Handler, inspect, read_json
from .engine import EngineClient
from .message import Request, Response, error_response, failure
from .versions import adjust_service

TIMEOUT = 20.0
"""Seconds for one request to the managers, as in Swarm."""

TIMEOUT_TEXT = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"

_SERVICE_CHANGE = re.compile(r"/services/(?:create|[^/]+/update)")

CLUSTER: dict[tuple[str, str], Handler] = {
    ("GET", "/swarm"): swarm.inspect_swarm,
    ("POST", "/swarm/update"): swarm.update_swarm,
    ("GET", "/swarm/unlockkey"): swarm.unlock_key,
    ("GET", "/services"): services.list_services,
    ("POST", "/services/create"): services.create_service,
    ("GET", "/services/{id}"): services.inspect_service,
    ("POST", "/services/{id}/update"): services.update_service,
    ("DELETE", "/services/{id}"): services.remove_service,
    ("GET", "/tasks"): services.list_tasks,
    ("GET", "/tasks/{id}"): partial(inspect, Task),
    ("GET", "/nodes"): swarm.list_nodes,
    ("GET", "/nodes/{id}"): partial(inspect, Node),
    ("POST", "/nodes/{id}/update"): swarm.update_node,
    ("DELETE", "/nodes/{id}"): swarm.remove_node,
    ("GET", "/secrets"): partial(secrets.list_all, Secret),
    ("POST", "/secrets/create"): partial(secrets.create, Secret),
    ("GET", "/secrets/{id}"): partial(secrets.inspect, Secret),
    ("POST", "/secrets/{id}/update"): partial(secrets.update, Secret),
    ("DELETE", "/secrets/{id}"): partial(secrets.remove, Secret),
    ("GET", "/configs"): partial(secrets.list_all, Config),
    ("POST", "/configs/create"): partial(secrets.create, Config),
    ("GET", "/configs/{id}"): partial(secrets.inspect, Config),
    ("POST", "/configs/{id}/update"): partial(secrets.update, Config),
    ("DELETE", "/configs/{id}"): partial(secrets.remove, Config),
    ("GET", "/swarm-agent/v1/explain/{id}"): operations.explain_object,
    ("POST", "/swarm-agent/v1/rebalance"): operations.rebalance,
    ("POST", "/swarm-agent/v1/services/{id}/pause"): partial(operations.pause_update, True),
    ("POST", "/swarm-agent/v1/services/{id}/continue"): partial(operations.pause_update, False),
    ("POST", "/swarm-agent/v1/images/push"): images.push_image,
    ("GET", "/swarm-agent/v1/page-tokens"): operations.list_tokens,
    ("POST", "/swarm-agent/v1/page-tokens"): operations.create_token,
    ("DELETE", "/swarm-agent/v1/page-tokens/{id}"): operations.remove_token,
    # These calls also concern the engine's networks, so they arrive through local_networks.py.
    ("POST", "/networks/create"): cluster_networks.create_network,
    ("POST", "/networks/prune"): cluster_networks.prune_networks,
    ("DELETE", "/networks/{id}"): cluster_networks.remove_network,
}


def match(method: str, path: str) -> tuple[Handler, str] | None:
    """Return a request's handler and the search term in its path, or None if no route matches."""
    parts = path.split("/")
    for at in (2, 4):  # the positions of {id} in the routes
        term = parts[at] if len(parts) > at else ""
        handler = CLUSTER.get((method, "/".join([*parts[:at], "{id}", *parts[at + 1 :]])))
        if term and handler is not None:
            return handler, term
    return (CLUSTER[method, path], "") if (method, path) in CLUSTER else None


async def handle(manager: ManagerRole | AbsentManager, request: Request) -> Response:
    """Handle a request on a manager's store. Failures become error responses. Unknown paths get 404."""
    found = match(request.method, request.path)
    if found is None:
        return error_response(404, "page not found")
    handler, term = found
    try:
        async with asyncio.timeout(TIMEOUT):
            return await handler(Context(request, manager, term))
    except TimeoutError:
        return error_response(500, TIMEOUT_TEXT)
    except Exception as error:
        return failure(request, error)


async def answer(node: ClusterNode, engine: EngineClient, request: Request) -> Response:
    """Handle a request from the front door, here or on the leader. Raises ClusterError."""
    try:
        manager = node.manager()
    except ClusterError as absence:  # like Swarm, report an invalid request before "not a manager"
        return await handle(AbsentManager(absence), request)
    if request.method == "POST" and _SERVICE_CHANGE.fullmatch(request.path):
        request = await _resolve_host_networks(manager, engine, request)
    elif request.path == images.PUSH:
        pinned = await images.ClusterImages(node, engine).pin(read_json(request, images.PushRequest))
        request = replace(request, body=encode(pinned))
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
    local = await engine.own_networks()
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
