"""/services and /tasks of the cluster's API. Tasks are read-only here; the orchestrators create and stop them."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from swarm_agent.manager.control import services as control
from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.control.normalize import with_defaults
from swarm_agent.manager.orchestrator.tasks import is_dirty
from swarm_agent.manager.predicates import mode_of
from swarm_agent.model.base import encode
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.states import TaskState
from swarm_agent.store.view import View

from .context import RNG, Context, read_json
from .filters import Filters, check_words, has_labels, has_prefix, is_in, parse_filters
from .message import EMPTY, Response, json_list, json_response, raw_json
from .versions import adjust_service

SERVICE_FILTERS = ("name", "id", "label", "mode", "runtime")
TASK_FILTERS = ("name", "id", "label", "service", "node", "desired-state", "runtime", "_up-to-date")
_STATES = frozenset(state.value for state in TaskState)


async def list_services(context: Context) -> Response:
    filters = parse_filters(context.request, SERVICE_FILTERS)
    with_status = context.request.version >= (1, 41) and context.request.strict_flag("status")
    view = await context.store.read()
    runtimes = filters.get("runtime") or ["container"]
    found = [
        service
        for service in view.all(Service)
        if has_prefix(service.spec.name, filters.get("name"))
        and has_prefix(service.id, filters.get("id"))
        and has_labels(service.spec.labels, filters.get("label"))
        and is_in(mode_of(service.spec), filters.get("mode"))
        and (service.spec.task_template.runtime or "container") in runtimes
    ]
    if not with_status:
        return context.encoded(found)
    return json_list([_with_status(context.store.encoded(item), view, item) for item in found])


def _with_status(encoded: bytes, view: View, service: Service) -> bytes:
    """Append the running, desired and completed task counts to an encoded service. For jobs, only the current
    iteration counts. Appending is much cheaper than encoding the service again."""
    mode = service.spec.mode
    tasks = view.find(Task, service_id=service.id)
    if service.job_status is not None:
        iteration = service.job_status.job_iteration.index
        tasks = [task for task in tasks if task.job_iteration is not None and task.job_iteration.index == iteration]
    states = [task.status.state for task in tasks]
    if mode.replicated is not None:
        desired = mode.replicated.replicas or 0
    elif mode.replicated_job is not None:
        desired = mode.replicated_job.max_concurrent or 0
    else:
        desired = sum([_is_desired(task) for task in tasks])
    completed = states.count(TaskState.COMPLETE) if service.job_status is not None else 0
    status = (states.count(TaskState.RUNNING), desired, completed)
    return encoded[:-1] + b',"ServiceStatus":{"RunningTasks":%d,"DesiredTasks":%d,"CompletedTasks":%d}}' % status


def _is_desired(task: Task) -> bool:
    """Whether a task of a global service or job should run, or still has to complete."""
    wanted = task.desired_state
    return wanted is TaskState.RUNNING or (wanted is TaskState.COMPLETE and task.status.state is not TaskState.COMPLETE)


async def create_service(context: Context) -> Response:
    spec = adjust_service(read_json(context.request, ServiceSpec), context.request.version)
    auth = context.request.headers.get("x-registry-auth", "")
    service = await context.store.update(lambda tx: control.create_service(tx, spec, RNG, registry_auth=auth))
    return json_response({"ID": service.id, "Warnings": None}, status=201)


async def inspect_service(context: Context) -> Response:
    insert_defaults = context.request.strict_flag("insertDefaults")
    service = find(await context.store.read(), Service, context.term)
    if insert_defaults:
        return raw_json(encode(replace(service, spec=with_defaults(service.spec))))
    return raw_json(context.store.encoded(service))


async def update_service(context: Context) -> Response:
    request = context.request
    spec = adjust_service(read_json(context.request, ServiceSpec), request.version)
    version = request.object_version("service")
    await context.store.update(
        lambda tx: control.update_service(
            tx,
            context.term,
            version,
            spec,
            RNG,
            rollback=request.query.get("rollback", ""),
            registry_auth=request.headers.get("x-registry-auth", ""),
            registry_auth_from=request.query.get("registryAuthFrom", ""),
        )
    )
    return json_response({"Warnings": None})


async def remove_service(context: Context) -> Response:
    await context.store.update(lambda tx: control.remove_service(tx, context.term))
    return EMPTY


async def list_tasks(context: Context) -> Response:
    filters = parse_filters(context.request, TASK_FILTERS)
    view = await context.store.read()
    services = [find(view, Service, term).id for term in filters.get("service", ())]
    nodes = [find(view, Node, term).id for term in filters.get("node", ())]
    desired = check_words("desired-state", filters.get("desired-state"), _STATES)
    up_to_date = bool(filters.get("_up-to-date"))
    return context.encoded(
        task
        for task in _candidates(view, services, nodes)
        if is_in(task.service_id, services)
        and is_in(task.node_id, nodes)
        and is_in(task.desired_state, desired)
        and _matches(task, filters)
        and (not up_to_date or _is_up_to_date(view, task))
    )


def _candidates(view: View, services: list[str], nodes: list[str]) -> Iterable[Task]:
    """Select tasks through the narrowest index. The caller still applies the filters."""
    if services:
        return [task for id_ in dict.fromkeys(services) for task in view.find(Task, service_id=id_)]
    if nodes:
        return [task for id_ in dict.fromkeys(nodes) for task in view.find(Task, node_id=id_)]
    return view.all(Task)


def _matches(task: Task, filters: Filters) -> bool:
    # Without a runtime filter, Swarm lists container tasks and tasks with no runtime set.
    runtime = task.spec.runtime or "container"
    return (
        has_prefix(task.name, filters.get("name"))
        and has_prefix(task.id, filters.get("id"))
        and has_labels(task.service_labels, filters.get("label"))
        and runtime in (filters.get("runtime") or ["container"])
    )


def _is_up_to_date(view: View, task: Task) -> bool:
    """Whether the task matches its service's current spec. Progress displays wait for this."""
    service = view.get(Service, task.service_id)
    return service is not None and not is_dirty(service, task, view.get(Node, task.node_id))
