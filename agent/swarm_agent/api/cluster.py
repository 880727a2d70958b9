"""The cluster's API on top of a manager's store.

Every manager serves reads from its own copy, after it confirms that the copy is current. Only the leader can write:
other managers forward the `Request` to it, and its management plane calls `handle`. calls.py names the handlers.
"""

from __future__ import annotations

import asyncio
import importlib
import re
from functools import cache

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.model.base import encode
from swarm_agent.model.errors import ClusterError, Forbidden
from swarm_agent.model.network import predefined
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.manager_role import ManagerRole

from . import images
from .context import Context, Handler, LocalContext
from .engine_queries import EngineClient
from .message import Request, Response, error_response, failure

TIMEOUT = 20.0
"""Seconds for one request to the managers, as in Swarm."""

TIMEOUT_TEXT = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"

FOR_KEYS = "keyed.stored.answer"
"""The handler of every request with an access key. It decides, and then calls the usual one."""

_SERVICE_CHANGE = re.compile(r"/services/(?:create|[^/]+/update)")


@cache
def load(name: str) -> Handler:
    module, _, attribute = name.rpartition(".")
    handler: Handler = getattr(importlib.import_module(f"swarm_agent.api.{module}"), attribute)
    return handler


async def handle(
    manager: ManagerRole | ClusterError, request: Request, name: str, term: str, node: ClusterNode | None = None
) -> Response:
    """Handle a request on a manager's store. Failures become error responses. Without a handler's name: 404."""
    if not name:
        return error_response(404, "page not found")
    try:
        async with asyncio.timeout(TIMEOUT):
            return await load(FOR_KEYS if request.key_id else name)(Context(request, term, manager, node=node))
    except TimeoutError:
        return error_response(500, TIMEOUT_TEXT)
    except Exception as error:
        return failure(request, error)


async def answer(context: LocalContext, name: str, term: str) -> Response:
    """Handle a request from the front door, here or on the leader. Raises ClusterError."""
    node, request = context.node, context.request
    try:
        manager = node.manager()
    except ClusterError as absence:
        return await handle(absence, request, name, term)
    if request.method == "POST" and not request.key_id and _SERVICE_CHANGE.fullmatch(request.path):
        request = await _resolve_host_networks(manager, context.engine, request)
    elif request.path == images.PUSH:
        request = replace(request, body=encode(await images.pin(context)))
    if request.method != "GET" and not manager.takes_writes:
        answered = await node.ask_leader(msgspec.msgpack.encode(request))
        return msgspec.msgpack.decode(answered, type=Response)
    return await handle(manager, request, name, term, node)


async def _resolve_host_networks(manager: ManagerRole, engine: EngineClient, request: Request) -> Request:
    """Replace the local engine's ids of `host`, `bridge` and `none` with their names, because the leader does not know
    these ids. Raises Forbidden for other local networks."""
    # Skip decoding if possible: the leader decodes the body anyway. JSON can escape any letter as \uXXXX.
    if b"networks" not in request.body.lower() and b"\\u" not in request.body:
        return request
    spec = request.json(ServiceSpec)
    unknown = services.unknown_networks(manager.store.view(), spec) if spec.task_template.networks else []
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
