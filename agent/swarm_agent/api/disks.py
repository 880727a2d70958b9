"""A manager's calls about the disks of all hosts. model/host/disk_api.py lists them."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.volumes.orders import orders_for
from swarm_agent.manager.volumes.records import by_name, hostname, report_of
from swarm_agent.manager.volumes.set_aside import judge_copy
from swarm_agent.model import times
from swarm_agent.model.errors import BadRequest, ClusterError, Conflict, NotFound, Unavailable
from swarm_agent.model.host.disk_api import CopyStanding, HostDisks, JudgedCopy, UsageItem, UsageKind
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.volume.volume_messages import SetAside
from swarm_agent.store.view import Reader
from swarm_agent.system.engine import EngineHttp, decoded
from swarm_agent.volumes.store import FOLDER_ID

from . import own_disks
from .context import LocalContext
from .message import EMPTY, Response, json_response

T = TypeVar("T")

SHORT_CALL, LONG_CALL = 20.0, 1800.0  # seconds for a host's answer; a long call walks or deletes all files of a volume
LOOKS, PAUSE = 50, 0.1  # at the hosts' stored reports, and seconds between them


async def show_usage(context: LocalContext) -> Response:
    if _is_for_this_worker(context):
        return json_response([await own_disks.measure_host(context)])
    view = context.node.manager().store.view()

    async def measure(node: Node) -> HostDisks:
        try:
            found = await _ask_host(context, node, HostDisks, "GET", "own-disks", LONG_CALL)
        except ClusterError as error:
            found = HostDisks("", "", [], [str(error)])
        current = context.node.manager().store.view()
        disks = [replace(disk, items=[_add_stack(current, item) for item in disk.items]) for disk in found.disks]
        return HostDisks(node.id, hostname(current, node.id), disks, found.errors)

    return json_response(await asyncio.gather(*map(measure, _choose_nodes(context, view))))


def _add_stack(view: Reader, item: UsageItem) -> UsageItem:
    """Return the item with its stack. A host does not know the stack of a volume that is elsewhere."""
    labels: dict[str, str] = {}
    if item.kind in (UsageKind.VOLUMES, UsageKind.BACKUPS, UsageKind.SET_ASIDE):
        labels = volume.labels if (volume := by_name(view, item.name)) else {}
    elif item.kind in (UsageKind.LOGS, UsageKind.CONTAINERS):
        labels = service.spec.labels if (service := view.by_name(Service, item.name)) else {}
    return replace(item, stack=stack_in(labels) or item.stack)


async def release_reserve(context: LocalContext) -> Response:
    name = _require_node_name(context)
    if _is_for_this_worker(context):
        return await own_disks.release_reserve(context)
    node = find_node(context.node.manager().store.view(), name)
    call = f"own-disks/release?dry_run={context.request.strict_flag('dry_run'):d}"
    return json_response(await _ask_host(context, node, dict[str, int], "POST", call, SHORT_CALL))


async def list_copies(context: LocalContext) -> Response:
    nodes = _choose_nodes(context, await context.node.manager().store.read())
    # A move returns a moment before its source has set the old data aside.
    view = await _await_reports(context, lambda view: not any(_is_disposing(view, node) for node in nodes))
    copies = [(node.id, copy) for node in nodes for copy in report_of(view, node.id).set_aside]
    return json_response(await _judge_copies(context, view, copies))


def _is_disposing(view: Reader, node: Node) -> bool:
    orders = orders_for(view, node)
    return not node_is_lost(node) and orders is not None and bool(orders.dispose)


async def delete_copy(context: LocalContext) -> Response:
    may_be_last, view = context.request.strict_flag("last_copy"), await context.node.manager().store.read()
    node = find_node(view, _require_node_name(context))

    def find_copy(view: Reader) -> SetAside | None:
        return next((it for it in report_of(view, node.id).set_aside if it.id == context.term), None)

    copy = find_copy(view)
    if copy is None or not FOLDER_ID.fullmatch(copy.id):
        raise NotFound(f"{hostname(view, node.id)} has no set-aside copy {context.term}")
    [judged] = await _judge_copies(context, view, [(node.id, copy)])
    if judged.standing in (CopyStanding.IN_USE, CopyStanding.UNREACHABLE):
        raise Conflict(f"copy {copy.id} of volume {copy.name} cannot be deleted now: {judged.reason}")
    if judged.standing is CopyStanding.LAST_COPY and not may_be_last:
        raise Conflict(f"copy {copy.id} may be the last copy of volume {copy.name}: {judged.reason}")
    await _ask_host(context, node, object, "DELETE", f"own-set-aside/{copy.id}", LONG_CALL)
    await _await_reports(context, lambda view: find_copy(view) is None)
    return EMPTY


async def _judge_copies(
    context: LocalContext, view: Reader, copies: Sequence[tuple[str, SetAside]]
) -> list[JudgedCopy]:
    """Ask the volumes' owners whether they have the data, and judge each (node id, copy) by the answers."""

    async def confirm(owner: Node) -> tuple[str, dict[str, int]]:
        try:
            return owner.id, await _ask_host(context, owner, dict[str, int], "GET", "own-volumes", SHORT_CALL)
        except ClusterError:
            return owner.id, {}

    volumes = filter(None, (by_name(view, copy.name) for _, copy in copies))
    owner_ids = {volume.node_id for volume in volumes}
    confirmed = dict(await asyncio.gather(*(confirm(node) for node in view.all(Node) if node.id in owner_ids)))
    current = await context.node.manager().store.read()
    return [judge_copy(current, node_id, copy, confirmed, times.now()) for node_id, copy in copies]


async def _await_reports(context: LocalContext, are_current: Callable[[Reader], bool]) -> Reader:
    """Return the store's view once the condition holds, or after a few seconds."""
    store = context.node.manager().store
    for _ in range(LOOKS):
        if are_current(store.view()):
            break
        await asyncio.sleep(PAUSE)
    return store.view()


def _is_for_this_worker(context: LocalContext) -> bool:
    own_names = (None, socket.gethostname(), context.node.node_id)
    return not context.node.is_manager and context.request.query.get("node") in own_names


def _require_node_name(context: LocalContext) -> str:
    if not (name := context.request.query.get("node")):
        raise BadRequest("the host's name is missing or empty")
    return name


def _choose_nodes(context: LocalContext, view: Reader) -> list[Node]:
    if "node" in context.request.query:
        return [find_node(view, _require_node_name(context))]
    return sorted(view.all(Node), key=lambda node: node.description.hostname)


async def _ask_host(context: LocalContext, node: Node, kind: type[T], method: str, call: str, seconds: float) -> T:
    """Return the answer of a node's agent. Raises ClusterError."""
    name = node.display_name
    if node_is_lost(node):
        raise Unavailable(f"{name} is down")
    async with EngineHttp(name, partial(context.node.connect_engine, node.id, agent=True)) as agent:
        return decoded(kind, await agent.ask(method, f"/swarm-agent/v1/{call}", timeout=seconds) or b"null")
