"""Explains the cluster's state: why a task waits, why it was replaced or moved, why a node is empty.

The control loops record their reasons in the store (`Task.cause`, the observed error, the update's message), so any
manager can answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from swarm_agent.model.host.checks import PROGRESS, causes_of_silence, meaning_of, reason_for, shows_peer_runs, worded
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.ends import EndRecord
from swarm_agent.model.service.explanation import Explanation, HistoryStep, NodeVerdict
from swarm_agent.model.service.extensions import CRON, dependencies, schedule
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.view import Reader
from swarm_client.rules.words import format_count

from .ends.causes import collect_facts, find_cause
from .ends.records import build_record
from .ends.retention import sort_records
from .ends.timeline import build_timeline, describe_record
from .ends.words import describe_end
from .orchestrator.attempts import is_replaceable, stays_complete
from .orchestrator.defaults import restart_policy
from .orchestrator.tasks import Cause, SlotKey, age_order, histories, is_waiting, iteration_of, predecessors, restart_ns
from .predicates import (
    has_ended,
    is_drained,
    is_held,
    is_live,
    is_paused,
    is_running,
    is_unfit,
    mode_of,
    node_is_lost,
    occupies_node,
    still_stops,
    was_assigned,
)
from .scheduler.filters import Demand, objections
from .scheduler.node_set import NodeSet
from .scheduler.pins import StoreLedger, pin_of

MAX_HISTORY = 20
"""Maximum number of tasks in an explanation's history."""

FAULTS_SHOWN = 10
"""Maximum number of failed checks in an explanation."""

SHORT_ID = 12
"""Characters of an id that name a task which is no longer stored."""

WAITING_SHOWN = 3
"""Maximum number of distinct reasons shown for a service's waiting tasks."""


class ClusterFacts:
    """The input for explanations, copied from one view so that the rest can run in a thread."""

    def __init__(self, reader: Reader) -> None:
        self.nodes: dict[str, Node] = {node.id: node for node in reader.all(Node)}
        self.services: dict[str, Service] = {service.id: service for service in reader.all(Service)}
        self.tasks: list[Task] = reader.all(Task)
        self.pins = {task.id: pin_of(StoreLedger(reader), task) for task in self.tasks if _waits_for_node(task)}
        self._of_service: dict[str, list[Task]] = {}
        for task in self.tasks:
            self._of_service.setdefault(task.service_id, []).append(task)

    def host(self, node_id: str) -> str:
        node = self.nodes.get(node_id)
        return node.display_name if node is not None else node_id

    def of_service(self, service_id: str) -> dict[SlotKey, list[Task]]:
        """A service's tasks by slot, oldest first."""
        return histories(self.services.get(service_id), self._of_service.get(service_id, ()))


def _faults(facts: ClusterFacts, node_ids: Iterable[str], tasks: Iterable[Task]) -> list[str]:
    """The failed checks of these hosts. Those of progress count only for these tasks."""
    names = {task.name for task in tasks}
    found = []
    for node in (facts.nodes[id_] for id_ in sorted(set(node_ids)) if id_ in facts.nodes):
        for fault in causes_of_silence(node) if node_is_lost(node) else node.faults:
            peer = facts.nodes.get(fault.peer)
            is_stale = bool(fault.peer) and node_is_lost(peer) and not (peer and shows_peer_runs(fault))
            if not is_stale and (fault.check != PROGRESS or fault.subject in names):
                hosts = facts.host(node.id), facts.host(fault.peer)
                found.append(f"{worded(meaning_of(fault).text, fault, *hosts)}: {reason_for(fault, *hosts)}")
    return found[:FAULTS_SHOWN]


def _faults_around(facts: ClusterFacts, tasks: Sequence[Task]) -> list[str]:
    return _faults(facts, (task.node_id for task in tasks if occupies_node(task)), tasks)


# --- a task ----------------------------------------------------------------------------------------------------------


