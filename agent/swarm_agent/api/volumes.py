"""The API calls of managed volumes. model/volume/volume_api.py lists them."""

from __future__ import annotations

import time

from msgspec.structs import replace

from swarm_agent.manager.backups import cluster_state, former_data, offsite_health, places
from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.manager.control import default_plans
from swarm_agent.manager.control.backup_plans import Coverage
from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.proofs import schedule
from swarm_agent.manager.volumes import commands, listing, unmanaged
from swarm_agent.manager.volumes.records import find_volume, refuse_second_writer
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.backup.offsite import OffsiteHealth
from swarm_agent.model.backup.proofs import ProofHealth
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volume_api import (
    AdoptRequest,
    DataWarning,
    MoveRequest,
    OffsiteInfo,
    ProofInfo,
    VolumeInfo,
)
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader, View

from .context import Context
from .message import EMPTY, Response, json_response
from .objects import RNG


async def list_volumes(context: Context) -> Response:
    view = await context.store.read()
    uses = cluster_state.list_coverages(view)
    return json_response([_with_backup(view, info, uses) for info in listing.listing(view)])


async def inspect(context: Context) -> Response:
    view = await context.store.read()
    return json_response(_with_backup(view, listing.describe(view, find_volume(view, context.term))))


def _with_backup(view: View, info: VolumeInfo, uses: dict[str, Coverage] | None = None) -> VolumeInfo:
    now = time.time_ns()
    found, state = assess_backups(view, info.id, now), view.get(BackupState, info.id) or BackupState()
    uses = cluster_state.list_coverages(view) if uses is None else uses
    plan = uses[info.name].plan if info.name in uses else None
    if plan is None and not info.services and (default := default_plans.find_setting(view)):  # as after `down`
        plan = state.plan if state.plan.password_secret == default.password_secret else None
    info = replace(
        info,
        backup_method="" if plan is None else "dump" if plan.command else "files",
        last_backup=found.last_time,
        backup_problem=found.problem,
        backup_warning=found.warning,
        backup_passwords=state.passwords,
        backup_keys=state.plan.keys_secret if state.passwords else "",
        proof=_proof(schedule.health(view, info.id, now, uses)),
        offsite=_offsite(offsite_health.assess_copy(view, info.id, now)),
    )
    return _with_move_warning(view, info)


def _proof(found: ProofHealth) -> ProofInfo | None:
    if found.state == "none":
        return None
    if (last := found.proven) is None:
        return ProofInfo(state=found.state, problem=found.problem)
    return ProofInfo(
        state=found.state,
        problem=found.problem,
        proven_at=last.ended_at,
        backup=last.snapshot.id if last.snapshot is not None else "",
        verdict=last.verdict,
        restore_seconds=last.restore_seconds,
    )


def _offsite(found: OffsiteHealth) -> OffsiteInfo | None:
    if found.state == "uncovered":
        return None
    return OffsiteInfo(state=found.state, problem=found.problem, last_backup=found.last_time)


def _with_move_warning(view: Reader, info: VolumeInfo) -> VolumeInfo:
    state = view.get(BackupState, info.id)
    return replace(info, move_warning=places.describe_left_backups(state, info.name, info.hostname)) if state else info


async def move(context: Context) -> Response:
    node = context.request.json(MoveRequest).node
    info = await context.store.update(
        lambda tx: _with_move_warning(tx, listing.describe(tx, commands.request_move(tx, context.term, node, RNG)))
    )
    return json_response(info)


async def cancel_move(context: Context) -> Response:
    info = await context.store.update(lambda tx: listing.describe(tx, commands.cancel_move(tx, context.term)))
    return json_response(info)


async def adopt(context: Context) -> Response:
    request = context.request.json(AdoptRequest)

    def write(tx: Tx) -> VolumeInfo:
        refuse_second_writer(tx, context.term, context.manager.liveness)
        return listing.describe(tx, former_data.adopt_volume(tx, context.term, request, RNG))

    return json_response(await context.store.update(write))


async def remove(context: Context) -> Response:
    keep_data = context.request.strict_flag("keep_data")  # a misspelled value must not delete the data
    await context.store.update(lambda tx: commands.remove(tx, context.term, keep_data=keep_data))
    return EMPTY


async def list_warnings(context: Context) -> Response:
    view, node = await context.store.read(), context.request.query.get("node", "")
    if node:
        found = find_node(view, node)
        return json_response(unmanaged.drain_warnings(view, found.id) + _backups_on(view, found))
    return json_response(unmanaged.all_warnings(view))


def _backups_on(view: View, node: Node) -> list[DataWarning]:
    host, warnings = node.description.hostname, []
    for volume in sorted(view.all(Volume), key=lambda it: it.name):
        state = view.get(BackupState, volume.id)
        if state is not None and (text := places.describe_lost_backups(state, volume.name, host)):
            warnings.append(DataWarning(volume=volume.name, node_id=node.id, hostname=host, text=text, backups=True))
    return warnings
