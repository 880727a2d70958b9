"""Decides for how long a proxy may answer that its backend is not there, and whether an outage has ended (pure).

Only a backend that is still starting excuses that. Its task is new, and nothing says when it has started: a task with a
health check runs only once it is healthy, and the cluster probes a routed service itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from swarm_agent.manager import history
from swarm_agent.manager.ends.causes import find_cause
from swarm_agent.manager.orchestrator.answer_checks import is_being_checked
from swarm_agent.manager.orchestrator.tasks import created_ns
from swarm_agent.manager.orchestrator.verdicts import PATIENCE, WARM_UP, read_start_seconds
from swarm_agent.manager.predicates import has_ended, is_live, is_running
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.routing.routes import HOST
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.service.extensions import START_WITHIN, dependencies
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.times import parse_rfc3339, seconds_between
from swarm_agent.store.view import Reader

_OF_HOSTS = (EndCause.HOST_LOST, EndCause.ENGINE_LOST, EndCause.ENGINE_SILENT, EndCause.REBOOT)


def list_new_tasks(view: Reader, entry: Deployment) -> list[Task]:
    """Return the lasting tasks that this deployment has started, or an unfinished one before it."""
    began = parse_rfc3339([entry, *history.list_unsettled(view, entry.stack)][-1].created_at)
    lasting = [service for service in history.services_of(view, entry.stack) if service.job_status is None]
    tasks = (task for service in lasting for task in view.find(Task, service_id=service.id))
    return [task for task in tasks if is_live(task) and not has_ended(task) and created_ns(task) >= began]


def has_outage_ended(view: Reader, entry: Deployment) -> bool:
    """Return whether all tasks run, and one has come back from a failure of its host since the deployment began.

    The site may then have failed only for that reason, which does not excuse the new version."""
    lasting = [service for service in history.services_of(view, entry.stack) if service.job_status is None]
    tasks = [task for service in lasting for task in view.find(Task, service_id=service.id)]
    live = [task for task in tasks if is_live(task) and not has_ended(task)]
    if not all(map(is_running, live)):
        return False
    for task in (it for it in live if seconds_between(entry.created_at, it.status.timestamp) > -WARM_UP):
        earlier = (it for it in tasks if (it.service_id, it.slot) == (task.service_id, task.slot) and it is not task)
        last = max(filter(find_cause, earlier), key=created_ns, default=None)
        if last is not None and find_cause(last) in _OF_HOSTS:
            return True
    return False


def choose_start_seconds(view: Reader, entry: Deployment) -> float:
    """Return the time that the site gets. A task with which it has passed an earlier round has started."""
    proven = set(entry.site.proven) if entry.site is not None else set()
    services = {service.spec.name: service for service in history.services_of(view, entry.stack)}
    ids = {task.service_id for task in list_new_tasks(view, entry) if task.id not in proven}
    renewed = [service for service in services.values() if service.id in ids]
    if not renewed and entry.site is not None and entry.site.question.round:
        return PATIENCE
    routed = [service for service in services.values() if HOST in service.spec.labels]
    backends = _collect_dependencies(routed, services)
    # A proxy need not name its backends. But if a named one is new, a worker is not what it waits for.
    if any(service.spec.name in backends for service in renewed):
        renewed = [it for it in renewed if it.spec.name in backends or {HOST, START_WITHIN} & it.spec.labels.keys()]
    return max(map(read_start_seconds, filter(_may_be_starting, renewed)), default=WARM_UP)


def _collect_dependencies(routed: Iterable[Service], services: Mapping[str, Service]) -> set[str]:
    found: set[str] = set()
    due = list(routed)
    while due:
        names = {need.name for need in dependencies(due.pop().spec.labels)} - found
        found |= names
        due += (services[name] for name in names if name in services)
    return found


def _may_be_starting(service: Service) -> bool:
    if START_WITHIN in service.spec.labels:  # the user knows that it is slow
        return True
    if service.answer_check is not None:
        return is_being_checked(service) and not service.answer_check.rechecks
    return not service.spec.task_template.container.has_healthcheck
