"""A key's questions to hosts about its volumes, and about the folders of its project (api/folders.py)."""

from __future__ import annotations

import msgspec

from swarm_agent.access.reads import Scope
from swarm_agent.api import engine_volumes, folders
from swarm_agent.api.engine_queries import agent_of
from swarm_agent.api.message import Response
from swarm_agent.manager.control.lookup import find
from swarm_agent.model.errors import NotFound
from swarm_agent.model.objects import Node
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.store.view import Reader

from .context import KeyedContext
from .tasks import find_task


def require_volume(key: AccessKey, whole: Reader, name: str) -> None:
    """Raise NotFound unless the key may use the volume. The cluster need not manage the volume."""
    if not NAME.fullmatch(name) or not Scope(key.grant, whole).may_use_volume(name):
        raise NotFound(f"volume {name} not found")


async def hosts(context: KeyedContext) -> Response:
    require_volume(context.key, context.whole(), context.term)
    return await engine_volumes.hosts(context)


async def inspect_folder(context: KeyedContext) -> Response:
    return await _ask(context, *_folder(context), "written", "postgres")


async def preview_folder(context: KeyedContext) -> Response:
    return await _ask(context, *_folder(context))


async def inspect_copy(context: KeyedContext) -> Response:
    task = await find_task(context, context.term)
    return await _ask(context, task.node_id, f"copies/{task.id}", "scratch")


async def preview_copy(context: KeyedContext) -> Response:
    task = await find_task(context, context.term)
    return await _ask(context, task.node_id, f"copies/{task.id}", "target")


def _folder(context: KeyedContext) -> tuple[str, str]:
    require_volume(context.key, context.whole(), context.term)
    return find(context.whole(), Node, context.request.path.split("/")[4]).id, f"folders/{context.term}"


async def _ask(context: KeyedContext, node_id: str, call: str, *parameters: str) -> Response:
    query = {name: text for name, text in context.request.query.items() if name in parameters}
    body = msgspec.json.encode(await folders.read_listing(context)) if context.upload is not None else b""
    async with agent_of(context.node, node_id) as agent:
        return await agent.call("POST" if body else "GET", f"/swarm-agent/v1/{call}", query, body, timeout=None)
