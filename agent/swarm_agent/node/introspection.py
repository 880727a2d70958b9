"""Read-only diagnostics of a host for operators and Prometheus: members, explanations and metrics.

`explain` accepts a node's id or name, a task's id, or an id prefix. A manager also knows where each task should be; a
worker knows only what was gossiped.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable

from swarm_agent.gossip import GossipNode, inspect
from swarm_agent.gossip.inspect import GossipView
from swarm_agent.manager.control import levels
from swarm_agent.model.errors import NotFound, Unavailable
from swarm_agent.model.levels import CURRENT, LevelReport
from swarm_agent.model.network.rows import ENDPOINTS
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.report.quorum import QuorumReport
from swarm_agent.store.view import View
from swarm_agent.worker.container_config import attaches
from swarm_client.rules.levels import OLDEST

from . import metrics, router_metrics
from .membership import Membership
from .metrics import LoopLag, gauge, gauges

MAX_MATCHES = 8


class Introspection:
    """`membership()` returns the current membership, if any. `state()` returns /info's LocalNodeState."""

    def __init__(self, membership: Callable[[], Membership | None], state: Callable[[], str]) -> None:
        self._membership = membership
        self._state = state
        self.lag = LoopLag()

    def members(self) -> GossipView:
        """The cluster as this host's gossip sees it. Raises Unavailable outside a cluster."""
        return inspect.view(self._gossip().core)

    def explain(self, term: str) -> list[str]:
        """Explain the state of a node or task, as lines of text. Raises NotFound, Unavailable."""
        gossip = self._gossip()
        view = self._view()
        nodes = _nodes_like(gossip, view, term)
        if nodes:
            return [line for id in nodes for line in _explain_node(gossip, view, id)]
        known = inspect.keys_like(gossip.core, ENDPOINTS, term) if term else []
        stored = [task.id for task in view.all(Task) if task.id.startswith(term)] if view is not None and term else []
        tasks = sorted({*known, *stored})[:MAX_MATCHES]
        if not tasks:
            hint = "" if view is not None else "; this host is a worker, so ask on a manager about other tasks"
            raise NotFound(f"this host knows no node or task {term!r}{hint}")
        return [line for id in tasks for line in explain_task(gossip, view, id)]

    def level(self) -> LevelReport:
        """The feature levels of this agent, of its cluster and, on a manager, of all nodes."""
        membership, view = self._membership(), self._view()
        if view is None:
            saved = membership.state.level if membership is not None else 0
            # A lower level counts as unknown, because a restore may have raised the cluster's level since.
            return LevelReport(CURRENT, saved if saved >= OLDEST else 0)
        return LevelReport(CURRENT, levels.read_stored(view), levels.of_nodes(view))

    async def quorum(self, error: str, kind: str = "", *, survey: bool) -> QuorumReport:
        """Whether this host finds a leader, and what a manager knows without one. `error`: /info's."""
        membership = self._membership()
        if membership is None:
            return QuorumReport(state=self._state(), error=error, error_kind=kind)
        common = QuorumReport(
            state=self._state(),
            error=error,
            error_kind=kind,
            node_id=membership.state.node_id,
            cluster_id=membership.state.cluster_id,
            address=membership.state.advertise_addr,
            has_leader=membership.session.connected.is_set(),
            forcing=membership.is_forcing,
        )
        if membership.manager is None or not membership.manager.ready:
            return common
        from . import quorum  # imported lazily: it loads the manager's code, which workers do not need

        return await quorum.report(membership.manager, common, survey=survey)

    async def metrics(self) -> str:
        """All metrics in Prometheus' text format. Omits parts that are not running, and an engine that hangs."""
        of_engine = await metrics.engine()
        membership, view = self._membership(), self._view()
        of_router = await router_metrics.read(membership.workload.router) if membership is not None else []
        of_store = await asyncio.to_thread(_of_store, view) if view is not None else []
        return "".join((*self._families(), *of_router, *of_store, of_engine))

    def _gossip(self) -> GossipNode:
        membership = self._membership()
        if membership is None or membership.workload.data_plane.parts is None:
            raise Unavailable(f"this host has no members to show: its state is {self._state()}")
        return membership.workload.data_plane.parts.gossip

    def _view(self) -> View | None:
        membership = self._membership()
        manager = membership.manager if membership is not None else None
        return manager.store.view() if manager is not None and manager.ready else None

    def _families(self) -> Iterable[str]:
        yield from metrics.process()
        yield from self.lag.families()
        yield gauges("swarm_node_state", "1 for this host's state in the cluster.", "state", {self._state(): 1})
        membership = self._membership()
        if membership is None:
            return
        yield from metrics.node(membership.state.cluster_id, membership.state.node_id, membership.manager is not None)
        connected = membership.session.connected.is_set()
        yield gauge("swarm_session_connected", "1 while this node has a session with the leader.", connected)
        yield from metrics.worker(membership.workload.worker)
        if membership.workload.data_plane.parts is not None:
            yield from metrics.gossip(membership.workload.data_plane.parts.gossip.stats())
            yield from metrics.network(membership.workload.data_plane.parts.network)
        manager = membership.manager
        if manager is not None and manager.ready:
            yield from metrics.raft(manager.raft.status())
            yield from metrics.store(manager.store)
            yield from metrics.cluster(manager.store.counts(), manager.counts, manager.is_leader)


def _of_store(view: View) -> list[str]:
    from . import cluster_metrics  # imported lazily: it loads the manager's code, which workers do not need

    return cluster_metrics.families(view, time.time_ns())


def _nodes_like(gossip: GossipNode, view: View | None, term: str) -> list[str]:
    """Ids of nodes with that name, id, or id prefix."""
    ids = {member.id for member in gossip.members()}
    names = {node.id: node.description.hostname for node in view.all(Node)} if view is not None else {}
    if term in ids or term in names:
        return [term]
    by_name = sorted(id for id, name in names.items() if name == term)
    return by_name or (sorted(id for id in ids | names.keys() if id.startswith(term))[:MAX_MATCHES] if term else [])


def _explain_node(gossip: GossipNode, view: View | None, id: str) -> list[str]:
    lines = inspect.explain_member(gossip.core, id) or [f"Gossip on this host has never heard of {id}."]
    node = view.get(Node, id) if view is not None else None
    if node is not None:
        message = f" ({node.status.message})" if node.status.message else ""
        lines.append(f"Its state is {node.status.state}{message}, its availability {node.spec.availability}.")
    elif view is not None:
        lines.append("It was removed from the cluster. The next gossip key rotation excludes it.")
    return lines


def explain_task(gossip: GossipNode, view: View | None, id: str) -> list[str]:
    """Why a task's row is, or is not, in this host's tables."""
    lines = []
    task = view.get(Task, id) if view is not None else None
    if task is not None:
        where = f"on node {task.node_id}" if task.node_id else "on no node yet"
        why = task.status.err or task.status.message
        ending = f": {why}." if why else "."
        lines.append(f"Task {id} is {task.status.state} {where}, wanted {task.desired_state}{ending}")
    rows = inspect.explain_key(gossip.core, ENDPOINTS, id)
    if rows:
        return [*lines, *rows]
    if task is not None and task.node_id and not attaches(task):
        return [*lines, "It is on no cluster network, so other hosts need no row for it."]
    if task is not None and task.node_id:
        return [*lines, inspect.explain_row(gossip.core, ENDPOINTS, id, task.node_id)]
    return [*lines, f"No host has published a row for task {id}: only running tasks have one."]
