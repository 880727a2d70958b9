"""Says which version of a service has the visitors (model/routing/versions.py), and which of two services."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from swarm_agent.manager.predicates import has_ended, is_live, is_running, update_state
from swarm_agent.model.objects import CheckState, Service, Task
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.routing.versions import as_run_by, is_switching, list_versions
from swarm_agent.store.view import Reader


def find_served(view: Reader, service: Service) -> Service:
    """Return the service with the route labels that most of its serving tasks have. The spec's win a tie.

    While no task serves, requests wait at the routes from before the update."""
    if not is_switching(service):
        return service
    versions = list_versions(service)
    counts = Counter(routing(as_run_by(service, task).spec.labels) for task in _list_serving(view, service))
    if not counts and not update_state(service).startswith("rollback"):
        return versions[1]
    return max(versions, key=lambda version: counts[routing(version.spec.labels)])


def list_withheld(view: Reader, service: Service) -> list[str]:
    """Return the ids of the tasks whose route settings are not the served ones."""
    if not service.former_routes:
        return []
    served = routing(find_served(view, service).spec.labels)
    tasks = (task for task in view.find(Task, service_id=service.id) if not has_ended(task))
    return [task.id for task in tasks if routing(as_run_by(service, task).spec.labels) != served]


def rank_takeover(view: Reader, service: Service, rival_ids: Collection[str]) -> int:
    """Order the services that claim one route. A taker is last until it has passed its check, and then first."""
    if not any(giver_id in rival_ids for giver_id in service.takes_routes_from):
        return 0
    has_passed = service.answer_check is None or service.answer_check.state is CheckState.PASSED
    return -1 if has_passed and _list_serving(view, service) else 1


def _list_serving(view: Reader, service: Service) -> list[Task]:
    tasks = view.find(Task, service_id=service.id)
    return [task for task in tasks if is_live(task) and is_running(task) and not task.standby]
