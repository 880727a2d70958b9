"""Builds the messages for a node: its tasks, their secrets and configs, and the cluster information that it needs.

An `Outbox` remembers what it sent to its node. `next(view)` compares that with the store and returns the missing
messages. The `mark_*` methods select what to compare again, and set `pending`.

A task stays in a node's assignments until it is removed from the store, even after it has ended. The node keeps the
container (for its logs) for that time. There are two exceptions. An *orphaned* task is sent as gone, so the node cleans
it up. A task is not sent again if only its status changed.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.manager.control import levels
from swarm_agent.manager.feeds import Feed
from swarm_agent.manager.predicates import has_ended
from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT, ip_of, mac_of
from swarm_agent.model.network.rows import PeerRow, row_of_task
from swarm_agent.model.objects import Cluster, Config, Network, Node, NodeStatus, Secret, Task, Version
from swarm_agent.model.session import Assignments, DataPath, ManagerPeer, ToNode, Welcome
from swarm_agent.model.specs import HEARTBEAT_PERIOD
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND
from swarm_agent.pki.row_signatures import public_key, sign, sign_member
from swarm_agent.store.view import Reader
from swarm_client.rules.address_choice import is_address

from .liveness import BEATS_PER_PERIOD

log = logging.getLogger(__name__)

SEEDS = 5
"""Number of gossip seeds that a node gets. It gets more if there are more managers."""

File = TypeVar("File", Secret, Config)

_NO_VERSION = Version()
_NO_NODE_STATUS = NodeStatus()


def heartbeat_period(cluster: Cluster | None) -> float:
    """The cluster's heartbeat period in seconds."""
    period = cluster.spec.dispatcher.heartbeat_period if cluster is not None else 0
    return (period if period > 0 else HEARTBEAT_PERIOD) / SECOND


def managers(view: Reader) -> list[ManagerPeer]:
    """All managers with their management addresses, in a stable order."""
    statuses = {node.id: node.manager_status for node in view.find(Node, manages="yes")}
    found = [ManagerPeer(id_, status.addr) for id_, status in statuses.items() if status is not None and status.addr]
    return sorted(found, key=lambda peer: peer.node_id)


def gossip_seeds(view: Reader, node_id: str, port: int) -> list[str]:
    """Gossip seed addresses for a node: the managers, plus workers (ready ones first) if there are fewer than SEEDS
    managers."""
    chosen = [node for node in view.find(Node, manages="yes") if _may_be_seed(node, node_id)]
    missing = max(0, SEEDS - len(chosen))
    if missing:
        workers = [node for node in view.all(Node) if node.manager_status is None]
        ready = (node for node in workers if node.status.state == "ready" and _may_be_seed(node, node_id))
        others = (node for node in workers if node.status.state != "ready" and _may_be_seed(node, node_id))
        chosen += itertools.islice(itertools.chain(ready, others), missing)
    return sorted(f"{_bracketed(node.status.addr)}:{port}" for node in chosen)


def _may_be_seed(node: Node, asking: str) -> bool:
    """A seed must be another node with a known IP address. A hostname could keep the asking node from starting."""
    return node.id != asking and is_address(node.status.addr)


def is_in_assignments(task: Task) -> bool:
    """Whether the task belongs in its node's assignments."""
    state = task.status.state
    return state.rank >= TaskState.ASSIGNED.rank and state is not TaskState.ORPHANED


def nodes_to_notify(old: Task | None, new: Task | None) -> set[str]:
    """The nodes to notify of a task change. Usually empty, because most changes are the node's own reports."""
    tasks = [task for task in (old, new) if task is not None and is_in_assignments(task)]
    if len(tasks) == 2 and has_ended(tasks[0]) == has_ended(tasks[1]) and _same_but_status(*tasks):
        return set()
    return {task.node_id for task in tasks}