def _explain_task(facts: ClusterFacts, task: Task, now: int) -> Explanation:
    """Explain the task's state and placement, with the history of its slot."""
    service = facts.services.get(task.service_id)
    history = next((tasks for tasks in facts.of_service(task.service_id).values() if task in tasks), [task])
    before = predecessors([history])
    sentences = [state_of(facts, task, now), *_faults_around(facts, [task])]
    nodes = []
    if _waits_for_node(task):
        nodes = _verdicts(facts, task)
        fit = sum(1 for node in nodes if not node.objections)
        sentences.append(f"{fit} of {format_count(len(nodes), 'node')} can run the task now")
    if has_ended(task) and task is history[-1] and _is_given_up(service, task, history):
        policy = restart_policy(task.spec)
        attempts = f" (max attempts: {policy.max_attempts})" if policy.max_attempts else ""
        is_done = service is not None and stays_complete(service.spec, task)
        reason = "its service has no `restart`" if is_done else f"its restart policy is {policy.condition}"
        sentences.append(f"the task will not be replaced: {reason}{attempts}")
    sentences.append(f"reason for creation: {why_made(facts, task, before.get(task.id))}")
    story = _story(facts, history, before)
    return Explanation(kind="task", id=task.id, name=task.name, facts=sentences, nodes=nodes, story=story)


def _is_given_up(service: Service | None, task: Task, history: Sequence[Task]) -> bool:
    """Whether the slot has no live task and the restart policy allows no replacement."""
    return service is not None and not any(map(is_live, history)) and not is_replaceable(service, task, history)


def _verdicts(facts: ClusterFacts, task: Task) -> list[NodeVerdict]:
    if task.node_id and task.node_id not in facts.nodes:
        gone = "the node is no longer in the cluster"
        return [NodeVerdict(node_id=task.node_id, hostname=task.node_id, objections=[gone])]
    nodes, demand = NodeSet(), Demand(task, {})
    nodes.load([*facts.nodes.values(), *facts.tasks], now=0)
    found = [
        NodeVerdict(info.id, facts.host(info.id), _pinned(facts, task, info.id) + objections(demand, info))
        for info in nodes.nodes.values()
        if task.node_id in ("", info.id)
    ]
    return sorted(found, key=lambda node: (len(node.objections), node.hostname))


def _pinned(facts: ClusterFacts, task: Task, node_id: str) -> list[str]:
    """How the task's managed volumes keep it from this node."""
    pin = facts.pins.get(task.id)
    if pin is None:
        return []
    if pin.node_id not in ("", node_id):
        return [pin.where]
    return ["the task waits for its volumes"] if pin.wait else []


def _waits_for_node(task: Task) -> bool:
    return not was_assigned(task) and is_live(task) and task.status.state is not TaskState.NEW


def state_of(facts: ClusterFacts, task: Task, now: int) -> str:
    """Describe what the task is doing or waiting for."""
    state, where = task.status.state, f" on node {facts.host(task.node_id)}" if task.node_id else ""
    error = f": {task.status.err}" if task.status.err else ""
    if has_ended(task):
        asked = "" if is_live(task) or error else "; the service no longer needs it"
        return f"ended in state {state}{where}{error}{asked}"
    if not is_live(task):
        return f"stopping{where} (state {state}){error}"
    if state is TaskState.NEW:
        return f"waiting for addresses and ports{error or ': none are free, or the allocator is still assigning them'}"
    if state is TaskState.PENDING:
        return f"waiting to be scheduled{where}{error or ': the scheduler has not processed the task yet'}"
    if is_held(task):
        return f"ready{where}, and {task.status.err}"
    if is_waiting(task) and (state is TaskState.READY or not dependencies(task.service_labels)):
        due = restart_ns(task)
        if due > now:
            return f"waiting{where} for the restart delay, which ends in {(due - now) / SECOND:.0f} s"
        return f"waiting{where} (state {state}) for the previous task to stop"
    if is_running(task):
        return f"running{where} since {task.status.timestamp}"
    message = f" ({task.status.message})" if task.status.message else ""
    return f"starting{where}, in state {state}{error or message}"


def why_made(facts: ClusterFacts, task: Task, before: Task | None) -> str:
    """Describe why a task was created, including what happened to its predecessor."""
    node = facts.host(before.node_id) if before is not None else ""
    match task.cause:
        case Cause.SCALE:
            return "the service needed a task in this slot"
        case Cause.NODE:
            return f"the service runs on every eligible node, including node {facts.host(task.node_id)}"
        case Cause.UPDATE:
            return f"an update replaced the previous task{f' (started at {task.update})' if task.update else ''}"
        case Cause.JOB:
            return "a run of the job began"
        case Cause.DRAIN:
            return f"node {node or 'of the previous task'} is drained"
        case Cause.NODE_LOST:
            return f"node {node or 'of the previous task'} was lost"
        case Cause.ENGINE_SILENT:
            return f"the engine of node {node or 'of the previous task'} was shutting down or did not answer"
        case Cause.REBALANCE:
            return f"node {node or 'of the previous task'} had more than its share of tasks (rebalancing)"
        case Cause.VOLUME:
            return "a volume of the previous task moved, or its data was replaced"
        case Cause.RESTART if before is not None and before.status.end and (cause := find_cause(before)):
            return f"the previous task ended on node {node}: it {describe_end(collect_facts(before, cause))}"
        case Cause.RESTART if before is not None:
            what = f"{before.status.state}{': ' + before.status.err if before.status.err else ''}"
            return f"the previous task ended on node {node}: {what}" if node else f"the previous task ended: {what}"
        case Cause.RESTART:
            return "the previous task ended"
    return task.cause or "no reason was recorded"


