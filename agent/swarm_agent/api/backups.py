"""The API calls of backups, restores and recoveries. model/backup/backup_api.py lists them."""

from __future__ import annotations

import time

from swarm_agent.manager.backups import (
    cluster_state,
    findings,
    jobs,
    notes,
    replication,
    restores,
    search,
    set_restores,
    sets,
)
from swarm_agent.manager.backups import recovery as recoveries
from swarm_agent.manager.backups.cluster_state import find_subject
from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.predicates import is_drained
from swarm_agent.manager.volumes import starts
from swarm_agent.manager.volumes.records import data_is_lost, find_volume, refuse_second_writer
from swarm_agent.model import times
from swarm_agent.model.backup.backup_api import (
    BackupRequest,
    Backups,
    RefreshRequest,
    Started,
    StatePlanRequest,
    VolumeRestoreRequest,
)
from swarm_agent.model.backup.backups import STATE, BackupCause, BackupState
from swarm_agent.model.errors import BadRequest, Conflict
from swarm_agent.store.tx import Tx

from . import state_password
from .backup_expiry import predict_expiry
from .context import Context
from .message import Response, json_response
from .objects import RNG


async def inspect(context: Context) -> Response:
    view = await context.store.read()
    volume = find_subject(view, context.term)
    state = view.get(BackupState, volume.id)
    waits = starts.waits(view, volume, times.now())
    if state is None:
        bare = Backups(volume=volume.name, generation=volume.generation, waits=waits)
        return json_response(bare)
    known = [*state.snapshots, *findings.list_outside_backups(view, state, volume)]
    newest = findings.find_newest_backup(state, volume, known)
    answer = Backups(
        volume=volume.name,
        repository=f"{state.plan.repository}/{volume.name}",
        series=state.series,
        generation=volume.generation,
        health=assess_backups(view, volume.id, time.time_ns()),
        job=search.describe_job(state),
        outcomes=state.outcomes,
        snapshots=state.snapshots,
        elsewhere=findings.list_outside_backups(view, state, volume),
        notes=notes.collect_notes(view, state, volume),
        newest=newest.id if newest is not None else "",
        listed_at=state.listed_at,
        copies=state.copies,
        waits=waits,
        partners=[partner.name for _, partner in sets.list_partners(view, volume)],
        mix=sets.describe_present_mix(view, state, volume),
        skipped=findings.describe_newer(view, state, volume),
        expiring=predict_expiry(view, volume, times.now()) if context.request.flag("expiring") else {},
        keep=state.plan.keep,
        former_keep=state.former_keep,
    )
    return json_response(answer)


async def back_up(context: Context) -> Response:
    request = context.request.json(BackupRequest)

    def start(tx: Tx) -> Started:
        volume = find_subject(tx, context.term)
        use = cluster_state.list_coverages(tx).get(volume.name)
        hold = request.hold[:64]
        return jobs.start_backup(
            tx, volume, use, RNG, BackupCause.MANUAL, init=request.init, expire_now=request.expire_now, hold=hold
        )

    return json_response(await context.store.update(start))


async def cancel(context: Context) -> Response:
    await context.store.update(lambda tx: jobs.cancel_job(tx, find_subject(tx, context.term)))
    return json_response({})


async def refresh(context: Context) -> Response:
    request = context.request.json(RefreshRequest)
    if context.term == STATE and request.node:
        raise BadRequest(
            "only a manager may read the state backups, because their password opens all secrets; omit the node"
        )

    def start(tx: Tx) -> Started:
        volume = find_subject(tx, context.term)
        begin = search.start_search if data_is_lost(tx, volume) else jobs.start_listing
        return begin(tx, volume, restores.choose_reader(tx, volume, request.node), RNG)

    return json_response(await context.store.update(start))


async def restore(context: Context) -> Response:
    request = context.request.json(VolumeRestoreRequest)

    def start(tx: Tx) -> Started:
        volume = find_volume(tx, context.term)
        if not request.to:
            refuse_second_writer(tx, volume.name, context.manager.liveness)
        return set_restores.start_restore(tx, volume, request, RNG)

    return json_response(await context.store.update(start))


async def recovery(context: Context) -> Response:
    view = await context.store.read()
    target = context.request.query.get("node", "")
    allow_mix = context.request.flag("allow_mix")
    plan = recoveries.plan_recovery(view, context.term, target, time.time_ns(), allow_mix=allow_mix)
    for entry in plan:
        refuse_second_writer(view, entry.volume, context.manager.liveness)
    return json_response(plan)


async def plan_state(context: Context) -> Response:
    labels = context.request.json(StatePlanRequest).labels
    await context.store.update(lambda tx: state_password.set_plan(tx, cluster_state.read_state_plan(tx, labels)))
    return json_response({})


async def handover(context: Context) -> Response:
    view = await context.store.read()
    node = find_node(view, context.term)
    if (left := replication.list_pending_handovers(view, node.id)) and not is_drained(node):
        raise Conflict(f"node {context.term} keeps {', '.join(left)} until it is drained")
    return json_response(left)
