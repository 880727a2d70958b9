"""The leader's end of all node sessions: tracks nodes, sends assignments and receives task states.

The dispatcher writes three things to the store: node status and description, the observed state of assigned tasks, and
the ORPHANED state. See assignments.py for the messages to nodes, liveness.py for failure detection, and task_reports.py
for the batching of reports.

A node that is down may still run its tasks. The orchestrators replace them, and a returning node finds its old tasks
with desired state SHUTDOWN. After ORPHAN_AFTER, the node's unfinished tasks become ORPHANED, which frees their
addresses. The tasks of a removed node become ORPHANED at once.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import time
from collections.abc import Callable, Iterable, Sequence

from msgspec.structs import replace

from swarm_agent.manager.control.nodes import REMOVED_TEXT
from swarm_agent.manager.predicates import occupies_node
from swarm_agent.manager.reconcile.single_loop import RepeatedCall
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Cluster, Config, Network, Node, NodeDescription, NodeStatus, Secret, Task
from swarm_agent.model.session import Hello, TaskStatusUpdate, ToNode
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change

from . import reported
from .assignments import Outbox, heartbeat_period, nodes_to_notify
from .liveness import Gossip, Liveness
from .session import Channel, Session
from .task_reports import Reports

log = logging.getLogger(__name__)

ORPHAN_AFTER = 24 * 3600 * SECOND
"""How long a node must be down before its tasks are orphaned, as in Swarm (nanoseconds)."""

ORPHAN_CHECK = 60.0
"""Seconds between checks for nodes that have been down for ORPHAN_AFTER."""

WRITERS = 4
"""Sessions that get a turn to send in one pass of the event loop. An idle leader's passes take microseconds. A busy
leader's take longer, so each node gets many changes in one message, which costs far less than one message for each."""

RETRY = 0.5
"""Seconds before a write that failed is tried again."""


