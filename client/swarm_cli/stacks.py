"""`swarm ls`: the stacks of the cluster."""

from __future__ import annotations

from swarm_client.api.answers import Json
from swarm_client.api.client import Client
from swarm_client.api.objects import list_services
from swarm_client.api.parts import labels_of
from swarm_client.api.schema import Service
from swarm_client.deploy.scaling import read_replicas
from swarm_client.resources.stack import NAMESPACE
from swarm_client.resources.typed_cluster import count_running_tasks

from .arguments import Commands, add_format, add_needless, add_verb
from .output import Output


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "ls", ls, "list the cluster's stacks")
    add_needless(parser, "-a", "--all")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only the names")
    add_format(parser)


def ls(client: Client, output: Output, quiet: bool, form: str) -> None:
    """List the stacks that have services, with their running and desired tasks. `swarm ps -p NAME` shows one stack."""
    stacks: dict[str, list[Service]] = {}
    services = list_services(client, status=True)
    counts = count_running_tasks(client, services)
    running = {service["ID"]: count for service, count in zip(services, counts, strict=True)}
    for service in services:
        if name := labels_of(service).get(NAMESPACE):
            stacks.setdefault(name, []).append(service)
    rows = [_row(name, stacks[name], running) for name in sorted(stacks)]
    if quiet:
        for row in rows:
            output.line(row["Name"])
    elif form == "json":
        output.json(rows)
    else:
        output.table(("NAME", "SERVICES", "TASKS", "STOPPED"), map(_cells, rows))


def _row(name: str, services: list[Service], running: dict[str, int]) -> Json:
    specs = [service["Spec"] for service in services]
    lasting = [service for service in services if "JobStatus" not in service]
    return {
        "Name": name,
        "Services": len(services),
        "Running": sum(running[service["ID"]] for service in lasting),
        "Desired": sum(service.get("ServiceStatus", {}).get("DesiredTasks", 0) for service in lasting),
        "Stopped": sorted(spec["Name"].removeprefix(f"{name}_") for spec in specs if read_replicas(spec) == 0),
    }


def _cells(row: Json) -> tuple[object, ...]:
    return row["Name"], row["Services"], f"{row['Running']}/{row['Desired']}", ", ".join(row["Stopped"])
