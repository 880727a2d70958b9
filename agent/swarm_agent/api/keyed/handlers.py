"""Who answers a key's call on the manager that received it. A call that is not listed here is answered by stored.py."""

from __future__ import annotations

import time
from functools import partial

from swarm_agent.access import calls as needs
from swarm_agent.access.calls import Call, administrators_only
from swarm_agent.api import networks, system, this_node
from swarm_agent.api.calls import ask_cluster
from swarm_agent.api.filters import parse_filters
from swarm_agent.api.message import Response, json_response
from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.control.networks import is_swarm_scoped
from swarm_agent.model.errors import Conflict
from swarm_agent.model.network import predefined
from swarm_agent.model.objects import Network, Service, Task
from swarm_agent.model.requests import NetworkCreateRequest
from swarm_agent.model.stack.access import AccessKey, Caller

from . import backups, images, surveys, tasks, volumes
from .context import KeyedContext, KeyedHandler


async def _caller(context: KeyedContext) -> Response:
    key, grant = context.key, context.key.grant
    caller = Caller(Name=key.name, Role=grant.role, Stacks=grant.stacks, Allow=grant.allow)
    if key.expires_at:
        caller |= {"ExpiresAt": key.expires_at, "Warning": key.describe_expiry(time.time_ns())}
    return json_response(caller)


async def _info(context: KeyedContext) -> Response:
    """Only which manager this is. The engine's part describes the host, with the passwords of its proxies."""
    node = context.node
    return json_response({"Swarm": {"NodeID": node.node_id, "LocalNodeState": "active", "ControlAvailable": True}})


async def _list_networks(context: KeyedContext) -> Response:
    own, filters = await context.visible(), parse_filters(context.request, networks.FILTERS)
    found = [network for network in own.all(Network) if networks.matches(network, filters, own)]
    return json_response([networks.resource(network, context.request.version) for network in found])


async def _inspect_network(context: KeyedContext) -> Response:
    """Without its containers, which may be other stacks'."""
    found = predefined.NETWORKS.get(context.term) or find(await context.visible(), Network, context.term)
    return json_response(networks.resource(found, context.request.version))


async def _create_network(context: KeyedContext) -> Response:
    wanted = context.request.json(NetworkCreateRequest)
    if not is_swarm_scoped(wanted):
        raise administrators_only(context.key, "a network of one host")
    if any(network["Name"] == wanted.name for network in await context.engine.own_networks()):
        raise Conflict(f"network with name {wanted.name} already exists")
    return await ask_cluster(context)


_NODE = "/swarm-agent/v1/nodes/{node}"
HANDLERS: dict[Call, KeyedHandler] = {
    ("GET", "/_ping"): system.ping,
    ("HEAD", "/_ping"): system.ping,
    ("GET", "/version"): system.version,
    ("GET", "/info"): _info,
    ("GET", "/swarm-agent/v1/caller"): _caller,
    ("GET", "/swarm-agent/v1/level"): this_node.level,
    ("GET", "/networks"): _list_networks,
    ("GET", "/networks/{id}"): _inspect_network,
    ("POST", "/networks/create"): _create_network,
    ("GET", "/services/{id}/logs"): partial(tasks.open_logs, Service),
    ("GET", "/tasks/{id}/logs"): partial(tasks.open_logs, Task),
    ("GET", "/swarm-agent/v1/logs"): tasks.search_logs,
    ("GET", "/containers/{id}/json"): tasks.inspect,
    ("POST", "/containers/{id}/attach"): tasks.attach,
    ("POST", "/containers/{id}/exec"): tasks.create_exec,
    ("POST", "/containers/{id}/kill"): tasks.kill,
    ("POST", "/containers/{id}/resize"): tasks.resize,
    ("POST", "/containers/{id}/wait"): tasks.wait,
    ("GET", "/exec/{id}/json"): tasks.inspect_exec,
    ("POST", "/exec/{id}/resize"): tasks.resize_exec,
    ("POST", "/exec/{id}/start"): tasks.start_exec,
    ("POST", f"{_NODE}/execs/{{id}}/interrupt"): tasks.interrupt_exec,
    ("POST", f"{_NODE}/ports/{{id}}"): tasks.connect_port,
    ("GET", f"{_NODE}/copies/{{id}}"): volumes.inspect_copy,
    ("POST", f"{_NODE}/copies/{{id}}"): volumes.preview_copy,
    ("GET", f"{_NODE}/folders/{{id}}"): volumes.inspect_folder,
    ("POST", f"{_NODE}/folders/{{id}}"): volumes.preview_folder,
    ("GET", "/swarm-agent/v1/volume-hosts/{id}"): volumes.hosts,
    ("GET", "/swarm-agent/v1/surveys/{id}"): surveys.show_conflicts,
    **backups.HANDLERS,
    **images.HANDLERS,
}

UPLOADS: tuple[KeyedHandler, ...] = (volumes.preview_folder, volumes.preview_copy, images.upload)
"""The handlers that read a body of any size themselves."""


def handler_for(key: AccessKey, method: str, path: str) -> tuple[KeyedHandler, str]:
    """A request's handler and search term. Raises Forbidden, BadRequest."""
    call, term = needs.require(key, method, path)
    return HANDLERS.get(call, ask_cluster), term
