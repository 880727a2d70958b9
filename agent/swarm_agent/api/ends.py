"""The API calls about the ends of tasks and the runs of jobs. model/service/ends.py lists them."""

from __future__ import annotations

import re
import time
from functools import partial

from swarm_agent.manager import job_runs
from swarm_agent.manager.ends.kills import list_kills
from swarm_agent.manager.ends.words import describe_task_end
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.times import SECOND

from .context import Context
from .message import Response, json_response


async def list_causes(context: Context) -> Response:
    """Without a stack, list those of the services that have none."""
    view, stack = await context.store.read(), context.request.query.get("stack", "")
    causes = {}
    for service in view.all(Service):
        if stack_in(service.spec.labels) == stack:
            causes.update({task.id: describe_task_end(task) for task in view.find(Task, service_id=service.id)})
    return json_response({task_id: text for task_id, text in causes.items() if text})


async def list_recent_kills(context: Context) -> Response:
    """The client says how long ago its command began, because its clock may differ."""
    query = context.request.query
    if not re.fullmatch(r"[0-9]{1,8}(\.[0-9]+)?", seconds := query.get("seconds", "")):
        raise BadRequest("seconds must say how far to look back, such as 12.5")
    since_ns = time.time_ns() - int(float(seconds) * SECOND)
    return json_response(list_kills(await context.store.read(), query.get("stack", ""), since_ns))


async def list_runs(context: Context) -> Response:
    view = await context.store.read()
    return json_response(job_runs.list_runs(view, job_runs.find_job(view, context.term), time.time_ns()))


async def start_run(context: Context) -> Response:
    job = job_runs.find_job(await context.store.read(), context.term)
    start = partial(job_runs.start_run, term=job.id, replaces=context.request.flag("replace"))
    return json_response({"Number": await context.store.update(start)}, status=201)
