"""Operator endpoints (`swarmctl`) that Swarm does not have: explain, rebalance, pausing updates, and page tokens.

GET  /swarm-agent/v1/explain/TERM?kind=service|task|node     model/service/explanation.Explanation
POST /swarm-agent/v1/rebalance                               RebalanceRequest → RebalanceAnswer
POST /swarm-agent/v1/services/TERM/pause                     pauses the update
POST /swarm-agent/v1/services/TERM/continue                  continues it
GET, POST and DELETE /swarm-agent/v1/page-tokens             tokens for the web page; clients send only a token's hash
"""

from __future__ import annotations

import asyncio
import time
from functools import partial

from msgspec.structs import replace

from swarm_agent.manager.control import page_tokens, routes, services
from swarm_agent.manager.control.lookup import candidates, find
from swarm_agent.manager.explain import ClusterFacts, add_timeline, explain, explain_removed
from swarm_agent.manager.orchestrator.rebalance import simulate_moves
from swarm_agent.manager.orchestrator.rebalancer import set_requests
from swarm_agent.manager.orchestrator.tasks import age_order
from swarm_agent.manager.routes import status
from swarm_agent.manager.volumes.facts import facts_about
from swarm_agent.model.errors import BadRequest, NotFound
from swarm_agent.model.objects import Node, PageToken, Service, Task
from swarm_agent.model.service.explanation import LeftAlone, PlannedMove, RebalanceAnswer, RebalanceRequest
from swarm_agent.store.view import Reader

from .context import Context
from .message import EMPTY, Response, json_response
from .objects import change
from .remote import tasks_of_slot

_KINDS: dict[str, type[Service] | type[Task] | type[Node]] = {"service": Service, "task": Task, "node": Node}


async def explain_object(context: Context) -> Response:
    """Explain the current state of a service, task or node."""
    view = await context.store.read()
    kind = context.request.query.get("kind", "")
    try:
        obj = resolve(view, context.term, kind)
    except NotFound:
        if (removed := explain_removed(view, context.term, kind, time.time_ns())) is None:
            raise
        return json_response(removed)
    facts, of_volumes = ClusterFacts(view), facts_about(view, obj)
    # Run in a thread: with 100,000 tasks this would block the event loop for too long.
    told = await asyncio.to_thread(explain, facts, obj, time.time_ns())
    told = add_timeline(view, told, obj, time.time_ns())
    return json_response(replace(told, facts=told.facts + of_volumes + status.sentences(view, obj, time.time_ns())))


def resolve(view: Reader, term: str, kind: str) -> Service | Task | Node:
    """Resolve a search term. Tries services, tasks, nodes, then a slot's newest task. Raises NotFound, BadRequest."""
    if kind and kind not in _KINDS:
        raise BadRequest(f"kind {kind!r} is not one of {', '.join(_KINDS)}")
    newest = max(tasks_of_slot(view, term), key=age_order, default=None)
    if kind:
        return newest if newest and kind == "task" else find(view, _KINDS[kind], term)
    for one in _KINDS.values():
        if candidates(view, one, term):
            return find(view, one, term)
    if named := routes.claimants(view, term.lower()):  # the name of a site
        return named[0][0]
    if newest is None:
        raise NotFound(f"no service, task or node {term}")
    return newest


async def rebalance(context: Context) -> Response:
    """Return the planned moves, and start them unless this is a dry run."""
    wanted = context.request.json(RebalanceRequest)
    view = await context.store.read()
    services = [find(view, Service, wanted.service)] if wanted.service else view.all(Service)
    nodes, tasks = view.all(Node), view.all(Task)
    explicit = bool(wanted.service)
    moves, left = await asyncio.to_thread(simulate_moves, nodes, tasks, services, explicit=explicit, now=time.time_ns())
    names = {service.id: service.spec.name for service in services}
    hosts = {node.id: node.display_name for node in nodes}
    if moves and not wanted.dry_run:
        await context.store.update(lambda tx: set_requests(tx, sorted({move.service_id for move in moves}), tx.now))
    planned = [
        PlannedMove(
            service=names[move.service_id],
            task_id=move.task_id,
            slot=move.slot,
            source=hosts.get(move.source, move.source),
            target=hosts.get(move.target, move.target),
            reason=move.reason,
        )
        for move in moves
    ]
    left_alone = [LeftAlone(service=names[id_], reason=reason) for id_, reason in left.items()]
    answer = RebalanceAnswer(moves=planned, left_alone=left_alone)
    return json_response(answer)


async def list_tokens(context: Context) -> Response:
    """List the tokens that are still valid."""
    return json_response(page_tokens.valid(await context.store.read(), time.time_ns()))


async def create_token(context: Context) -> Response:
    token = context.request.json(PageToken)
    await context.store.update(lambda tx: page_tokens.create(tx, token))
    return json_response({"Name": token.name}, status=201)


remove_token = change(page_tokens.remove)
pause_update = change(partial(services.pause_update, pause=True), EMPTY)
continue_update = change(partial(services.pause_update, pause=False), EMPTY)