class Outbox:
    """Tracks what was sent to one node and computes the next messages. `gossip_port` is the same on all nodes."""

    def __init__(self, node_id: str, gossip_port: int, feeds: Sequence[Feed] = ()) -> None:
        self._node_id = node_id
        self._gossip_port = gossip_port
        self._tasks: dict[str, Task] = {}
        self._files: dict[type[Secret | Config], dict[str, int]] = {}
        """Versions of the secrets and configs that the node has, by id."""
        self._referenced: dict[tuple[type[Secret | Config], str], None] = {}
        """Secrets and configs that the node's unfinished tasks refer to, whether or not they exist."""
        self._welcome: Welcome | None = None
        self._row_key = ""
        """The key that signs the assignments; "" until the first ones are sent."""
        self.data_path: DataPath | None = None  # as last reported by the node
        self._marked: set[str] = set()
        self._files_marked = False
        self._welcome_marked = True
        self._fed: dict[Feed, ToNode | None] = dict.fromkeys(feeds)  # the last message of each feed
        self._marked_feeds = set(feeds)
        self._queued: list[ToNode] = []
        self.pending = asyncio.Event()  # set when `next` may have messages

    def mark_task(self, task_id: str) -> None:
        self._marked.add(task_id)
        self.pending.set()

    def mark_welcome(self) -> None:
        """Check the Welcome again: the node, the cluster, the managers or the networks may have changed."""
        self._welcome_marked = True
        self.pending.set()

    def mark_file(self, kind: type[Secret | Config], id_: str) -> None:
        if (kind, id_) in self._referenced:
            self._files_marked = True
            self.pending.set()

    def mark_feeds(self, feeds: Iterable[Feed]) -> None:
        self._marked_feeds.update(feeds)
        self.pending.set()

    def enqueue(self, message: ToNode) -> None:
        """Queue a one-off message. It follows the messages that bring the node up to date."""
        self._queued.append(message)
        self.pending.set()

    def next(self, view: Reader) -> list[ToNode]:
        """The messages that bring the node up to date, then the queued ones; none when the node is not in the store."""
        self.pending.clear()
        node = view.get(Node, self._node_id)
        if node is None:
            return []
        [cluster] = view.all(Cluster)
        complete, self._row_key = not self._row_key, cluster.row_key
        assignments = self._assignments(view, complete=complete)
        messages: list[ToNode] = []
        if self._welcome_marked:
            self._welcome_marked = False
            welcome = self._make_welcome(view, node, cluster)
            if self._welcome is None or _comparable(welcome) != _comparable(self._welcome):
                self._welcome = welcome
                # Choosing seeds scans all nodes, so do it only when the Welcome is sent.
                messages.append(replace(welcome, gossip_seeds=gossip_seeds(view, node.id, self._gossip_port)))
        messages += self._feed(view, node)  # before the tasks that depend on them
        if assignments is not None:
            messages.append(assignments)
        messages += self._queued
        self._queued.clear()
        return messages

    def _feed(self, view: Reader, node: Node) -> Iterator[ToNode]:
        """The messages of the marked feeds that have changed and that the cluster's feature level allows."""
        marked, self._marked_feeds = self._marked_feeds, set()
        for feed in (feed for feed in self._fed if feed in marked):
            try:
                message = feed.compute(view, node)
            except Exception:  # one feature's fault must not end the session
                log.exception("cannot compute a message for node %s", node.id)
                continue
            if message is not None and message != self._fed[feed] and message.needs <= levels.current(view):
                self._fed[feed] = message
                yield message

    def _assignments(self, view: Reader, *, complete: bool) -> Assignments | None:
        """The changes to tasks, secrets and configs, or their complete set."""
        if complete:
            self._tasks.clear()
            self._files.clear()
            task_ids = [task.id for task in view.find(Task, node_id=self._node_id)]
        elif self._marked or self._files_marked:
            task_ids = sorted(self._marked)
        else:
            return None
        self._marked.clear()
        self._files_marked = False
        tasks: list[Task] = []
        gone = []
        for task_id in task_ids:
            task = view.get(Task, task_id)
            known = self._tasks.get(task_id)
            if task is None or task.node_id != self._node_id or not is_in_assignments(task):
                if known is not None:
                    del self._tasks[task_id]
                    gone.append(task_id)
                    self._welcome_marked |= bool(known.networks_attachments)
                continue
            self._tasks[task_id] = task
            if known is None or known.status.state.is_terminal != task.status.state.is_terminal:
                self._welcome_marked |= bool(task.networks_attachments)
            if known is None or not _same_but_status(known, task):
                tasks.append(task)
        if self._referenced or any(any(_files_of(task)) for task in tasks):
            self._referenced = dict.fromkeys(file for task in self._tasks.values() for file in _files_of(task))
        secrets, gone_secrets = self._changed_files(view, Secret)
        configs, gone_configs = self._changed_files(view, Config)
        if not (complete or tasks or gone or secrets or gone_secrets or configs or gone_configs):
            return None
        return Assignments(
            complete=complete,
            tasks=tasks,
            gone_tasks=gone,
            secrets=secrets,
            gone_secrets=gone_secrets,
            configs=configs,
            gone_configs=gone_configs,
            signatures=self._signatures(tasks),
        )

    def _changed_files(self, view: Reader, kind: type[File]) -> tuple[list[File], list[str]]:
        """New or changed secrets or configs for the node, and the ids of those that it no longer needs."""
        found = (view.get(kind, id_) for of_kind, id_ in self._referenced if of_kind is kind)
        files = [file for file in found if file is not None]
        known, now = self._files.get(kind, {}), {file.id: file.version.index for file in files}
        self._files[kind] = now
        return [file for file in files if known.get(file.id) != now[file.id]], sorted(known.keys() - now.keys())

    def _signatures(self, tasks: Iterable[Task]) -> dict[str, bytes]:
        attached = (task for task in tasks if task.networks_attachments and not task.status.state.is_terminal)
        return {task.id: sign(self._row_key, self._node_id, row_of_task(task)) for task in attached}

    def _peers(self, node: Node) -> list[PeerRow]:
        """The peer rows that the node announces in gossip, one for each of its network attachments."""
        if self.data_path is None:
            return []
        path = self.data_path
        rows = [
            PeerRow(network_id, ip_of(address), mac_of(address), path.key, path.address, path.source)
            for network_id, address in sorted(node.attachments.items())
        ]
        return [replace(row, signature=sign(self._row_key, node.id, row)) for row in rows]

    def _make_welcome(self, view: Reader, node: Node, cluster: Cluster) -> Welcome:
        return Welcome(
            node=node,
            cluster_id=cluster.id,
            heartbeat=heartbeat_period(cluster) / BEATS_PER_PERIOD,
            managers=managers(view),
            gossip_keys=cluster.gossip_keys,
            gossip_seeds=[],
            root_ca=cluster.trust_bundle,
            issuer=cluster.tls_info.cert_issuer_public_key,
            data_path_port=cluster.data_path_port or DEFAULT_DATA_PATH_PORT,
            networks=self._networks(view, node),
            peers=self._peers(node),
            membership=sign_member(cluster.row_key, node.id, node.status.addr),
            row_key=public_key(cluster.row_key),
            level=levels.current(view),
            encryption=cluster.encryption,
        )

    def _networks(self, view: Reader, node: Node) -> list[Network]:
        """The node's overlays: ingress, its tasks' networks, and those on which it still has an address."""
        found = {network.id: network for network in view.all(Network) if network.spec.ingress}
        for task in self._tasks.values():
            if not task.status.state.is_terminal:
                for attachment in task.networks_attachments:
                    # A removed network stays in this list until its last task has ended.
                    found[attachment.network.id] = view.get(Network, attachment.network.id) or attachment.network
        for network_id in node.attachments:
            network = view.get(Network, network_id)
            if network is not None:
                found[network_id] = network
        return [found[network_id] for network_id in sorted(found) if found[network_id].is_overlay]


def _files_of(task: Task) -> Iterator[tuple[type[Secret | Config], str]]:
    """The secrets and configs that a task needs until it has ended."""
    container = task.spec.container
    if not task.status.state.is_terminal:
        yield from ((Secret, reference.secret_id) for reference in container.secrets)
        yield from ((Config, reference.config_id) for reference in container.configs)


def _same_but_status(old: Task, new: Task) -> bool:
    """Whether two versions of a task differ only in the fields that the node's own reports change."""
    return replace(old, status=new.status, version=new.version, updated_at=new.updated_at) == new


def _comparable(welcome: Welcome) -> Welcome:
    """The Welcome without the fields that do not justify a resend. Seeds are not compared: only startup needs them."""
    node = replace(welcome.node, version=_NO_VERSION, updated_at="", status=_NO_NODE_STATUS)
    return replace(welcome, node=node)


def _bracketed(address: str) -> str:
    return f"[{address}]" if ":" in address else address
