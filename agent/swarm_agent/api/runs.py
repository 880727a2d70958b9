"""The API calls of runs. model/service/runs.py lists them."""

from __future__ import annotations

from functools import partial

from swarm_agent.manager.control import runs
from swarm_agent.model.service.runs import RunRequest

from .context import Context
from .message import EMPTY, Response, json_response
from .objects import RNG, change


async def create(context: Context) -> Response:
    request = context.request.json(RunRequest)
    job, warnings = await context.store.update(lambda tx: runs.create(tx, request, RNG))
    return json_response({"ID": job.id, "Name": job.spec.name, "Warnings": warnings}, status=201)


start = change(partial(runs.renew, start=True), EMPTY)
renew = change(partial(runs.renew, start=False), EMPTY)
