"""The cluster's API on top of a manager's store, and its routing table. It uses no socket and no engine.

Every manager serves reads from its own copy, after it confirms that the copy is current. Only the leader can write:
other managers forward the `Request` to it, and its management plane calls `handle`. Requests that match no route here
or in local.py go to the engine.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from functools import partial

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Config, Node, Secret, Task
from swarm_agent.node.manager_role import ManagerRole

from . import cluster_networks, images, operations, page_tokens, secrets, services, swarm
from .context import AbsentManager, Context, Handler, inspect
from .message import Request, Response, error_of, error_response

log = logging.getLogger(__name__)

TIMEOUT = 20.0
"""Seconds for one request to the managers, as in Swarm."""

TIMEOUT_TEXT = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"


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
    ("GET", "/swarm-agent/v1/page-tokens"): page_tokens.list_tokens,
    ("POST", "/swarm-agent/v1/page-tokens"): page_tokens.create_token,
    ("DELETE", "/swarm-agent/v1/page-tokens/{id}"): page_tokens.remove_token,
}

NETWORKS: dict[tuple[str, str], Handler] = {
    ("POST", "/networks/create"): cluster_networks.create_network,
    ("POST", "/networks/prune"): cluster_networks.prune_networks,
    ("DELETE", "/networks/{id}"): cluster_networks.remove_network,
}
"""The cluster's half of calls that also concern the engine's networks; reached only through local_networks.py."""


def match(method: str, path: str, table: Mapping[tuple[str, str], Handler] = CLUSTER) -> tuple[Handler, str] | None:
    """Return a request's handler and the search term in its path, or None if no route matches."""
    parts = path.split("/")
    for at in (2, 4):  # the positions of {id} in the routes
        term = parts[at] if len(parts) > at else ""
        handler = table.get((method, "/".join([*parts[:at], "{id}", *parts[at + 1 :]])))
        if term and handler is not None:
            return handler, term
    return (table[method, path], "") if (method, path) in table else None


async def handle(manager: ManagerRole | AbsentManager, request: Request) -> Response:
    """Handle a request on a manager's store. Failures become error responses. Unknown paths get 404."""
    found = match(request.method, request.path) or match(request.method, request.path, NETWORKS)
    if found is None:
        return error_response(404, "page not found")
    handler, term = found
    try:
        async with asyncio.timeout(TIMEOUT):
            return await handler(Context(request, manager, term))
    except TimeoutError:
        return error_response(500, TIMEOUT_TEXT)
    except ClusterError as error:
        return error_of(error)
    except Exception:
        log.exception("%s %s failed", request.method, request.path)
        return error_response(500, "internal error: see the agent's log")
