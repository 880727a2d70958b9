"""The API calls of stacks' histories. model/stack/deployments.py lists them."""

from __future__ import annotations

import asyncio
from functools import partial

from msgspec.structs import replace

from swarm_agent.manager import history, log_purges, variable_expiry
from swarm_agent.manager.control import maintenance, secrets
from swarm_agent.manager.ends import records as end_records
from swarm_agent.manager.leftovers import find_leftovers
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.stack.deployments import (
    Aftermath,
    Beginning,
    Deployment,
    DeploymentBackup,
    DeploymentResult,
    Ending,
    KeptService,
    Revival,
)
from swarm_agent.model.stack.site_checks import SiteQuestion
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

from .context import Context
from .message import EMPTY, Response, json_response
from .objects import RNG


def _stack(context: Context) -> str:
    if not (stack := context.request.query.get("stack")):
        raise BadRequest("name the stack with ?stack=NAME")
    return stack


async def list_history(context: Context) -> Response:
    return json_response(history.of_stack(await context.store.read(), _stack(context)))


async def list_services(context: Context) -> Response:
    view = await context.store.read()
    kept = view.find(KeptService, deployment_id=history.find(view, context.term).id)
    return json_response([history.mark_equal_blobs(view, service) for service in kept])


async def begin(context: Context) -> Response:
    """What has happened to the stack without an entry gets one first."""
    request, store = context.request.json(Beginning), context.store
    if context.key is not None:
        request = replace(request, user=context.request.caller)
    start = partial(history.begin, rng=RNG, tidies_others=context.key is None)
    if unrecorded := history.find_unrecorded(await store.read(), request.stack):
        found = await store.update(lambda tx: start(tx, Beginning(stack=request.stack)))
        await _finish(store, found.id, unrecorded)
    return json_response(await store.update(lambda tx: start(tx, request)), status=201)


async def note_backup(context: Context) -> Response:
    request = context.request.json(DeploymentBackup)
    return json_response(await context.store.update(lambda tx: history.note_backup(tx, context.term, request)))


async def check_site(context: Context) -> Response:
    question = context.request.json(SiteQuestion)
    return json_response(await context.manager.site_checks.ask(context.store, context.term, question))


async def end(context: Context) -> Response:
    ending = context.request.json(Ending)
    if ending.allowed:
        await context.store.update(lambda tx: history.note_allowed(tx, context.term, ending.allowed))
    if ending.failed_images:
        await context.store.update(lambda tx: history.note_failed_images(tx, context.term, ending.failed_images))
    return json_response(await _finish(context.store, context.term, ending.result, ending.whole, ending.aftermath))


async def _finish(
    store: Store, id_: str, result: DeploymentResult, whole: bool = False, aftermath: Aftermath | None = None
) -> Deployment:
    view = await store.read()
    if result in history.RESTORABLE:
        entry = history.find(view, id_)
        left = find_leftovers(view, entry)
        aftermath = None if left is None else Aftermath.MIXED
        services = [it for it in history.services_of(view, entry.stack) if it.spec.name not in (left or {})]
        writes = [partial(history.keep, id_, service) for service in services]
        writes += [partial(history.keep_again, id_, kept) for kept in (left or {}).values() if kept]
        await asyncio.gather(*map(store.update, writes))
    return await store.update(lambda tx: history.finish(tx, id_, result, whole, aftermath))


async def forget(context: Context) -> Response:
    await context.store.update(partial(_forget_stack, stack=_stack(context)))
    return EMPTY


def _forget_stack(tx: Tx, stack: str) -> None:
    variable_expiry.begin_expiry(tx, stack, is_removed=True)
    history.forget(tx, stack)
    end_records.forget_stack(tx, stack)
    maintenance.turn_off(tx, stack)
    log_purges.order_purge(tx, stack, RNG, forgotten=True)


async def purge_logs(context: Context) -> Response:
    await context.store.update(partial(log_purges.order_purge, stack=_stack(context), rng=RNG))
    return EMPTY


async def revive(context: Context) -> Response:
    name = context.request.json(Revival).name
    await context.store.update(lambda tx: secrets.revive(tx, context.term, name))
    return EMPTY
