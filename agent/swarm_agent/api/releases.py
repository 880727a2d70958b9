"""The API calls of releases. model/stack/releases.py lists them."""

from __future__ import annotations

import asyncio
import contextlib
from weakref import WeakValueDictionary

from msgspec.structs import replace

from swarm_agent.access.calls import administrators_only, require_stack
from swarm_agent.manager.releases import arrival, records
from swarm_agent.model.errors import BadRequest, ClusterError, Forbidden
from swarm_agent.model.stack.access import Grant
from swarm_agent.model.stack.deployments import KeptBlob
from swarm_agent.model.stack.releases import (
    Cancellation,
    Release,
    ReleasePhase,
    ReleaseResult,
    StepAction,
    StepSpec,
    Submission,
)
from swarm_agent.store.view import Change
from swarm_agent.system.background import is_set_within
from swarm_client.rules.grants import ACCESS

from .context import Context
from .keyed.volumes import require_volume
from .message import EMPTY, Response, json_response
from .objects import RNG
from .validation import Proposal, Proposals, list_rejections

LONGEST_WAIT = 1.0  # seconds for a newer report
_ARRIVALS: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
"""By the id of a release. A client's repetition can overlap its first request, and waits for it."""


async def submit(context: Context) -> Response:
    """The leader writes a key's release with its own rights, and checks each step against the key's grant."""
    request, store, key, grant = context.request.json(Submission), context.manager.store, context.key, None
    arrival.check_submission(request)
    if key is not None:
        require_stack(key, request.stack)
        for step in request.steps:
            if step.action in (StepAction.DOWNLOAD, StepAction.RESTORE):
                raise administrators_only(key, "restoring a volume")
            if step.action is StepAction.ADOPT:
                require_volume(key, store.view(), step.name)
        request = replace(request, user=context.request.caller)
        grant = Grant(role=key.grant.role, stacks=key.grant.stacks, allow=key.grant.allow)
    async with _ARRIVALS.setdefault(request.id, asyncio.Lock()):
        release = await _accept(context, request, grant)
    return json_response(release.to_report(), status=201)


async def _accept(context: Context, request: Submission, grant: Grant | None) -> Release:
    store = context.manager.store
    release = await arrival.receive(store, request, grant)
    steps = records.list_steps(store.view(), release, 0)
    if release.phase is ReleasePhase.ARRIVING and len(steps) == request.total:
        try:
            _require_rights(context, [it.step for it in steps])
            release = await arrival.open_release(store, request, RNG)
        except (BadRequest, Forbidden) as refusal:
            await _drop(context, release.id, str(refusal))
            raise
    return release


def _require_rights(context: Context, steps: list[StepSpec]) -> None:
    """Refuse a key's release before its first change, if a later one would be refused. Raises Forbidden."""
    changes = [proposal for step in steps if (proposal := _to_proposal(step))] if context.key is not None else []
    for rejection in list_rejections(context, Proposals(changes=changes)):
        if rejection.kind == ACCESS.name:
            raise Forbidden(f"{rejection.message}; nothing was changed")


def _to_proposal(step: StepSpec) -> Proposal | None:
    if step.action is StepAction.REVIVE:
        return Proposal(revive=KeptBlob(kind=step.kind, id=step.target, name=step.name))
    if step.action is StepAction.REMOVE and step.kind == "service":
        return Proposal(remove_service=step.target)
    if step.action is StepAction.DECLARE or (step.action is StepAction.CREATE and not step.target):
        return Proposal(network=step.network, secret=step.secret, config=step.config, service=step.service)
    return None


async def _drop(context: Context, id_: str, cause: str) -> None:
    with contextlib.suppress(ClusterError):  # the leader drops it later
        await context.manager.store.update(
            lambda tx: records.abort(tx, records.find(tx, id_), cause, ReleaseResult.FAILED)
        )


async def list_releases(context: Context) -> Response:
    if not (stack := context.request.query.get("stack")):
        raise BadRequest("name the stack with ?stack=NAME")
    return json_response([release.to_report() for release in records.of_stack(await context.store.read(), stack)])


async def inspect(context: Context) -> Response:
    release = records.find(await context.store.read(), context.term)
    if context.request.query.get("after") == str(release.version.index):
        changed = asyncio.Event()

        def notice(changes: list[Change]) -> None:
            if any(change.kind is Release and change.id == release.id for change in changes):
                changed.set()

        unsubscribe = context.manager.store.subscribe(notice)
        try:
            await is_set_within(changed, LONGEST_WAIT)
        finally:
            unsubscribe()
    return json_response(records.find(context.store.view(), context.term).to_report())


async def cancel(context: Context) -> Response:
    request = context.request.json(Cancellation)
    request = request if context.key is None else replace(request, user=context.request.caller)
    release = records.find(await context.store.read(), context.term)  # a key sees only those of its stacks
    cancelled = await context.manager.store.update(lambda tx: records.cancel(tx, release.id, request))
    return json_response(cancelled.to_report())


async def acknowledge(context: Context) -> Response:
    release = records.find(await context.store.read(), context.term)
    await context.manager.store.update(lambda tx: records.acknowledge(tx, release.id))
    return EMPTY
