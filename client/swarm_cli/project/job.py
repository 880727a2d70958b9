"""`swarm job`: the runs of a project's jobs."""

from __future__ import annotations

from swarm_cli.arguments import Commands, add_format, add_services, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_cli.verbs import add_group
from swarm_client.api.errors import ApiError, ClientError, NoAnswer
from swarm_client.api.polling import FOREVER
from swarm_client.api.schema import ListedRun
from swarm_client.resources import jobs
from swarm_client.resources.ends import LAST_LINES
from swarm_client.resources.logs import read_last_lines
from swarm_client.rules.words import format_age, format_stamp

from .stack import Stack

NEWEST = 10  # runs of a job that the table always has


def add_commands(commands: Commands) -> None:
    verbs = add_group(commands, "job", "list the runs of the project's jobs, or start one")
    listing = add_verb(verbs, "ls", list_runs, "list the last runs")
    add_services(listing)
    listing.add_argument("-a", "--all", dest="is_all", action="store_true", help="also list older runs that succeeded")
    add_format(listing)
    running = add_verb(verbs, "run", run_job, "run a job now")
    running.add_argument("service", metavar="SERVICE", help="the service's name in the compose file")
    running.add_argument("-d", "--detach", action="store_true", help="do not wait for the result")
    running.add_argument("--replace", action="store_true", help="first stop a run that is still active")
    running.add_argument(
        "--timeout", type=positive, metavar="SECONDS", help="maximum time to wait (default: until the run ends)"
    )
    running.set_defaults(interrupted="A run that has started continues in the cluster; see `swarm job ls`.")


def list_runs(session: Session, output: Output, services: list[str], is_all: bool, form: str) -> None:
    """List the last ten runs of each job, and the earlier ones that did not succeed, oldest first.

    `swarm logs --task TASK` shows the log of a run.
    """
    stack = Stack(session)
    try:
        chosen = [it for it in stack.services(services) if services or jobs.is_job(it)]
    except (ApiError, NoAnswer):
        raise
    except ClientError as error:
        raise ClientError(error.reason, remedy="`swarm explain JOB` lists the runs of a removed job") from None
    found = {stack.short(it): jobs.read_runs(stack.client, it["ID"]) for it in chosen}
    for job in found.values():
        job["Runs"] = job.pop("FormerRuns") + job["Runs"]
    if form == "json":
        output.json([{"Service": name, **job} for name, job in found.items()])
        return
    rows = []
    for name, job in found.items():
        older = [run for run in job["Runs"][:-NEWEST] if is_all or run["Result"] != jobs.SUCCEEDED]
        rows += [(name, *_make_cells(run)) for run in (*older, *job["Runs"][-NEWEST:])]
    if rows:
        output.table(("JOB", "RUN", "STARTED", "DURATION", "RESULT", "HOST", "TASK", "CAUSE"), rows)
    else:
        output.aside("No run is recorded" if found else f"There are no jobs in {stack}")
    for name, job in found.items():
        if job["NextAt"]:
            output.aside(f"{name} runs next at {format_stamp(job['NextAt'])} ({job['Schedule']})")


def _make_cells(run: ListedRun) -> tuple[object, ...]:
    notes = [run["Text"], run["Remedy"]] if run["Result"] != jobs.SUCCEEDED or run["Remedy"] else []
    if run["Count"] > 1:
        notes.append(f"the last of {run['Count']} since {format_stamp(run['FirstTime'])}")
    number, duration = ("-", "-") if run["Number"] is None else (run["Number"], format_age(run["Seconds"]))
    cause = "; ".join(filter(None, notes))
    return number, format_stamp(run["StartedAt"]), duration, run["Result"], run["Host"], run["TaskID"][:12], cause


def run_job(session: Session, output: Output, service: str, detach: bool, replace: bool, timeout: int | None) -> None:
    """Run a job as it is deployed, wait until it finishes, and print its last log lines. Its schedule is unchanged.

    The exit code is 0 if the run has succeeded, and 1 otherwise.
    """
    stack = Stack(session)
    name = stack.services([service])[0]["Spec"]["Name"]
    if not replace:
        jobs.require_idle(stack.client, name, "wait until the run finishes, or stop it with --replace")
    number = jobs.start_run(stack.client, name, replace=replace)
    output.line(f"Started run {number} of {service} in {stack}")
    if detach:
        return
    run = jobs.await_run(stack.client, name, number, timeout or FOREVER, output.aside)
    found = read_last_lines(stack.client, stack.name, [run["TaskID"]], LAST_LINES)
    lines = found.by_task.get(run["TaskID"], [])
    for line in lines:
        output.line(f"| {line}")
    if len(lines) >= LAST_LINES:
        output.aside(f"For all lines, run `swarm logs --task {run['TaskID'][:12]}`")
    output.warn(found.notices)
    jobs.require_success(service, run)
    if run["Remedy"]:
        output.warn([f"run {number} {run['Text']}; {run['Remedy']}"])
    output.line(f"Run {number} succeeded after {format_age(run['Seconds'])}")
