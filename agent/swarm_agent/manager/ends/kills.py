"""Finds the tasks that were killed at the end of their grace period a short while ago. Pure."""

from __future__ import annotations

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.service.ends import EndFacts, EndRecord, Kill, RecentKills
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import STOP_GRACE_PERIOD
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.view import Reader

from .causes import collect_facts, find_cause
from .records import name_host
from .words import advise


def list_kills(view: Reader, stack: str, since_ns: int) -> RecentKills:
    """Return the kills of a stack, or with "" of all services, that the leader has learnt of since that time.

    A task that was told to stop shortly before that time counts as stopping too, because its kill is still to come.
    The client's own first change may lie there: the time is late by as long as its question has travelled."""
    since, stopping_since = rfc3339(since_ns), rfc3339(since_ns - STOP_GRACE_PERIOD)
    records = view.find(EndRecord, stack=stack) if stack else view.all(EndRecord)
    late = [it for it in records if _was_late(it.facts) and it.updated_at >= since]
    kills = [_describe(it.service, it.host, it.facts) for it in late]
    stopping = 0
    for task in view.all(Task):
        if not task.stop_cause or stack not in ("", stack_in(task.service_labels)):
            continue
        stopping += task.updated_at >= stopping_since and _ends_soon(view, task)
        cause = find_cause(task) if task.updated_at >= since else None
        if cause is not None and _was_late(facts := collect_facts(task, cause)) and not task.is_recorded:
            kills.append(_describe(task.service_name, name_host(view, task.node_id), facts))
    return RecentKills(kills=kills, stopping=stopping)


def _was_late(facts: EndFacts) -> bool:
    """Without a grace period, the user has asked for the kill."""
    return facts.killed and facts.grace > 0


def _ends_soon(view: Reader, task: Task) -> bool:
    """A task with a longer grace period finishes its work after the command has returned."""
    has_usual_grace = task.spec.container.stop_grace_seconds * SECOND <= STOP_GRACE_PERIOD
    return task.status.state is TaskState.RUNNING and has_usual_grace and not node_is_lost(view.get(Node, task.node_id))


def _describe(service: str, host: str, facts: EndFacts) -> Kill:
    fact = f"a task of {service} was killed, because it did not exit within {facts.grace} s of its stop signal"
    remedy = advise(EndFacts(cause=facts.cause, killed=True), is_job=False)
    return Kill(service=service, host=host, text=f"{fact}; it may have lost unsaved work. Either {remedy}.")
