"""Task creation and task predicates for the orchestrators.

A task belongs to a *slot*: a number for replicated services and jobs, a node for global ones. Over time a slot holds
many tasks, each replacing the previous one. Tasks with a desired state up to COMPLETE are *live* (RUNNING for services,
COMPLETE for jobs, READY for waiting replacements). The others have ended or are shutting down.
"""

from __future__ import annotations

import enum
import itertools
from collections.abc import Iterable

import msgspec

from swarm_agent.images.platforms import suits
from swarm_agent.manager.allocator.ports import complete
from swarm_agent.manager.predicates import Mode, is_live, mode_of
from swarm_agent.model.objects import ZERO_TIME, Cluster, Endpoint, Node, Service, Task, TaskStatus, Version
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.service import constraints
from swarm_agent.model.service.extensions import (
    bound_ports,
    domain_name,
    follows_compose,
    links,
    publish_addresses,
    publish_ipv6,
    publish_nodes,
    task_options,
    wants_plain_engine,
)
from swarm_agent.model.specs import EndpointSpec, PortConfig, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import parse_rfc3339

SlotKey = int | str
"""A slot's number, or the node's id for global services."""


class Cause(enum.StrEnum):
    """Why a task was created."""

    SCALE = "scale"  # the service needs more slots than it has
    NODE = "node"  # a node became eligible for a global service
    UPDATE = "update"  # an update replaced its predecessor
    RESTART = "restart"  # its predecessor ended
    DRAIN = "drain"  # its predecessor's node is being drained
    NODE_LOST = "node-lost"  # its predecessor's node is down or gone
    JOB = "job"  # a job's run
    REBALANCE = "rebalance"  # its predecessor's node has more than its share of tasks
    VOLUME = "volume"  # its predecessor's volume moved, or got other data
    ENGINE_SILENT = "engine-silent"  # its predecessor's engine does not answer


def replicas_of(service: Service) -> int:
    """The desired number of replicas of a replicated service. The default is 1."""
    mode = service.spec.mode.replicated
    return 1 if mode is None or mode.replicas is None else mode.replicas


def iteration_of(service: Service) -> int:
    """The job's current iteration."""
    return service.job_status.job_iteration.index if service.job_status is not None else 0


def new_task(service: Service, task_id: str, now: str, cluster: Cluster | None = None) -> Task:
    """Create a task in state NEW from the service's current spec. `now` is RFC 3339."""
    job = mode_of(service.spec).is_job
    spec = service.spec.task_template
    defaults = cluster.spec.task_defaults if cluster is not None else None
    return Task(
        id=task_id,
        spec=spec,
        spec_version=service.spec_version,
        service_id=service.id,
        service_name=service.spec.name,
        service_labels=service.spec.labels,
        status=TaskStatus(timestamp=now, state=TaskState.NEW, message="created"),
        desired_state=TaskState.COMPLETE if job else TaskState.RUNNING,
        endpoint=Endpoint(spec=service.spec.endpoint_spec) if service.spec.endpoint_spec is not None else None,
        registry_auth=service.registry_auth,
        job_iteration=Version(index=iteration_of(service)) if job else None,
        created_at=now,
        updated_at=now,
        log_driver=defaults.log_driver if defaults is not None and spec.log_driver is None else None,
    )


def with_version_of(task: Task, old: Task) -> Task:
    """A new task with the spec of an earlier one."""
    return msgspec.structs.replace(
        task,
        spec=old.spec,
        spec_version=old.spec_version,
        service_labels=old.service_labels,
        endpoint=Endpoint(spec=old.endpoint.spec) if old.endpoint is not None else None,
        log_driver=old.log_driver,
    )


def slot_of(task: Task, mode: Mode) -> SlotKey:
    return task.node_id if mode.is_per_node else task.slot


def by_slot(tasks: Iterable[Task], mode: Mode) -> dict[SlotKey, list[Task]]:
    """The tasks of each slot, oldest first, except those with desired state REMOVE."""
    slots: dict[SlotKey, list[Task]] = {}
    for task in tasks:
        if task.desired_state is not TaskState.REMOVE:
            slots.setdefault(slot_of(task, mode), []).append(task)
    for found in slots.values():
        if len(found) > 1:
            found.sort(key=age_order)
    return slots


