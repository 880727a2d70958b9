"""Lists the runs of a job, and runs it now. The functions raise ClientError."""

from __future__ import annotations

from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.parts import labels_of, runs_as_job
from ..api.polling import FOREVER, Tell, ignore, poll, read_patiently
from ..api.schema import JobRuns, ListedRun, Service

SUCCEEDED = "succeeded"
_OPEN = ("running", "retrying")
_JOBS = "/swarm-agent/v1/jobs"


def is_job(service: Service) -> bool:
    """Return whether a service is a job with recorded runs. The job of a one-off command is not."""
    return "swarm.run.of" not in labels_of(service) and runs_as_job(service["Spec"])


def is_scheduled(service: Service) -> bool:
    """Return whether a service is a job that runs on a schedule."""
    return "swarm.job.cron" in labels_of(service)


def read_runs(client: Client, name: str) -> JobRuns:
    """Return a job with its runs, oldest first."""
    job: JobRuns = client.get(join_path(_JOBS, name, "runs"))
    return job


def require_idle(client: Client, name: str, remedy: str) -> None:
    """Refuse a service that is no job, and a job whose run has not ended."""
    for run in read_runs(client, name)["Runs"]:
        if run["Result"] in _OPEN:
            raise ClientError(f"run {run['Number']} of {name} is still {run['Result']}", remedy=remedy)


def start_run(client: Client, name: str, *, replace: bool = False) -> int:
    """Start a run and return its number. With `replace`, it ends an active one."""
    return int(client.post(join_path(_JOBS, name, "runs"), replace=replace or None)["Number"])


def await_run(client: Client, name: str, number: int, timeout: float = FOREVER, tell: Tell = ignore) -> ListedRun:
    """Return a run when it has ended. If its restart policy never gives up, return it after its first failure."""
    told = ""
    for _waited in poll(timeout, 0.5):
        job = read_patiently(lambda: read_runs(client, name), "the run continues")
        run = next((it for it in job["Runs"] if it["Number"] == number), None)
        if run is None:
            raise ClientError(f"run {number} of {name} was replaced by a later one")
        if run["Result"] not in _OPEN or (run["Result"] == "retrying" and job["RetriesForever"]):
            return run
        if run["Text"] not in ("", told):
            told = run["Text"]
            tell(f"An attempt {told}" if run["Result"] == "retrying" else f"Waiting: {told}")
    raise ClientError(f"run {number} of {name} has not ended after {timeout:g} s; it continues")


def require_success(name: str, run: ListedRun) -> None:
    """Raise the cause of a run that has not succeeded."""
    if run["Result"] == SUCCEEDED:
        return
    where = f" on {run['Host']}" if run["Host"] else ""
    cause = f"run {run['Number']} of {name}{where} {run['Text']}"
    if run["Result"] == "retrying":
        cause += "; the cluster retries it forever, unless deploy.restart_policy has max_attempts"
    raise ClientError(cause, remedy=run["Remedy"])
