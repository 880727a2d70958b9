"""Operator endpoints (`swarmctl`) that Swarm does not have: explain, rebalance, pausing updates, and page tokens.

GET  /swarm-agent/v1/explain/TERM?kind=service|task|node     model/explanation.Explanation
POST /swarm-agent/v1/rebalance                               RebalanceRequest → RebalanceAnswer
POST /swarm-agent/v1/services/TERM/pause                     pauses the update
POST /swarm-agent/v1/services/TERM/continue                  continues it
GET, POST and DELETE /swarm-agent/v1/page-tokens             tokens for the web page; clients send only a token's hash
"""

from __future__ import annotations

import asyncio
import time

from msgspec.structs import replace

from swarm_agent.manager.control import page_tokens
from swarm_agent.manager.control import services as control
from swarm_agent.manager.control.lookup import candidates, find
from swarm_agent.manager.explain import ClusterFacts, explain
from swarm_agent.manager.orchestrator.rebalance import simulate_moves
from swarm_agent.manager.orchestrator.tasks import age_order
from swarm_agent.model.base import encode
from swarm_agent.model.errors import BadRequest, NotFound
from swarm_agent.model.explanation import LeftAlone, PlannedMove, RebalanceAnswer, RebalanceRequest
from swarm_agent.model.objects import Node, PageToken, Service, Task
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import View

from .context import Context, read_json
from .message import EMPTY, NO_CONTENT, Response, json_response, raw_json

_KINDS: dict[str, type[Service] | type[Task] | type[Node]] = {"service": Service, "task": Task, "node": Node}


async def explain_object(context: Context) -> Response:
    """Explain the current state of a service, task or node."""
    view = await context.store.read()
    obj = _resolve(view, context.term, context.request.query.get("kind", ""))
    facts = ClusterFacts(view)
    # Run in a thread: with 100,000 tasks this would block the event loop for too long.
    return raw_json(encode(await asyncio.to_thread(explain, facts, obj, time.time_ns())))


def _resolve(view: View, term: str, kind: str) -> Service | Task | Node:
    """Resolve a search term. Tries services, then tasks, then nodes. Raises NotFound, BadRequest."""
    if kind and kind not in _KINDS:
        raise BadRequest(f"kind {kind!r} is not one of {', '.join(_KINDS)}")
    if kind:
        newest = newest_of_slot(view, term) if kind == "task" else None
        return newest or find(view, _KINDS[kind], term)
    for one in _KINDS.values():
        if candidates(view, one, term):
            return find(view, one, term)
    if newest := newest_of_slot(view, term):
        return newest
    raise NotFound(f"no service, task or node {term}")


def newest_of_slot(view: View, term: str) -> Task | None:
    """The newest task of a slot. `term` is SERVICE.SLOT, as `docker service ps` shows it."""
    name, _, slot = term.rpartition(".")
    service = view.by_name(Service, name)
    if service is None or not slot.isdecimal():
        return None
    tasks = [task for task in view.find(Task, service_id=service.id) if task.slot == int(slot)]
    return max(tasks, key=age_order, default=None)


async def rebalance(context: Context) -> Response:
    """Return the planned moves, and start them unless this is a dry run."""
    wanted = read_json(context.request, RebalanceRequest)
    view = await context.store.read()
    services = [find(view, Service, wanted.service)] if wanted.service else view.all(Service)
    nodes, tasks = view.all(Node), view.all(Task)
    moves, left = await asyncio.to_thread(
        simulate_moves, nodes, tasks, services, explicit=bool(wanted.service), now=time.time_ns()
    )
    names = {service.id: service.spec.name for service in services}
    hosts = {node.id: node.description.hostname or node.id for node in nodes}
    marked = {move.service_id: None for move in moves}
    if marked and not wanted.dry_run:
        await context.store.update(lambda tx: _mark(tx, marked))
    answer = RebalanceAnswer(
        moves=[
            PlannedMove(
                service=names[move.service_id],
                task_id=move.task_id,
                slot=move.slot,
                source=hosts.get(move.source, move.source),
                target=hosts.get(move.target, move.target),
                reason=move.reason,
            )
            for move in moves
        ],
        left_alone=[LeftAlone(service=names[id_], reason=reason) for id_, reason in left.items()],
    )
    return raw_json(encode(answer))


def _mark(tx: Tx, service_ids: dict[str, None]) -> None:
    for service_id in service_ids:
        service = tx.get(Service, service_id)
        if service is not None:
            tx.update(replace(service, rebalance=tx.now))


async def pause_update(pause: bool, context: Context) -> Response:
    await context.store.update(lambda tx: control.pause_update(tx, context.term, pause=pause))
    return EMPTY


async def list_tokens(context: Context) -> Response:
    """List the tokens that are still valid."""
    return json_response(page_tokens.valid(await context.store.read(), time.time_ns()))


async def create_token(context: Context) -> Response:
    token = read_json(context.request, PageToken)
    await context.store.update(lambda tx: page_tokens.create(tx, token))
    return json_response({"Name": token.name}, status=201)


async def remove_token(context: Context) -> Response:
    await context.store.update(lambda tx: page_tokens.remove(tx, context.term))
    return NO_CONTENT
