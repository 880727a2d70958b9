"""`swarm ps`: the tasks of a project."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from swarm_cli.arguments import Commands, add_format, add_services, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.answers import Json
from swarm_client.api.parts import image_of, node_state_of, ports_of
from swarm_client.api.schema import PortConfig, Service, Task, TaskStatus
from swarm_client.resources.ends import read_causes
from swarm_client.resources.publications import list_port_addresses

from .stack import Stack, age

_TITLES = ("NAME", "IMAGE", "HOST", "STATE", "SINCE", "PORTS", "ERROR")
_STATES = {"running": ("running",), "exited": ("complete", "failed", "shutdown", "rejected", "orphaned")}


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "ps", ps, "list the project's tasks on all hosts")
    add_services(parser)
    parser.add_argument("-a", "--all", dest="replaced", action="store_true", help="also list tasks that were replaced")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only the ids")
    parser.add_argument("--services", dest="only_services", action="store_true", help="print only the services")
    parser.add_argument("--status", choices=_STATES, help="only tasks in this state")
    add_format(parser)


def ps(session: Session, options: argparse.Namespace, output: Output) -> None:
    """List the project's tasks. A replica that does not run stays in the list, with its last error.

    The column CAUSE says why a task has ended, or why the replica's previous task has failed.
    """
    stack = Stack(session)
    services = stack.services(options.services, runs=True)
    tasks = stack.tasks(services)
    has_ends = any(it["Status"]["State"] in _STATES["exited"] or it["DesiredState"] == "shutdown" for it in tasks)
    causes = read_causes(stack.client, stack.name) if has_ends else {}
    rows = [row for service in services for row in _rows(stack, service, tasks, causes, options.replaced)]
    rows = [row for row in rows if not options.status or row["State"] in _STATES[options.status]]
    if options.quiet or options.only_services:
        for word in filter(None, dict.fromkeys(row["ID" if options.quiet else "Service"] for row in rows)):
            output.line(word)
    elif options.form == "json":
        output.json(rows)
    else:
        if any(row["Cause"] and row["State"] != "complete" for row in rows):
            output.table((*_TITLES, "CAUSE"), ((*_cells(row), row["Cause"]) for row in rows))
        else:
            output.table(_TITLES, map(_cells, rows))
        for line in stack.stopped(services):
            output.aside(line)


def _cells(row: Json) -> tuple[str, ...]:
    image, ports = row["Image"].partition("@")[0], ", ".join(row["Bindings"])
    state = "standby" if row["Standby"] else row["State"]
    return row["Name"], image, row["Host"], state, age(row["Since"]), ports, row["Error"]


def _rows(stack: Stack, service: Service, tasks: list[Task], causes: dict[str, str], replaced: bool) -> Iterator[Json]:
    own = [it for it in tasks if it["ServiceID"] == service["ID"]]
    slots: dict[str, list[Task]] = {}
    for task in sorted(own, key=lambda it: it.get("Slot", 0)):
        slots.setdefault(stack.label(service, task), []).append(task)
    for name, history in slots.items():
        error = next(filter(None, (it["Status"].get("Err") for it in history[:-3:-1])), "")
        crash = next((causes.get(it["ID"]) for it in history[-2:-1] if it["Status"]["State"] == "failed"), None)
        for task in reversed(history):
            row = _row(stack, service, name, task)
            inherited = f"the previous task {crash}" if crash and task is history[-1] and not replaced else ""
            row["Cause"] = causes.get(task["ID"], inherited)
            if task is history[-1] and row["State"] not in ("running", "complete"):
                row["Error"] = row["Error"] or error
            if replaced or task is history[-1] or row["State"] in ("running", "stopping"):
                yield row
    if not own:
        status: TaskStatus = {"State": "no tasks", "Timestamp": service["UpdatedAt"]}
        stand_in: Task = {"ID": "", "Spec": service["Spec"]["TaskTemplate"], "Status": status}
        yield _row(stack, service, stack.short(service), stand_in)


def _row(stack: Stack, service: Service, name: str, task: Task) -> Json:
    status, state = task["Status"], task["Status"]["State"]
    if state == "running" and node_state_of(stack.nodes.get(task["NodeID"], {})) in ("", "down"):
        state = "host down"
    elif state == "running" and task["DesiredState"] in ("shutdown", "remove"):
        state = "stopping"
    ports = [it for it in service.get("Endpoint", {}).get("Ports", []) if it.get("PublishMode") != "host"]
    ports += status.get("PortStatus", {}).get("Ports", [])
    return {
        "ID": task["ID"],
        "Name": name,
        "Service": stack.short(service),
        "Image": image_of({"TaskTemplate": task["Spec"]}),
        "Host": stack.host(task),
        "State": state,
        "Standby": state == "running" and bool(task.get("Standby")),
        "Since": status.get("Timestamp") or task["CreatedAt"],
        "Ports": [_mapping(port) for port in ports],
        "Bindings": [binding for port in ports for binding in _bindings(service, port)],
        "ExitCode": status.get("ContainerStatus", {}).get("ExitCode") if state in _STATES["exited"] else None,
        "Error": status.get("Err", ""),
        "Cause": "",
    }


def _mapping(port: PortConfig) -> str:
    return f"{port.get('PublishedPort', '')}->{port['TargetPort']}/{port['Protocol']}"


def _bindings(service: Service, port: PortConfig) -> list[str]:
    """The port after each address to which it is limited, or alone."""
    spec, mapping = service["Spec"], _mapping(port)
    if port.get("PublishMode") == "host":
        return [mapping]
    declared = {it.get("PublishedPort") for it in ports_of(spec)}
    as_declared: PortConfig = port if port.get("PublishedPort") in declared else {**port, "PublishedPort": 0}
    return [f"{address.strip()}:{mapping}" for address in list_port_addresses(spec, as_declared)] or [mapping]
