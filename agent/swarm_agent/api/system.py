"""/_ping, /version and /info: the engine's responses, with this host's API version and cluster status."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control.cluster import get_cluster
from swarm_agent.manager.control.roots import public_ca
from swarm_agent.model.base import encode
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.system.engine import EngineGone

from .context import LocalContext
from .message import Response, error_response, json_response
from .versions import NEWEST, OLDEST, parse_version, show

NO_CACHE = {"Cache-Control": "no-cache, no-store, must-revalidate", "Pragma": "no-cache"}
TWO_MANAGERS = (
    "WARNING: Running Swarm in a two-manager configuration. This configuration provides\n"
    "         no fault tolerance, and poses a high risk to lose control over the cluster.\n"
    "         Refer to https://docs.docker.com/engine/swarm/admin_guide/ to configure the\n"
    "         Swarm for fault-tolerance."
)


async def ping(context: LocalContext) -> Response:
    """If the engine is down or hangs, respond with 500. The headers still give the versions and the cluster's state."""
    state = str(context.node.local_state)
    if state == "active":
        state += "/manager" if context.node.is_manager else "/worker"
    try:
        reply = await context.engine.ping()
    except EngineGone as error:
        reply = error_response(500, str(error))
    return replace(reply, headers={**reply.headers, **NO_CACHE, "Swarm": state})


async def caller(context: LocalContext) -> Response:
    """The client's access key. Whoever reaches the front door is an administrator, and has none."""
    return json_response({})


async def version(context: LocalContext) -> Response:
    return json_response(limit_version(await context.get("/version")))


def limit_version(answer: dict[str, Any]) -> dict[str, Any]:
    """Give the engine's GET /version response the range of API versions that the front door serves."""
    limits = {"ApiVersion": NEWEST, "MinAPIVersion": OLDEST}
    lowered = {key: show(own) for key, own in limits.items() if (parse_version(str(answer.get(key))) or own) > own}
    answer = {**answer, **lowered}
    for component in answer.get("Components") or ():
        if component.get("Name") == "Engine" and isinstance(component.get("Details"), dict):
            component["Details"] |= lowered
    return answer


async def info(context: LocalContext) -> Response:
    answer = await context.engine.info(context.request.version)
    answer["Swarm"] = await _swarm_section(context.node)  # the engine may be in a Docker Swarm of its own
    return json_response(answer)


def shown(cluster: Cluster) -> Cluster:
    """The cluster as clients see it, without the signing CA's certificate and key. See `roots.public_ca`."""
    return replace(cluster, spec=replace(cluster.spec, ca_config=public_ca(cluster.spec.ca_config)))


async def _swarm_section(node: ClusterNode) -> dict[str, Any]:
    """The "Swarm" section of /info. Without a quorum, it has this manager's local view and the error."""
    peers = [{"NodeID": peer.node_id, "Addr": peer.addr} for peer in node.remote_managers()]
    section: dict[str, Any] = {
        "NodeID": node.node_id,
        "NodeAddr": node.node_addr,
        "LocalNodeState": str(node.local_state),
        "ControlAvailable": False,
        "Error": node.error,
        "RemoteManagers": peers or None,
    }
    if kind := node.fault[1]:
        section["ErrorKind"] = kind
    try:
        manager = node.manager()
    except ClusterError:
        return section
    section["ControlAvailable"] = True
    try:
        view = await manager.store.read()
    except ClusterError as error:
        section["Error"] = node.error or error.message
        view = manager.store.view()
    nodes = view.all(Node)
    managers = sum(item.manager_status is not None for item in nodes)
    section |= {"Nodes": len(nodes), "Managers": managers}
    try:
        section["Cluster"] = msgspec.Raw(encode(replace(shown(get_cluster(view)), join_tokens=None)))
    except ClusterError as error:
        section["Error"] = error.message
    if managers == 2:
        section["Warnings"] = [TWO_MANAGERS]
    return section
