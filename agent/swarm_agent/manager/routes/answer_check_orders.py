"""Computes the routers' orders for answer checks (orchestrator/answer_checks.py), from the store alone."""

from __future__ import annotations

from swarm_agent.manager.feeds import Feed
from swarm_agent.manager.orchestrator.answer_checks import is_being_checked
from swarm_agent.manager.orchestrator.tasks import is_dirty
from swarm_agent.manager.predicates import UpdatePhase, has_ended, update_state
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.routing.answer_checks import (
    AnswerCheckOrder,
    AnswerCheckOrders,
    check_id,
    checks_answers,
    list_probes,
)
from swarm_agent.model.routing.routes import is_router
from swarm_agent.store.view import Change, Reader


def compute_orders(view: Reader, node: Node) -> AnswerCheckOrders | None:
    """Return what a router must probe and hold back; None for any other node."""
    if not is_router(node):
        return None
    answer_checks: list[AnswerCheckOrder] = []
    standby: list[str] = []
    for service in sorted(view.find(Service, routed="yes"), key=lambda service: service.id):
        tasks = [task for task in view.find(Task, service_id=service.id) if not has_ended(task)]
        standby += (task.id for task in tasks if task.standby)
        if is_being_checked(service):
            answer_checks.append(_describe_check(view, service, tasks))
    return AnswerCheckOrders(answer_checks=tuple(answer_checks), standby=tuple(sorted(standby)))


def _describe_check(view: Reader, service: Service, tasks: list[Task]) -> AnswerCheckOrder:
    old = {task.id for task in tasks if is_dirty(service, task, view.get(Node, task.node_id))}
    new = {task.id for task in tasks} - old
    counts = update_state(service) == UpdatePhase.UPDATING and checks_answers(service.spec.labels)
    # An old task that never had visitors is no measure for the new version.
    has_switched = any(task.id in new and not task.standby for task in tasks)
    served = {task.id for task in tasks if task.id in old and (has_switched or not task.standby)}
    return AnswerCheckOrder(
        check_id(service), service.id, list_probes(service), tuple(sorted(new)), tuple(sorted(served)), counts
    )


def _matters(view: Reader, change: Change) -> bool:
    versions = [one for one in (change.old, change.new) if one is not None]
    if change.kind is Service:
        return any(map(is_being_checked, versions))
    service = view.get(Service, versions[0].service_id)
    return any(task.standby for task in versions) or (service is not None and is_being_checked(service))


FEED = Feed(kinds=(Service, Task), compute=compute_orders, matters=_matters)
