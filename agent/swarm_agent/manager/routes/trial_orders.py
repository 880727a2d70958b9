"""Computes the routers' orders for trials (orchestrator/trials.py), from the store alone."""

from __future__ import annotations

from swarm_agent.manager.feeds import Feed
from swarm_agent.manager.orchestrator.tasks import is_dirty
from swarm_agent.manager.orchestrator.trials import is_in_trial
from swarm_agent.manager.predicates import UpdatePhase, has_ended, update_state
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.routing.routes import is_router
from swarm_agent.model.routing.trials import TrialOrder, TrialOrders, checks_answers, list_probes, trial_id
from swarm_agent.store.view import Change, Reader


def compute_orders(view: Reader, node: Node) -> TrialOrders | None:
    """Return what a router must probe and hold back; None for any other node."""
    if not is_router(node):
        return None
    trials: list[TrialOrder] = []
    standby: list[str] = []
    for service in sorted(view.find(Service, routed="yes"), key=lambda service: service.id):
        tasks = [task for task in view.find(Task, service_id=service.id) if not has_ended(task)]
        standby += (task.id for task in tasks if task.standby)
        if is_in_trial(service):
            trials.append(_describe_trial(view, service, tasks))
    return TrialOrders(trials=tuple(trials), standby=tuple(sorted(standby)))


def _describe_trial(view: Reader, service: Service, tasks: list[Task]) -> TrialOrder:
    old = {task.id for task in tasks if is_dirty(service, task, view.get(Node, task.node_id))}
    new = {task.id for task in tasks} - old
    counts = update_state(service) == UpdatePhase.UPDATING and checks_answers(service.spec.labels)
    # An old task that never had visitors is no measure for the new version.
    has_switched = any(task.id in new and not task.standby for task in tasks)
    served = {task.id for task in tasks if task.id in old and (has_switched or not task.standby)}
    return TrialOrder(
        trial_id(service), service.id, list_probes(service), tuple(sorted(new)), tuple(sorted(served)), counts
    )


def _matters(view: Reader, change: Change) -> bool:
    versions = [one for one in (change.old, change.new) if one is not None]
    if change.kind is Service:
        return any(map(is_in_trial, versions))
    service = view.get(Service, versions[0].service_id)
    return any(task.standby for task in versions) or (service is not None and is_in_trial(service))


FEED = Feed(kinds=(Service, Task), compute=compute_orders, matters=_matters)
