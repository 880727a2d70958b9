"""`swarm ls`: the stacks of the cluster."""

from __future__ import annotations

from swarm_client.api.answers import Json
from swarm_client.api.client import Client
from swarm_client.deploy.scaling import read_replicas
from swarm_client.resources.cluster import count_running_tasks
from swarm_client.resources.patch import labels_of, read
from swarm_client.resources.stack import NAMESPACE

from .arguments import Commands, add_format, add_needless, add_verb
from .output import Output


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "ls", ls, "list the cluster's stacks")
    add_needless(parser, "-a", "--all")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only the names")
    add_format(parser)


def ls(client: Client, output: Output, quiet: bool, form: str) -> None:
    """List the stacks that have services, with their running and desired tasks. `swarm ps -p NAME` shows one stack."""
    stacks: dict[str, list[Json]] = {}
    services = client.get("/services", status=True)
    running = count_running_tasks(client, services)
    for service, count in zip(services, running, strict=True):
        if name := labels_of(service).get(NAMESPACE):
            stacks.setdefault(name, []).append({**service, "Running": count})
    rows = [_row(name, stacks[name]) for name in sorted(stacks)]
    if quiet:
        for row in rows:
            output.line(row["Name"])
    elif form == "json":
        output.json(rows)
    else:
        output.table(("NAME", "SERVICES", "TASKS", "STOPPED"), map(_cells, rows))


def _row(name: str, services: list[Json]) -> Json:
    specs = [service["Spec"] for service in services]
    lasting = [service for service in services if "JobStatus" not in service]
    return {
        "Name": name,
        "Services": len(services),
        "Running": sum(service["Running"] for service in lasting),
        "Desired": sum(read(service, "ServiceStatus.DesiredTasks") or 0 for service in lasting),
        "Stopped": sorted(spec["Name"].removeprefix(f"{name}_") for spec in specs if read_replicas(spec) == 0),
    }


def _cells(row: Json) -> tuple[object, ...]:
    return row["Name"], row["Services"], f"{row['Running']}/{row['Desired']}", ", ".join(row["Stopped"])
