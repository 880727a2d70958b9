"""Finds the jobs of a stack that still run. One may be a migration that is half done, so only the user ends it."""

from __future__ import annotations

from ...api.client import Client
from ...api.objects import list_services, list_tasks
from ...api.schema import Service, Task
from ...resources import jobs
from ...rules.job_labels import describe_left_job
from ...rules.remedies import Action
from ..state import State, make_stack_filter

STARTED = ("starting", "running")
UNENDED = ("new", "pending", "assigned", "accepted", "preparing", "ready", *STARTED)


def is_migrating(service: Service, tasks: list[Task], states: tuple[str, ...] = STARTED) -> bool:
    """Return whether a service is a job that deployments run, and a container of it runs and is meant to."""
    started = (task for task in tasks if task["Status"]["State"] in states)
    is_running = any(task["DesiredState"] in ("running", "complete") for task in started)
    return is_running and jobs.is_job(service) and not jobs.is_scheduled(service)


def list_running_jobs(state: State, states: tuple[str, ...] = STARTED) -> list[str]:
    """Return the full names of the stack's jobs that still run."""
    return sorted(name for name, it in state.services.items() if is_migrating(it, state.list_tasks(it), states))


def advise_end(stack: str, name: str) -> str:
    """Return how to end the job with this name in the cluster."""
    return str(Action.END_JOB(f"-p {stack} {name.removeprefix(f'{stack}_')}"))


def describe_running_jobs(client: Client, stack: str) -> list[str]:
    """Return a line for each job that still runs, with the command that ends it. Raises ClientError."""
    own = make_stack_filter(stack)
    state = State(stack, all_services=list_services(client, filters=own), tasks=list_tasks(client, filters=own))
    return [
        f"job {name} still runs: {describe_left_job(advise_end(stack, name))}." for name in list_running_jobs(state)
    ]
