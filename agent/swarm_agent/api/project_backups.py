"""The API calls of a project's backups. model/backup/project_backups.py lists them."""

from __future__ import annotations

import time

from swarm_agent.manager.backups import cluster_state, projects, set_restores
from swarm_agent.manager.backups.project_reports import describe_project
from swarm_agent.manager.backups.unprotected import list_unprotected
from swarm_agent.manager.control import levels
from swarm_agent.model.backup.backup_api import Started, VolumeRestoreRequest
from swarm_agent.model.backup.project_backups import ProjectBackupRequest, ProjectRestoreRequest
from swarm_agent.model.errors import NotFound
from swarm_agent.model.levels import V0_11
from swarm_agent.store.tx import Tx

from .context import Context
from .message import Response, json_response
from .objects import RNG


async def inspect(context: Context) -> Response:
    view = await context.store.read()
    return json_response(describe_project(view, context.term, cluster_state.list_coverages(view), time.time_ns()))


async def list_unprotected_data(context: Context) -> Response:
    view = await context.store.read()
    return json_response(list_unprotected(view, cluster_state.list_coverages(view)))


async def back_up(context: Context) -> Response:
    request, stack = context.request.json(ProjectBackupRequest), context.term

    def start(tx: Tx) -> Started:
        levels.require(tx, V0_11, "the backup of a project")
        uses = cluster_state.list_coverages(tx)
        members = projects.choose_members(tx, stack, uses)
        if request.only_prepares:
            return projects.start_preparation(tx, members, RNG)
        return projects.start_backup(tx, stack, members, uses, RNG)

    return json_response(await context.store.update(start))


async def check_restore(context: Context) -> Response:
    wanted, view = context.request.json(ProjectRestoreRequest).backup, await context.store.read()
    for found in projects.list_sets(view, context.term, cluster_state.list_coverages(view)):
        if projects.pick_snapshot(found).job == wanted:
            requests = {name: VolumeRestoreRequest(snapshot=snapshot.id) for name, snapshot in found.items()}
            return json_response(list(set_restores.start_downloads(context.store.draft(), requests, "", RNG).values()))
    raise NotFound(f"stack {context.term} has no complete backup {wanted[:64]}", remedy="see swarm backup ls")
