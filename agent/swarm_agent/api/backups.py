"""The routes of backups, restores and recoveries. model/backup_api.py lists them."""

from __future__ import annotations

import random
import time

from swarm_agent.manager.backups import jobs, restores
from swarm_agent.manager.backups.health import health
from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.volumes.records import find_volume
from swarm_agent.model.backup_api import BackupRequest, Backups, RefreshRequest, Started, VolumeRestoreRequest
from swarm_agent.model.backups import BackupState
from swarm_agent.store.tx import Tx

from .context import Context
from .message import Response, json_response

_RANDOM = random.SystemRandom()


async def inspect(context: Context) -> Response:
    view = await context.store.read()
    volume = find_volume(view, context.term)
    state = view.get(BackupState, volume.id)
    if state is None:
        return json_response(Backups(volume=volume.name, generation=volume.generation))
    answer = Backups(
        volume=volume.name,
        repository=f"{state.plan.repository}/{volume.name}",
        series=state.series,
        generation=volume.generation,
        health=health(view, volume.id, time.time_ns()),
        job=state.job,
        outcomes=state.outcomes,
        snapshots=state.snapshots,
        listed_at=state.listed_at,
    )
    return json_response(answer)


async def back_up(context: Context) -> Response:
    request = context.request.json(BackupRequest)

    def start(tx: Tx) -> Started:
        volume = find_volume(tx, context.term)
        return jobs.start_backup(tx, volume, plans.uses(tx).get(volume.name), _RANDOM, init=request.init)

    return json_response(await context.store.update(start))


async def cancel(context: Context) -> Response:
    await context.store.update(lambda tx: jobs.cancel(tx, find_volume(tx, context.term)))
    return json_response({})


async def refresh(context: Context) -> Response:
    request = context.request.json(RefreshRequest)

    def start(tx: Tx) -> Started:
        volume = find_volume(tx, context.term)
        return jobs.start_listing(tx, volume, restores.reader(tx, volume, request.node), _RANDOM)

    return json_response(await context.store.update(start))


async def restore(context: Context) -> Response:
    request = context.request.json(VolumeRestoreRequest)
    started = await context.store.update(lambda tx: restores.start(tx, find_volume(tx, context.term), request, _RANDOM))
    return json_response(started)


async def recovery(context: Context) -> Response:
    view = await context.store.read()
    target = context.request.query.get("node", "")
    return json_response(restores.recovery(view, context.term, target, time.time_ns()))