class Dispatcher:
    """Runs while this manager leads. `liveness(node_id)` is gossip's verdict: True alive, False dead, None unknown."""

    def __init__(
        self,
        store: Store,
        *,
        clock: Callable[[], int] = time.time_ns,
        liveness: Gossip = lambda _: None,
        gossip_port: int = 7946,
    ) -> None:
        self._store = store
        self._clock = clock
        self._gossip = liveness
        self._gossip_port = gossip_port
        self._sessions: dict[str, Session] = {}
        self.turns = asyncio.Semaphore(WRITERS)
        self._nodes = Liveness()
        self._reports = Reports(store)
        self._changes = reported.RateLimit()
        self._removed: set[str] = set()
        self._watch = RepeatedCall("dispatcher-liveness", self._watch_nodes, every=self._nodes.interval, retry=RETRY)
        self._orphans = RepeatedCall("dispatcher-orphans", self._orphan, every=ORPHAN_CHECK, retry=RETRY)
        self._leads = False
        self._unsubscribe: Callable[[], None] = lambda: None

    # --- lifecycle ---------------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Start accepting sessions. Nodes keep their status until they report or time out."""
        self._leads = True
        self._unsubscribe = self._store.subscribe(self._changed)
        view = self._store.view()
        self._nodes = Liveness(heartbeat_period(view.cluster()))
        for node in view.all(Node):
            self._expect(node)
        occupied = {task.node_id for task in view.all(Task) if task.node_id and occupies_node(task)}
        self._removed = {node_id for node_id in occupied if view.get(Node, node_id) is None}
        for loop in (self._watch, self._orphans, self._reports):
            await loop.start()

    async def stop(self) -> None:
        """End all sessions; nodes look for the next leader."""
        self._leads = False
        self._unsubscribe()
        for session in list(self._sessions.values()):
            session.end("this manager no longer leads")
        for loop in (self._watch, self._orphans, self._reports):
            await loop.stop()

    async def session(self, node_id: str, channel: Channel) -> None:
        """Serve a node's connection until it ends. Returns at once if this manager does not lead. The caller
        authenticates the node first and closes the channel afterwards."""
        if not self._leads:
            return
        session = Session(node_id, channel, Outbox(node_id, self._gossip_port), self._store, self)
        before = self._sessions.get(node_id)
        self._sessions[node_id] = session
        if before is not None:
            before.end("a newer session of this node took its place")
        try:
            await session.run()
        finally:
            if self._sessions.get(node_id) is session:
                del self._sessions[node_id]
                if session.closed_by_node:
                    self._nodes.closed(node_id, self._now())

    def send(self, node_id: str, message: ToNode) -> bool:
        """Send a message in the node's session; False when it has none now."""
        session = self._sessions.get(node_id)
        if session is None or not session.registered:
            return False
        session.outbox.enqueue(message)
        return True

    def all_know_signatures(self) -> bool:
        """Whether every node that is not down runs an agent that supports signed rows."""
        found = (self._sessions.get(node.id) for node in self._store.view().all(Node) if node.status.state != "down")
        return all(session is not None and session.outbox.data_path is not None for session in found)

    # --- calls from sessions -----------------------------------------------------------------------------------------

    def heartbeat(self, node_id: str) -> None:
        """Record a message from a node. It counts only if the session is registered, so non-members are ignored and a
        down node must register again."""
        session = self._sessions.get(node_id)
        if session is not None and session.registered:
            self._nodes.heartbeat(node_id, self._now())

    async def register(self, node_id: str, hello: Hello) -> bool:
        """Mark the node ready and store its address and description. Returns False if it is not a member. Raises
        ValueError for invalid data."""
        addr = reported.address(hello.advertise)
        before = self._store.view().get(Node, node_id)
        status = NodeStatus(state="ready", addr=addr)
        known = await self._change_node(node_id, hello.description, status, hello.agent[:64])
        if before is not None and (before.status.state, before.status.addr) != ("ready", addr):
            log.info("node %s is ready at %s", node_id, addr)
        if known:
            self._nodes.heartbeat(node_id, self._now())
        return known

    async def describe(self, node_id: str, description: NodeDescription) -> None:
        """Store the node's new description. Raises ValueError if it is invalid."""
        await self._change_node(node_id, description, None)

    async def _change_node(
        self, node_id: str, description: NodeDescription, status: NodeStatus | None, agent: str | None = None
    ) -> bool:
        """Store a node's report about itself. Returns False if the node does not exist. Frequent description changes
        are rate-limited; the delay affects only that node's session."""
        description = reported.description(description)
        node = self._store.view().get(Node, node_id)
        if node is not None and node.description != description:
            await asyncio.sleep(self._changes.wait(node_id, self._now()))

        def write(tx: Tx) -> bool:
            node = tx.get(Node, node_id)
            if node is None:
                return False
            build = node.agent if agent is None else agent
            new = replace(node, description=description, status=status or node.status, agent=build)
            if new != node:
                tx.update(new)
            return True

        return await self._store.update(write)

    def report(self, node_id: str, updates: list[TaskStatusUpdate]) -> None:
        """Queue the node's task status updates for writing. Raises ValueError for invalid data."""
        view, stamp = self._store.view(), rfc3339(self._clock())
        own = [update for update in updates if (task := view.get(Task, update.task_id)) and task.node_id == node_id]
        self._reports.add(
            node_id, [TaskStatusUpdate(update.task_id, reported.status(update.status, stamp)) for update in own]
        )

    # --- store changes -----------------------------------------------------------------------------------------------

    def _changed(self, changes: list[Change]) -> None:
        everybody = False
        for change in changes:
            old, new = change.old, change.new
            if change.kind is Task:
                for node_id in nodes_to_notify(old, new):
                    if node_id in self._sessions:
                        self._sessions[node_id].outbox.mark_task(change.id)
            elif change.kind is Node:
                everybody |= _as_manager(old) != _as_manager(new)
                self._node_changed(change.id, old, new)
            elif change.kind in (Secret, Config):
                for session in self._sessions.values():
                    session.outbox.mark_file(change.kind, change.id)
            elif change.kind is Cluster:
                everybody = True
                self._nodes.period = heartbeat_period(new)
            elif change.kind is Network:
                everybody = True
        if everybody:
            for session in self._sessions.values():
                session.outbox.mark_welcome()

    def _node_changed(self, node_id: str, old: Node | None, new: Node | None) -> None:
        if new is not None:
            if old is None:
                self._expect(new)
            if node_id in self._sessions:
                self._sessions[node_id].outbox.mark_welcome()
            return
        self._nodes.forget(node_id)
        self._changes.forget(node_id)
        if node_id in self._sessions:
            self._sessions[node_id].end("the node was removed from the cluster")
        self._removed.add(node_id)
        self._orphans.wake()

    # --- silent nodes ------------------------------------------------------------------------------------------------

    def _expect(self, node: Node) -> None:
        if node.status.state != "down":
            self._nodes.expect(node.id, self._now())

    async def _watch_nodes(self) -> None:
        dead = self._nodes.check(self._now(), self._gossip)
        self._watch.every = self._nodes.interval
        for node_id, message in dead:
            log.warning("node %s is down: %s", node_id, message)
            if node_id in self._sessions:
                self._sessions[node_id].end("nothing was heard of it")  # a live node reconnects and sends Hello

        def write(tx: Tx, part: Sequence[tuple[str, str]]) -> None:
            for node_id, message in part:
                node = tx.get(Node, node_id)
                if node is not None and node.status.state != "down":
                    tx.update(replace(node, status=replace(node.status, state="down", message=message)))

        try:
            await self._store.update_in_parts(dead, write)
        except ClusterError:
            for node_id, _ in dead:
                node = self._store.view().get(Node, node_id)
                if node is not None:
                    self._expect(node)
            raise

    # --- orphaned tasks ----------------------------------------------------------------------------------------------

    async def _orphan(self) -> None:
        for node_id in sorted(self._removed | self._long_down()):
            tasks = [task.id for task in self._store.view().find(Task, node_id=node_id) if occupies_node(task)]
            write = functools.partial(_orphan, node_id=node_id, stamp=rfc3339(self._clock()))
            await self._store.update_in_parts(tasks, write)
            self._removed.discard(node_id)

    def _long_down(self) -> set[str]:
        """Down nodes whose object has not changed for ORPHAN_AFTER. Going down counts as a change."""
        return {
            node.id
            for node in self._store.view().all(Node)
            if node.status.state == "down" and self._clock() - parse_rfc3339(node.updated_at) >= ORPHAN_AFTER
        }

    def _now(self) -> float:
        return asyncio.get_running_loop().time()


def _orphan(tx: Tx, task_ids: Iterable[str], *, node_id: str, stamp: str) -> None:
    """Orphan these tasks of a node, if it is gone or down and they are unfinished."""
    node = tx.get(Node, node_id)
    if node is not None and node.status.state != "down":
        return
    for task_id in task_ids:
        task = tx.get(Task, task_id)
        if task is not None and task.node_id == node_id and occupies_node(task):
            message = REMOVED_TEXT if node is None else task.status.message
            status = replace(task.status, state=TaskState.ORPHANED, timestamp=stamp, message=message)
            tx.update(replace(task, status=status))


def _as_manager(node: Node | None) -> str:
    """The manager address that other nodes use; empty if the node is not a manager."""
    return node.manager_status.addr if node is not None and node.manager_status is not None else ""