def histories(service: Service | None, tasks: Iterable[Task]) -> dict[SlotKey, list[Task]]:
    """All tasks of each slot, oldest first. `service` is None if it was removed."""
    slots: dict[SlotKey, list[Task]] = {}
    for task in sorted(tasks, key=age_order):
        key = slot_of(task, mode_of(service.spec)) if service is not None else task.slot or task.node_id
        slots.setdefault(key, []).append(task)
    return slots


def predecessors(slots: Iterable[list[Task]]) -> dict[str, Task]:
    """Map each task's id to the task that it replaced. `slots`: the history of each slot."""
    return {task.id: before for history in slots for before, task in itertools.pairwise(history)}


_WAITING = frozenset(state for state in TaskState if state.rank < TaskState.RUNNING.rank)


def is_waiting(task: Task) -> bool:
    """Whether the task is a replacement that may be prepared but must not start yet."""
    return task.desired_state in _WAITING


def ended_by_itself(task: Task) -> bool:
    """Whether the task ended without a request to stop."""
    return task.status.state in (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)


def constraints_of(spec: TaskSpec) -> list[str]:
    return [] if spec.placement is None else spec.placement.constraints


def may_run_on(service: Service, node: Node) -> bool:
    """Whether the node satisfies the service's current constraints. For a Compose service its platforms count too:
    Swarm gives a global service a task that stays pending on each other node, and a deployment would wait."""
    placement = service.spec.task_template.placement
    if placement is None:
        return True
    if not suits(node.description.platform, placement.platforms) and follows_compose(service.spec.labels):
        return False
    return not placement.constraints or constraints.node_satisfies(placement.constraints, node)


_FIXED_LABELS = (
    *(task_options, wants_plain_engine, links, domain_name),
    *(publish_addresses, bound_ports, publish_nodes, publish_ipv6),
)
"""They read the labels that cannot change in a running task."""


def is_dirty(service: Service, task: Task, node: Node | None) -> bool:
    """Whether the task must be replaced to match the service's spec. A placement change is ignored if the task's node
    meets the new constraints. New registry credentials count only if the task has no image yet or was rejected
    (possibly for lack of credentials)."""
    if task.spec_version == service.spec_version:
        return False
    wanted = service.spec.task_template
    if node is not None and may_run_on(service, node):
        wanted = msgspec.structs.replace(wanted, placement=task.spec.placement)
    if wanted != task.spec or (service.registry_auth != task.registry_auth and not _has_image(task)):
        return True
    for read in _FIXED_LABELS:
        if read(task.service_labels) != read(service.spec.labels):
            return True
    if _routed_differently(service, task):
        return True
    there = task.endpoint.spec if task.endpoint is not None else None
    return _published(there) != _published(service.spec.endpoint_spec)


def _routed_differently(service: Service, task: Task) -> bool:
    """A task keeps its routed ports and protocols. One that is older than the routes needs an overlay network."""
    wanted, has = routing(service.spec.labels), routing(task.service_labels)
    if wanted is None:
        return False
    if has is None:
        return not any(attachment.network.is_overlay for attachment in task.networks_attachments)
    return not wanted.listeners.items() <= has.listeners.items()


def _has_image(task: Task) -> bool:
    state = task.status.state
    return state.rank >= TaskState.READY.rank and state is not TaskState.REJECTED


def _published(spec: EndpointSpec | None) -> tuple[str, list[PortConfig]]:
    """The endpoint mode and ports, with the same defaults that the allocator fills in."""
    return ("vip", []) if spec is None else (spec.mode or "vip", [complete(port) for port in spec.ports])


def created_ns(task: Task) -> int:
    """When the task was created, by the managers' clock."""
    return 0 if task.created_at == ZERO_TIME else parse_rfc3339(task.created_at)


def changed_ns(task: Task) -> int:
    """When the task was last written, by the managers' clock. For a task that just started or ended, this is when the
    leader learned of it."""
    return 0 if task.updated_at == ZERO_TIME else parse_rfc3339(task.updated_at)


def restart_ns(task: Task) -> int:
    """When a replacement may start; 0 for a task that does not wait for a time."""
    return parse_rfc3339(task.restart_after) if task.restart_after else 0


def age_order(task: Task) -> tuple[str, bool, str]:
    """Sort key: older tasks first. RFC 3339 with nine decimals sorts as text."""
    return task.created_at, is_live(task), task.id
