"""Keeps the route labels of the tasks that a change of the spec outdates (model/routing/versions.py)."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.manager.predicates import UpdatePhase, has_ended, is_live
from swarm_agent.model.objects import FormerRoutes, Service, Task, UpdateStatus
from swarm_agent.model.routing.routes import CERTIFICATE, routing
from swarm_agent.model.routing.versions import (
    as_run_by,
    find_former_routes,
    is_routed,
    is_switching,
    select_route_labels,
)
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.store.view import Reader
from swarm_client.rules.route_labels import only_adds_guards

from .tasks import age_order, is_dirty


def keep_former_routes(view: Reader, before: Service, after: Service) -> Service:
    """Return `after` with its `former_routes`. Call this in the transaction that changes the spec."""
    if not (is_routed(before) or is_routed(after)) or not follows_compose(after.spec.labels):
        return replace(after, former_routes=[])
    tasks = sorted(view.find(Task, service_id=before.id), key=age_order)
    # In a stop-first update, the version that visitors know may have only tasks that have ended.
    relevant = [
        task for task in tasks if not has_ended(task) or (is_switching(before) and find_former_routes(before, task))
    ]
    formers = []
    for spec_version, task in {task.spec_version: task for task in relevant}.items():
        labels = select_route_labels(as_run_by(before, task).spec.labels)
        if _is_other_version(after, task) and not _applies_at_once(labels, after.spec.labels):
            formers.append(FormerRoutes(spec_version, labels))
    after = replace(after, former_routes=formers)
    if after.update_status is None and any(is_live(task) and find_former_routes(after, task) for task in tasks):
        return replace(after, update_status=UpdateStatus(state=UpdatePhase.UPDATING, message="update in progress"))
    return after


def _is_other_version(service: Service, task: Task) -> bool:
    """Placement and credentials outdate only some tasks of a version, and change no program."""
    spec = replace(task.spec, placement=service.spec.task_template.placement)
    return is_dirty(service, replace(task, spec=spec, registry_auth=service.registry_auth), None)


def _applies_at_once(old_labels: Mapping[str, str], new_labels: Mapping[str, str]) -> bool:
    """Return whether the new routes are the old ones, with the same guards or additional ones."""
    old, new = routing(old_labels), routing(new_labels)
    if old is None or new is None:
        return old is new
    before, after = (select_route_labels(labels) | {CERTIFICATE: ""} for labels in (old_labels, new_labels))
    return old.routes == new.routes or only_adds_guards(before, after)
