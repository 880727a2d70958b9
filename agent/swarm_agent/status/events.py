"""The page's event list, as plain sentences.

Most rows come from the cluster events that every manager already keeps. Moves and failures are derived from tasks,
which record why they were created. The results of deployments come from the stacks' histories.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarm_agent.manager.ends.words import describe_failure, describe_result
from swarm_agent.manager.events import Event
from swarm_agent.manager.orchestrator.tasks import Cause, age_order, histories, predecessors
from swarm_agent.model import times
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.store.view import Reader
from swarm_client.rules.words import format_count

from .deployments import has_history, name_deployment
from .schema import EventRow
from .services import host_name

_UPDATES = {
    "completed": "The update of {} is complete",
    "paused": "The update of {} was paused",
    "rollback_started": "{} is being rolled back",
    "rollback_paused": "The rollback of {} was paused",
    "rollback_completed": "{} was rolled back",
}
_AVAILABILITY = {"active": "{} accepts tasks again", "pause": "{} was paused", "drain": "{} was drained"}
_MOVES = {
    Cause.NODE_LOST: "given up on {} because the host was lost",
    Cause.ENGINE_SILENT: "given up on {} because its engine was shutting down or did not answer",
    Cause.DRAIN: "stopped on {} because the host was drained",
    Cause.REBALANCE: "moved away from {} to balance the hosts",
}
"""A row is written before the new task has a host, and only a rebalancing knows that it will find one."""
_REPORTED = (*_MOVES, Cause.RESTART)


def rows_of_event(view: Reader, event: Event) -> list[EventRow]:
    """The rows for one cluster event (manager/events.py)."""
    actor, kind = event["Actor"], event["Type"]
    moment = times.rfc3339(event["timeNano"])
    service = actor["ID"] if kind == "service" else ""
    node = actor["ID"] if kind == "node" else ""
    about = dict(actor["Attributes"])
    if (
        about.get("updatestate.new") == "completed"
        and (found := view.get(Service, service))
        and has_history(view, found)
    ):
        del about["updatestate.new"]  # the release may still fail, and its way back is an update too
    return [
        EventRow(id=f"{moment}.{actor['ID']}.{what}", time=moment, text=text, kind=what, service=service, node=node)
        for what, text in _sentences(kind, event["Action"], about)
    ]


def _sentences(kind: str, action: str, about: dict[str, str]) -> Iterator[tuple[str, str]]:
    name = about["name"]
    if kind == "service":
        yield from _of_service(name, action, about)
    elif kind == "node":
        yield from _of_node(name, action, about)
    elif action != "update":
        yield kind, f"The {kind} {name} was {'created' if action == 'create' else 'removed'}"


def _of_service(name: str, action: str, about: dict[str, str]) -> Iterator[tuple[str, str]]:
    if action != "update":
        yield ("deploy", f"{name} was created") if action == "create" else ("remove", f"{name} was removed")
        return
    if "image.new" in about:
        yield "deploy", f"{name} now uses the image {about['image.new'].partition('@')[0]}"
    if "replicas.new" in about and "replicas.old" in about:
        tasks = format_count(int(about["replicas.new"]), "task")
        yield "scale", f"{name} was scaled from {about['replicas.old']} to {tasks}"
    text = _UPDATES.get(about.get("updatestate.new", ""))
    if text:
        yield "deploy", text.format(name)


def _of_node(name: str, action: str, about: dict[str, str]) -> Iterator[tuple[str, str]]:
    if action != "update":
        yield "node", f"{name} {'joined' if action == 'create' else 'was removed from'} the cluster"
        return
    if about.get("leader.new") == "true":
        yield "leader", f"{name} leads the cluster now"
    if "availability.new" in about and "availability.old" in about:
        yield "node", _AVAILABILITY.get(about["availability.new"], "{} was changed").format(name)
    if "role.new" in about and "role.old" in about:
        yield "node", f"{name} is a {about['role.new']} now"
    state = about.get("state.new")
    if state == "down":
        yield "node", f"{name} is down"
    elif state == "ready" and about.get("state.old") == "down":
        yield "node", f"{name} is back"


def rows_of_deployment(entry: Deployment, time: str) -> list[EventRow]:
    """The row for a deployment's result, if it has one."""
    if entry.result in (DeploymentResult.RUNNING, DeploymentResult.FOUND, DeploymentResult.REMOVED):
        return []
    text = f"{name_deployment(entry)} of {entry.stack} {describe_result(entry)}"
    return [EventRow(id=f"{time}.{entry.id}", time=time, text=text, kind="deploy")]


def rows_of_histories(view: Reader) -> Iterator[EventRow]:
    """The rows of all past deployments. If a later one has changed an entry, only its beginning is known."""
    following: dict[str, str] = {}
    for entry in sorted(view.all(Deployment), key=lambda it: -it.number):
        is_changed = entry.stack in following and entry.updated_at >= following[entry.stack]
        yield from rows_of_deployment(entry, entry.created_at if is_changed else entry.updated_at)
        following[entry.stack] = entry.created_at


def rows_of_node(node: Node) -> list[EventRow]:
    """The row for the node's last certificate renewal, if any."""
    if not node.renewed_at:
        return []
    text = f"The certificate of {node.display_name} was renewed"
    id_ = f"{node.renewed_at}.{node.id}.certificate"
    return [EventRow(id=id_, time=node.renewed_at, text=text, kind="certificate", node=node.id)]


def rows_of_tasks(view: Reader, tasks: Iterable[Task]) -> list[EventRow]:
    """The rows for replacement tasks: one for each service, cause, host and minute, oldest first."""
    replacements = sorted((task for task in tasks if task.cause in _REPORTED), key=age_order)
    before: dict[str, Task] = {}
    for service_id in {task.service_id for task in replacements}:
        service = view.get(Service, service_id)
        if service is not None:
            before |= predecessors(histories(service, view.find(Task, service_id=service_id)).values())
    groups: dict[tuple[str, str, str, str], list[tuple[Task, Task]]] = {}
    for task in replacements:
        old = before.get(task.id)
        if old is not None and (task.cause in _MOVES or old.status.err):
            groups.setdefault((task.service_id, task.cause, old.node_id, task.created_at[:16]), []).append((task, old))
    return [_of_group(view, *group[0], len(group)) for group in groups.values()]


def _of_group(view: Reader, first: Task, replaced: Task, count: int) -> EventRow:
    """The row for `count` replacements. `first` is the oldest of them, and `replaced` its predecessor."""
    host, at = host_name(view, replaced.node_id), first.created_at
    what = f"{count} tasks of {first.service_name}" if count > 1 else f"A task of {first.service_name}"
    if first.cause in _MOVES:
        kind, text = "move", f"{what} {'were' if count > 1 else 'was'} {_MOVES[Cause(first.cause)].format(host)}"
    else:
        verb = "are" if count > 1 else "is"
        kind, text = "failure", f"{what} failed on {host} and {verb} replaced: {describe_failure(replaced)}"
    id_ = f"{at}.{first.id}"
    return EventRow(id=id_, time=at, text=text, kind=kind, service=first.service_id, node=replaced.node_id)