def _story(facts: ClusterFacts, tasks: Iterable[Task], before: dict[str, Task]) -> list[HistoryStep]:
    """The history steps of the newest tasks. `before` has their predecessors."""
    newest = sorted(tasks, key=age_order, reverse=True)[:MAX_HISTORY]
    return [_step(facts, task, before.get(task.id)) for task in newest]


def _step(facts: ClusterFacts, task: Task, before: Task | None) -> HistoryStep:
    return HistoryStep(
        task_id=task.id,
        service_id=task.service_id,
        name=task.name,
        node_id=task.node_id,
        hostname=facts.host(task.node_id),
        created_at=task.created_at,
        desired_state=task.desired_state.value,
        state=task.status.state.value,
        since=task.status.timestamp,
        cause=task.cause,
        why=why_made(facts, task, before),
    )


# --- a service -------------------------------------------------------------------------------------------------------


def _explain_service(facts: ClusterFacts, service: Service, now: int) -> Explanation:
    """Explain the service's task counts, update and schedule, and why its tasks wait or were replaced."""
    slots = facts.of_service(service.id)
    tasks = [task for history in slots.values() for task in history]
    live = [task for task in tasks if is_live(task)]
    sentences = [_counts(service, live), *_faults_around(facts, tasks)]
    status = service.update_status
    if status is not None and status.state:
        state = "in progress" if status.state == "updating" else status.state.replace("_", " ")
        sentences.append(status.message if state in status.message else f"{state}: {status.message}".rstrip(": "))
    sentences += _schedule_facts(service, now)
    if needs := dependencies(service.spec.labels):
        sentences.append(f"depends on {', '.join(f'{need.name} being {need.condition}' for need in needs)}")
    if (replicated := service.spec.mode.replicated) is not None and replicated.replicas == 0:
        sentences.append("it is stopped; in a project, `swarm start` or `swarm scale SERVICE=N` starts it")
    if service.rebalance:
        sentences.append(f"rebalancing is in progress (requested at {service.rebalance})")
    dead = [key for key, history in slots.items() if _is_given_up(service, history[-1], history)]
    if dead and not mode_of(service.spec).is_job:
        shown = ", ".join(str(key) for key in dead[:5])
        sentences.append(
            f"{format_count(len(dead), 'slot stays', 'slots stay')} empty ({shown}) "
            "because the restart policy allows no more attempts; "
            "update the service (with --force if nothing changed)"
        )
    waiting = [task for task in live if _waits_for_node(task) or task.status.state is TaskState.NEW]
    reasons = Counter(state_of(facts, task, now) for task in waiting)
    reasons.update(task.status.err for task in live if is_held(task))
    stopping = (task for task in tasks if is_running(task) and still_stops(task, facts.nodes.get(task.node_id)))
    reasons.update(f"should stop, but is still running on node {facts.host(task.node_id)}" for task in stopping)
    for reason, count in reasons.most_common(WAITING_SHOWN):
        sentences.append(f"{format_count(count, 'task')}: {reason}")
    sample = next((task for task in waiting if _waits_for_node(task)), None)
    replaced = [task for task in tasks if task.cause not in ("", Cause.SCALE)]
    nodes = _verdicts(facts, sample) if sample is not None else []
    story = _story(facts, replaced, predecessors(slots.values()))
    return Explanation(kind="service", id=service.id, name=service.spec.name, facts=sentences, nodes=nodes, story=story)


def _counts(service: Service, live: Sequence[Task]) -> str:
    running = sum(1 for task in live if is_running(task) and not is_waiting(task))
    mode = service.spec.mode
    if mode.replicated is not None:
        return f"{running} of {format_count(mode.replicated.replicas or 0, 'replica is', 'replicas are')} running"
    if mode_of(service.spec).is_job:
        present = [task for task in live if task.job_iteration and task.job_iteration.index == iteration_of(service)]
        done = sum(1 for task in present if task.status.state is TaskState.COMPLETE)
        progress = f"{format_count(done, 'task')} completed, {len(present) - done} in progress"
        return f"run {iteration_of(service)} of the job: {progress}"
    return f"{running} of {format_count(len(live), 'task is', 'tasks are')} running"


