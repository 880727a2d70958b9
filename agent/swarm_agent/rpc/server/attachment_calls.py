"""The leader's routes for attaching plain containers to cluster networks (dataplane/attachments.py).

| route | what |
|---|---|
| POST /v1/attach | create an attachment task for the caller's node; answers when the task has an address |
| POST /v1/attach/bind | store the task's container |
| POST /v1/attach/release | delete the task |

A node can change only its own attachments.
"""

from __future__ import annotations

import asyncio
import re

from aiohttp import web
from msgspec.structs import replace

from swarm_agent.manager.control.lookup import find
from swarm_agent.model.errors import Forbidden, InvalidArgument, PermissionDenied, UnknownError
from swarm_agent.model.host.management import (
    ATTACH,
    BIND,
    DETACH,
    RUNTIME,
    AttachAnswer,
    AttachRequest,
    BindRequest,
    is_attachment,
)
from swarm_agent.model.objects import Network, Task, TaskStatus
from swarm_agent.model.specs import NetworkAttachmentConfig, NetworkAttachmentSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .peers import MANAGER, answer, body_of, member_of_leader

TIMEOUT = 15.0  # seconds for the allocator and the scheduler; Swarm's clients wait 20
ADDRESS_TIMEOUT = 5.0  # seconds to wait for a requested address that another container holds
MAX_ATTACHMENTS = 100  # per node and network, so that one node cannot take all addresses

_ID = re.compile(r"[0-9a-z]{25}")

routes = web.RouteTableDef()


def create_attachment(tx: Tx, task_id: str, node_id: str, term: str, address: str = "") -> Task:
    """Create an attachment task. Raises NotFound, BadRequest (ambiguous), PermissionDenied."""
    network = find(tx, Network, term)
    if not network.spec.attachable or network.spec.ingress:
        raise PermissionDenied(f"network {network.spec.name} not manually attachable")
    attachments = filter(is_attachment, tx.find(Task, node_id=node_id))
    held = sum(task.spec.networks[0].target == network.id for task in attachments)
    if held >= MAX_ATTACHMENTS:
        raise PermissionDenied(
            f"this host has {held} containers on network {network.spec.name} that belong to no service"
        )
    networks = [NetworkAttachmentConfig(target=network.id)]
    task = Task(
        id=task_id,
        node_id=node_id,
        spec=TaskSpec(runtime=RUNTIME, network_attachment_spec=NetworkAttachmentSpec(), networks=networks),
        status=TaskStatus(timestamp=tx.now, state=TaskState.NEW, message="created"),
        desired_state=TaskState.RUNNING,
        wanted_address=address,
    )
    return tx.create(task)


def own_attachment(tx: Tx, task_id: str, node_id: str) -> Task | None:
    """The node's attachment, or None when it is gone. Raises Forbidden for any other task."""
    task = tx.get(Task, task_id)
    if task is not None and (task.node_id != node_id or not is_attachment(task)):
        raise Forbidden(f"task {task_id} is not an attachment of node {node_id}")
    return task


def bind(tx: Tx, task_id: str, node_id: str, container_id: str) -> None:
    """Store the container id in the task. Raises UnknownError when the task is gone."""
    task = own_attachment(tx, task_id, node_id)
    if task is None:
        raise UnknownError(f"the network attachment (task {task_id}) was released")
    spec = replace(task.spec, network_attachment_spec=NetworkAttachmentSpec(container_id=container_id))
    tx.update(replace(task, spec=spec))


def release(tx: Tx, task_id: str, node_id: str) -> None:
    """Delete the task, which frees its address."""
    if own_attachment(tx, task_id, node_id) is not None:
        tx.delete(Task, task_id)


@routes.post(ATTACH)
async def _attach(request: web.Request) -> web.Response:
    node_id = member_of_leader(request).node_id
    asked = await body_of(request, AttachRequest)
    if _ID.fullmatch(asked.task_id) is None:
        raise InvalidArgument(f"{asked.task_id!r} is not a valid task id")
    task = await attach(request.app[MANAGER].store, asked.task_id, node_id, asked.network, asked.address)
    return answer(AttachAnswer(task))


@routes.post(BIND)
async def _bind(request: web.Request) -> web.Response:
    node_id = member_of_leader(request).node_id
    asked = await body_of(request, BindRequest)
    await request.app[MANAGER].store.update(lambda tx: bind(tx, asked.task_id, node_id, asked.container_id))
    return answer()


@routes.post(DETACH)
async def _release(request: web.Request) -> web.Response:
    node_id = member_of_leader(request).node_id
    asked = await body_of(request, BindRequest)
    await request.app[MANAGER].store.update(lambda tx: release(tx, asked.task_id, node_id))
    return answer()


async def attach(store: Store, task_id: str, node_id: str, term: str, address: str = "") -> Task:
    """Create an attachment and wait until it has an address. Raises ClusterError when it gets none.

    The wait for a requested `address` is shorter: its current holder releases it either within moments or much later.
    """
    changed = asyncio.Event()
    unsubscribe = store.subscribe(lambda changes: changed.set())
    try:
        await store.update(lambda tx: create_attachment(tx, task_id, node_id, term, address))
        async with asyncio.timeout(ADDRESS_TIMEOUT if address else TIMEOUT):
            while True:
                changed.clear()
                task = store.view().get(Task, task_id)
                if task is None:
                    raise UnknownError(f"the network was removed while task {task_id} was being attached")
                if task.status.state.rank >= TaskState.ASSIGNED.rank and task.networks_attachments:
                    return task
                await changed.wait()
    except TimeoutError:
        task = store.view().get(Task, task_id)
        why = task.status.err if task is not None and task.status.err else "context deadline exceeded"
        await store.update(lambda tx: release(tx, task_id, node_id))
        raise UnknownError(why) from None
    finally:
        unsubscribe()
