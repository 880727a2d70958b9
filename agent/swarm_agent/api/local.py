"""Routing tables for the calls that the agent answers itself, and handlers for the calls about this node.

Other calls add cluster data to the engine's response (/info, /networks). Calls about the cluster's state go to
cluster.py, here or on the leader.
"""

from __future__ import annotations

import asyncio
import base64
import importlib
import re
from functools import partial

from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.requests import InitRequest, JoinRequest, RestoreRequest, SnapshotRequest, UnlockRequest
from swarm_agent.node.cluster_node import ClusterNode

from . import events, images, logs, networks, plain_containers, system
from .context import LocalContext, LocalHandler, match
from .message import EMPTY, METRICS, Response, Stream, json_response

PAGE = "/swarm-agent/v1/ui/"
"""Path prefix of the web page's endpoints."""

_OF_THE_CLUSTER = re.compile(
    r"/(?:swarm|services|tasks|nodes|secrets|configs)(?:/.+)?"
    r"|/swarm-agent/v1/(?:explain/.+|rebalance|images/push|page-tokens(?:/.+)?|services/.+)"
)
"""Paths of `cluster.CLUSTER`, except for those of networks."""

_DISTRIBUTION = re.compile(r"/distribution/(.+)/json")


def route(node: ClusterNode, method: str, path: str, query: str) -> tuple[LocalHandler, str] | None:
    """Return a request's handler and search term, or None if it goes to the engine. `path` has no version prefix."""
    in_cluster = node.local_state != "inactive"
    if found := match(IN_A_CLUSTER if in_cluster else ALWAYS, method, path):
        return found
    if _OF_THE_CLUSTER.fullmatch(path):
        return ask_cluster, ""
    if (method, path) == ("POST", "/containers/create") and node.attachments is not None:
        return partial(plain_containers.create, node.attachments), ""
    if method != "GET":
        return None
    if path == "/containers/json" and ("is-task" in query or ("network" in query and in_cluster)):
        return plain_containers.list_containers, ""
    if path.startswith(PAGE):
        return _page, path.removeprefix(PAGE)
    if path == "/events" and node.is_manager:
        return events.open_events, ""
    if node.is_manager and (image := _DISTRIBUTION.fullmatch(path)):
        return images.distribution, image[1]
    return None


async def ask_cluster(context: LocalContext) -> Response:
    # Imported lazily: the module costs several MiB, and few workers ever get these requests.
    from .cluster import answer

    return await answer(context)


async def _page(context: LocalContext) -> Response | Stream:
    # Most hosts never need this module. Import it in a thread to avoid blocking the event loop.
    ui = await asyncio.to_thread(importlib.import_module, "swarm_agent.api.ui")
    answer: Response | Stream = await ui.handle(context)
    return answer


async def _init(context: LocalContext) -> Response:
    return json_response(await context.node.init(context.request.json(InitRequest)))


async def _join(context: LocalContext) -> Response:
    await context.node.join(context.request.json(JoinRequest))
    return EMPTY


async def _leave(context: LocalContext) -> Response:
    await context.node.leave(context.request.flag("force"))
    return EMPTY


async def _unlock(context: LocalContext) -> Response:
    await context.node.unlock(context.request.json(UnlockRequest).unlock_key)
    return EMPTY


async def _mesh(context: LocalContext) -> Response:
    return json_response(await context.node.mesh_report())


async def _snapshot(context: LocalContext) -> Stream:
    secret = _read_secret(context.request.json(SnapshotRequest).secret)
    return Stream(await context.node.save_snapshot(secret), "application/octet-stream")


async def _restore(context: LocalContext) -> Response:
    wanted = context.request.json(RestoreRequest)
    return json_response(await context.node.restore(wanted, _read_secret(wanted.secret)))


def _read_secret(text: str) -> bytes:
    """Decode a base64 secret. Raises BadRequest."""
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise BadRequest("the secret must be base64") from None


async def _members(context: LocalContext) -> Response:
    return json_response(context.node.introspection.members())


async def _samples(context: LocalContext) -> Response:
    return json_response(context.node.samples())


async def _explain(context: LocalContext) -> Response:
    return json_response({"Lines": context.node.introspection.explain(context.request.query.get("term", ""))})


async def _metrics(context: LocalContext) -> Response:
    text = await context.node.introspection.metrics()
    return Response(body=text.encode(), content_type=METRICS)


ALWAYS: dict[tuple[str, str], LocalHandler] = {
    ("GET", "/_ping"): system.ping,
    ("HEAD", "/_ping"): system.ping,
    ("GET", "/version"): system.version,
    ("GET", "/info"): system.info,
    ("POST", "/swarm/init"): _init,
    ("POST", "/swarm/join"): _join,
    ("POST", "/swarm/leave"): _leave,
    ("POST", "/swarm/unlock"): _unlock,
    ("GET", "/services/{id}/logs"): partial(logs.open_logs, Service),
    ("GET", "/tasks/{id}/logs"): partial(logs.open_logs, Task),
    # swarmctl's endpoints, which Swarm does not have
    ("GET", "/swarm-agent/v1/images"): images.list_images,
    ("GET", "/swarm-agent/v1/mesh"): _mesh,
    ("POST", "/swarm-agent/v1/snapshot"): _snapshot,
    ("POST", "/swarm-agent/v1/restore"): _restore,
    ("GET", "/swarm-agent/v1/members"): _members,
    ("GET", "/swarm-agent/v1/samples"): _samples,
    ("GET", "/swarm-agent/v1/explain"): _explain,
    ("GET", "/swarm-agent/metrics"): _metrics,
}

IN_A_CLUSTER: dict[tuple[str, str], LocalHandler] = {
    **ALWAYS,
    # Outside a cluster there are only engine networks, so the engine handles these requests.
    ("GET", "/networks"): networks.list_networks,
    ("GET", "/networks/{id}"): networks.inspect,
    ("POST", "/networks/create"): partial(networks.create, ask_cluster),
    ("POST", "/networks/prune"): partial(networks.prune, ask_cluster),
    ("DELETE", "/networks/{id}"): partial(networks.remove, ask_cluster),
    ("POST", "/networks/{id}/connect"): plain_containers.connect,
    ("POST", "/networks/{id}/disconnect"): plain_containers.disconnect,
}
