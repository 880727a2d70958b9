"""The calls about this host's own disks (model/host/disk_api.py), and the room that an exec or a clean-up needs."""

from __future__ import annotations

import asyncio
import re
import socket
from functools import partial

from swarm_agent.identity.state import StateFolder
from swarm_agent.model.errors import NO_SWARM, Unavailable
from swarm_agent.model.host.disk_api import HostDisks
from swarm_agent.model.host.disks import disk_is_short
from swarm_agent.model.objects import Node
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_agent.system.reserve import RESERVE
from swarm_agent.volumes.local_volumes import LocalVolumes

from .context import LocalContext
from .message import EMPTY, Response, json_response

RELEASE = "/swarm-agent/v1/own-disks/release"
_REPAIR = re.compile(r"POST /(containers|images|volumes|build)/prune|DELETE /(containers|images|volumes)/.+")


async def measure_host(context: LocalContext) -> HostDisks:
    """Return this host's usage. Raises Unavailable outside a cluster."""
    from swarm_agent.node.disk_usage import measure_disks  # imported lazily: most agents are never asked

    node = context.node
    if node.worker is None:
        raise Unavailable(NO_SWARM)
    disks, errors = await measure_disks(context.engine, node.worker.data_root(), StateFolder(node.settings.state_dir))
    return HostDisks(node.node_id, socket.gethostname(), disks, errors)


async def show_usage(context: LocalContext) -> Response:
    return json_response(await measure_host(context))


async def release_reserve(context: LocalContext) -> Response:
    if context.request.strict_flag("portion"):
        return json_response({"Freed": await asyncio.to_thread(RESERVE.free_portion)})
    dry_run = context.request.strict_flag("dry_run")
    return json_response({"Freed": await asyncio.to_thread(RESERVE.release, dry_run=dry_run)})


async def confirm_volumes(context: LocalContext) -> Response:
    return json_response(await _require_volumes(context).confirm_owned())


async def delete_copy(context: LocalContext) -> Response:
    await _require_volumes(context).delete_copy(context.term)
    return EMPTY


def _require_volumes(context: LocalContext) -> LocalVolumes:
    if context.node.volumes is None:
        raise Unavailable(NO_SWARM)
    return context.node.volumes


async def make_room_for_request(method: str, path: str) -> None:
    """Free a part of the reserve before a clean-up on a full disk. The engine must write in order to delete."""
    if _REPAIR.fullmatch(f"{method} {path}"):
        await asyncio.to_thread(RESERVE.free_portion)


async def make_room_for_exec(manager: ClusterNode, node_id: str) -> None:
    """Ask a host with a short disk to free a part of its reserve. If it does not, the exec may still work."""
    node = manager.manager().store.view().get(Node, node_id)
    if node is not None and disk_is_short(node):
        connect = partial(manager.connect_engine, agent=True)
        await ask_engines([node_id], connect, lambda agent: agent.ask("POST", RELEASE, {"portion": "1"}))
