"""The detail page of a service: its slots with their history, its update, its addresses, and an explanation."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import asdict

from swarm_agent.manager.ends.timeline import build_timeline
from swarm_agent.manager.explain import ClusterFacts, state_of, why_made
from swarm_agent.manager.job_runs import list_runs
from swarm_agent.manager.orchestrator.tasks import age_order, is_dirty, predecessors
from swarm_agent.manager.predicates import ACTIVE, is_live, is_running, mode_of
from swarm_agent.manager.volumes.unmanaged import warnings_of
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.ends import JobRuns
from swarm_agent.model.service.runs import is_run, stack_in
from swarm_agent.store.view import Reader

from .compose import compose, network_name
from .deployments import has_history
from .schema import RunRow, ServicePage, Slot, TaskStory, TimelineRow, UpdateProgress
from .services import block, ports_of

HISTORY = 10
"""Number of a slot's newest tasks that are shown. An older task is shown while it should run."""


def service_page(
    view: Reader, facts: ClusterFacts, service: Service, why: list[str], *, now: int, redact: bool = False
) -> ServicePage:
    """Build the page. `why`: the service's explanation. `redact`: hide the values in its compose file."""
    slots = facts.of_service(service.id)
    timeline = build_timeline(view, service.spec.name, stack_in(service.spec.labels), now)
    job = JobRuns() if is_run(service) else list_runs(view, service, now)
    return ServicePage(
        id=service.id,
        name=service.spec.name,
        slots=[_slot(facts, history, per_node=mode_of(service.spec).is_per_node) for history in slots.values()],
        update=_progress(facts, service, slots.values(), now),
        can_roll_back=service.previous_spec is not None and not has_history(view, service),
        reach=_reach(view, service),
        compose=compose(view, service, redact=redact),
        why=why,
        data_warnings=[warning.text for warning in warnings_of(view, service)],
        timeline=[TimelineRow(**asdict(entry)) for entry in reversed(timeline)],
        runs=[RunRow(**asdict(run)) for run in reversed(job.former_runs + job.runs)],
        next_run=job.next_at,
    )


def _slot(facts: ClusterFacts, history: list[Task], *, per_node: bool) -> Slot:
    newest = [task for age, task in enumerate(reversed(history)) if age < HISTORY or is_live(task)]
    before = predecessors([history])
    tasks = [TaskStory(**asdict(block(task)), cause=why_made(facts, task, before.get(task.id))) for task in newest]
    return Slot(slot=newest[0].slot, node=newest[0].node_id if per_node else "", tasks=tasks)


def _progress(facts: ClusterFacts, service: Service, slots: Iterable[list[Task]], now: int) -> UpdateProgress | None:
    status = service.update_status
    if status is None or not status.state:
        return None
    live = [[task for task in history if is_live(task)] for history in slots]
    live = [tasks for tasks in live if tasks]
    new = [[task for task in tasks if not is_dirty(service, task, facts.nodes.get(task.node_id))] for tasks in live]
    coming = min((task for tasks in new for task in tasks if not is_running(task)), key=age_order, default=None)
    waits = state_of(facts, coming, now) if coming is not None and status.state in ACTIVE else ""
    return UpdateProgress(
        state=status.state,
        message=status.message,
        done=sum(any(map(is_running, tasks)) for tasks in new),
        total=len(live),
        waits_for=waits,
        started=status.started_at or "",
    )


def _reach(view: Reader, service: Service) -> list[str]:
    """How to reach the service: a ready node's URL for each published port, and its name on each network."""
    ready = [node for node in view.all(Node) if node.status.state == "ready" and node.status.addr]
    where = {task.node_id for task in view.find(Task, service_id=service.id) if is_live(task)}
    found = []
    for port in ports_of(service):
        scheme = {"tcp": "http"}.get(port.protocol, port.protocol)
        nodes = [node for node in ready if port.mode != "host" or node.id in where]
        found += [f"{scheme}://{node.status.addr}:{port.published}" for node in nodes[:1] if port.published]
    networks = service.spec.task_template.networks or service.spec.networks
    return found + [f"{service.spec.name} on network {network_name(view, one.target)}" for one in networks]
