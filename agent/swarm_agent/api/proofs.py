"""The API calls of the proofs of backups. model/backup/proofs.py lists them."""

from __future__ import annotations

import time

from swarm_agent.manager.backups.cluster_state import find_subject
from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.proofs import runs, schedule
from swarm_agent.model.backup.backup_api import Started
from swarm_agent.model.backup.proofs import ProofRequest
from swarm_agent.store.tx import Tx

from .context import Context
from .message import Response, json_response
from .objects import RNG


async def inspect(context: Context) -> Response:
    view = await context.store.read()
    return json_response(schedule.health(view, find_subject(view, context.term).id, time.time_ns()))


async def start(context: Context) -> Response:
    request = context.request.json(ProofRequest)

    def begin(tx: Tx) -> Started:
        node = find_node(tx, request.node) if request.node else None
        return runs.start(tx, find_subject(tx, context.term), RNG, node)

    return json_response(await context.store.update(begin))


async def cancel(context: Context) -> Response:
    await context.store.update(lambda tx: runs.cancel(tx, find_subject(tx, context.term)))
    return json_response({})
