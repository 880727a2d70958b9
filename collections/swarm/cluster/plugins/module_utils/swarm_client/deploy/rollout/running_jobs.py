"""Finds the jobs of a stack that still run. One may be a migration that is half done, so only the user ends it."""

from __future__ import annotations

from ...api.client import Client
from ...api.objects import list_services, list_tasks
from ...api.schema import Service
from ...resources import jobs
from ...rules.job_labels import describe_left_job
from ...rules.remedies import Action
from ..state import make_stack_filter

STARTED = ("starting", "running")
UNENDED = ("new", "pending", "assigned", "accepted", "preparing", "ready", *STARTED)


def may_be_migration(service: Service) -> bool:
    """Return whether a service is a job that deployments run."""
    return jobs.is_job(service) and not jobs.is_scheduled(service)


def is_running(client: Client, job: Service, states: tuple[str, ...] = STARTED) -> bool:
    """Return whether a container of the job runs, and is meant to. Raises ClientError."""
    tasks = list_tasks(client, filters={"service": {job["ID"]: True}})
    started = (task for task in tasks if task["Status"]["State"] in states)
    return any(task["DesiredState"] in ("running", "complete") for task in started)


def advise_end(stack: str, name: str) -> str:
    """Return how to end the job with this name in the cluster."""
    return str(Action.END_JOB(f"-p {stack} {name.removeprefix(f'{stack}_')}"))


def describe_running_jobs(client: Client, stack: str, states: tuple[str, ...] = STARTED) -> list[str]:
    """Return a line for each job that still runs, with the command that ends it. Raises ClientError."""
    candidates = filter(may_be_migration, list_services(client, filters=make_stack_filter(stack)))
    names = sorted(job["Spec"]["Name"] for job in candidates if is_running(client, job, states))
    return [f"job {name} still runs: {describe_left_job(advise_end(stack, name))}." for name in names]
