"""The API calls about the ends of tasks and the runs of jobs. model/service/ends.py lists them."""

from __future__ import annotations

import time
from functools import partial

from swarm_agent.manager import job_runs
from swarm_agent.manager.ends.words import describe_task_end
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.runs import stack_in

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


async def list_runs(context: Context) -> Response:
    view = await context.store.read()
    return json_response(job_runs.list_runs(view, job_runs.find_job(view, context.term), time.time_ns()))


async def start_run(context: Context) -> Response:
    job = job_runs.find_job(await context.store.read(), context.term)
    start = partial(job_runs.start_run, term=job.id, replaces=context.request.flag("replace"))
    return json_response({"Number": await context.store.update(start)}, status=201)