def _schedule_facts(service: Service, now: int) -> list[str]:
    plan = schedule(service.spec.labels)
    if plan is None:
        return []
    following = plan.next_after(now)
    last = service.job_status.last_execution if service.job_status is not None else ""
    next_run = rfc3339(following) if following else "on demand"
    return [f"schedule {service.spec.labels[CRON]!r} ({plan.zone}): next run {next_run}, last run {last or 'none yet'}"]


# --- a node ----------------------------------------------------------------------------------------------------------


def _explain_node(facts: ClusterFacts, node: Node) -> Explanation:
    """Explain whether the node accepts tasks, its load, and which tasks moved to or from it."""
    here = [task for task in facts.tasks if task.node_id == node.id]
    leaving = sum(not is_live(task) and not has_ended(task) for task in here)
    sentences = []
    if node_is_lost(node):
        why = f": {node.status.message}" if node.status.message else ""
        sentences.append(f"the node is down{why}; the cluster replaces its tasks")
    elif node.status.state != "ready":
        state = node.status.state or "unknown"
        sentences.append(f"the node's state is {state}: it has not reported to this leader yet")
    elif is_drained(node):
        sentences.append("the node is drained: it gets no new tasks, and the cluster moves its tasks to other nodes")
    elif is_paused(node):
        sentences.append("the node is paused: it keeps its tasks and gets no new ones")
    elif is_unfit(node):
        sentences.append("the node fails a check, so it gets no new tasks")
    else:
        sentences.append("the node accepts new tasks")
    sentences += _faults(facts, [node.id], here)
    counts = Counter(task.node_id for task in facts.tasks if is_live(task) and not has_ended(task))
    assigned = format_count(counts[node.id], "task")
    sentences.append(f"{assigned} should run on the node, and {format_count(leaving, 'is', 'are')} stopping")
    loads = sorted(counts[node_id] for node_id in facts.nodes)
    if len(loads) > 1:
        span = f"{loads[0]} to {format_count(loads[-1], 'task')}"
        sentences.append(f"the cluster's nodes have {span} (median: {loads[len(loads) // 2]})")
    services = {task.service_id for task in here}
    before = predecessors(history for id_ in services for history in facts.of_service(id_).values())
    moved = []
    for task in facts.tasks:
        old = before.get(task.id)
        if old is not None and old.node_id != task.node_id and node.id in (old.node_id, task.node_id):
            moved.append(task)
    steps = _story(facts, moved, before)
    return Explanation(kind="node", id=node.id, name=node.description.hostname, facts=sentences, story=steps)


def explain(facts: ClusterFacts, obj: Service | Task | Node, now: int) -> Explanation:
    if isinstance(obj, Service):
        return _explain_service(facts, obj, now)
    if isinstance(obj, Task):
        return _explain_task(facts, obj, now)
    return _explain_node(facts, obj)


# --- the past --------------------------------------------------------------------------------------------------------


def add_timeline(view: Reader, told: Explanation, obj: Service | Task | Node, now: int) -> Explanation:
    """Return the explanation with a service's timeline, or with a task's end."""
    if isinstance(obj, Service):
        stack = stack_in(obj.spec.labels)
        return replace(told, stack=stack, timeline=build_timeline(view, obj.spec.name, stack, now))
    if isinstance(obj, Task) and (cause := find_cause(obj)) is not None:
        record = build_record(view, obj, cause)
        return replace(told, stack=record.stack, timeline=[describe_record(record)])
    return told


def explain_removed(view: Reader, term: str, kind: str, now: int) -> Explanation | None:
    """Explain a service or a task of which only records are left. Returns None if there are none."""
    if kind in ("", "service") and (records := sort_records(view.find(EndRecord, service=term))):
        last = records[-1]
        timeline = build_timeline(view, term, last.stack, now)
        return Explanation("service", last.service_id, term, ["it was removed"], stack=last.stack, timeline=timeline)
    for record in view.all(EndRecord) if kind in ("", "task") and len(term) >= SHORT_ID else ():
        for id_ in (it for it in (record.task_id, record.first_task_id) if it.startswith(term)):
            timeline = [describe_record(record)]
            return Explanation("task", id_, record.service, ["it was removed"], stack=record.stack, timeline=timeline)
    return None
