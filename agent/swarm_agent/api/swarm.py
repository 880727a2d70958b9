"""/swarm and /nodes of the cluster's API."""

from __future__ import annotations

import datetime

from swarm_agent.manager.control import cluster as control
from swarm_agent.manager.control import nodes
from swarm_agent.manager.control.roots import new_ca_dependency, no_external
from swarm_agent.model.base import encode
from swarm_agent.model.objects import Node
from swarm_agent.model.specs import NodeSpec, SwarmSpec
from swarm_agent.store.errors import TooLarge
from swarm_agent.store.tx import Tx

from .context import RNG, Context, read_json
from .filters import check_words, has_labels, has_prefix, is_in, parse_filters
from .info import shown
from .message import EMPTY, Response, json_response, raw_json

NODE_FILTERS = ("name", "id", "label", "role", "membership", "node.label")


async def inspect_swarm(context: Context) -> Response:
    return raw_json(encode(shown(control.get_cluster(await context.store.read()))))


async def update_swarm(context: Context) -> Response:
    request = context.request
    spec = read_json(context.request, SwarmSpec)
    version = request.object_version("swarm")
    rotate_worker, rotate_manager = (
        request.strict_flag(f"rotate{role}Token", detailed=False) for role in ("Worker", "Manager")
    )
    rotate_unlock_key = request.strict_flag("rotateManagerUnlockKey", detailed=False)
    await _check_external_ca(context, spec)
    await context.store.update(
        lambda tx: control.update_cluster(
            tx,
            version,
            spec,
            RNG,
            rotate_worker_token=rotate_worker,
            rotate_manager_token=rotate_manager,
            rotate_unlock_key=rotate_unlock_key,
        )
    )
    return EMPTY


async def _check_external_ca(context: Context, spec: SwarmSpec) -> None:
    """Check that a newly required external CA is reachable: it must sign for the nodes. Raises InvalidArgument."""
    cluster = control.get_cluster(context.store.view())
    needed = new_ca_dependency(cluster, spec.ca_config, datetime.datetime.now(datetime.UTC))
    if needed is not None and not await context.manager.reaches_external(needed.root, needed.urls):
        raise no_external(needed.which)


async def unlock_key(context: Context) -> Response:
    cluster = control.get_cluster(await context.store.read())
    return json_response({"UnlockKey": cluster.unlock_key})


# --- /nodes ----------------------------------------------------------------------------------------------------------


async def list_nodes(context: Context) -> Response:
    filters = parse_filters(context.request, NODE_FILTERS)
    roles = check_words("role", filters.get("role"), nodes.ROLES)
    # Swarm's nodes are always accepted; the filter is left over from a plan to accept them by hand.
    membership = check_words("membership", filters.get("membership"), ("accepted", "pending"))
    view = await context.store.read()
    return context.encoded(
        node
        for node in view.all(Node)
        if has_prefix(node.description.hostname, filters.get("name"))
        and has_prefix(node.id, filters.get("id"))
        and has_labels(node.description.engine.labels, filters.get("label"))
        and has_labels(node.spec.labels, filters.get("node.label"))
        and is_in(node.spec.role, roles)
        and is_in("accepted", membership)
    )


async def update_node(context: Context) -> Response:
    spec = read_json(context.request, NodeSpec)
    version = context.request.object_version("node")
    await context.store.update(
        lambda tx: nodes.update_node(tx, context.term, version, spec, can_remove=context.manager.can_remove)
    )
    return EMPTY


async def remove_node(context: Context) -> Response:
    manager, force = context.manager, context.request.flag("force")

    def remove(tx: Tx, *, with_tasks: bool = True) -> None:
        nodes.remove_node(tx, context.term, force=force, is_member=manager.is_raft_member, with_tasks=with_tasks)

    try:
        await context.store.update(remove)
    except TooLarge:
        await context.store.update(lambda tx: remove(tx, with_tasks=False))
    return EMPTY
