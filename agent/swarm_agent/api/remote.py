"""Access to task containers on any host: `docker exec`, `attach`, `logs`, `inspect`, `cp`, … from any manager.

If the local engine does not know a container, the request may refer to a task on another host: by task id, task name
(SERVICE.SLOT.TASK), slot (SERVICE.SLOT) or container id. The connection is then proxied to that host's engine.

Later requests identify an exec only by its id, so its host is cached. After an agent restart, all hosts are queried.

A remote engine gets the path without an API version, because two engines may have no version in common (20.10 supports
up to 1.41, and 29 starts at 1.44).

Pitfall: both `docker inspect TASK-ID` and `docker exec TASK-ID` first request a container. So GET /containers/{id}/json
returns the container's fields followed by the task's.
"""

from __future__ import annotations

import re
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import partial
from socket import socket

import msgspec

from swarm_agent.engine import connect
from swarm_agent.model.base import encode
from swarm_agent.model.errors import BadRequest, ClusterError, NotFound
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.states import TaskState
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.engine_streams import ask_engines
from swarm_agent.store.view import Reader

from .engine import EngineClient
from .http1 import RequestHead
from .message import Request, Response

MAX_EXECS = 10_000  # cached exec locations; the oldest are evicted first
SHORTEST = 4  # minimum length of an id prefix that is searched in the cluster

_CONTAINER = re.compile(r"/containers/([^/]+)(/.*)?")
_VERSION = re.compile(r"^/v\d+\.\d+(?=/)")
_EXEC = re.compile(r"/exec/([^/]+)/(start|resize|json)")
_NO_TERMS = ("json", "create", "prune")
_HEX = re.compile(r"[0-9a-f]+")


@dataclass(frozen=True, slots=True)
class RemoteTarget:
    """The node and container that a request is routed to. `container` is empty for requests about an exec."""

    node_id: str
    container: str
    makes_exec: bool = False
    shows: Task | None = None  # the task whose JSON is appended to the container's

    @property
    def joins(self) -> bool:
        """Whether the connection is proxied. Otherwise the agent makes the request on the client's behalf."""
        return not self.makes_exec and self.shows is None

    def head(self, head: RequestHead) -> RequestHead:
        """The request's head with the container's id in place of the term, and without an API version."""
        target = _VERSION.sub("", head.target)
        if self.container:
            target = re.sub(r"(/containers/)[^/?]+", rf"\g<1>{self.container}", target, count=1)
        line, rest = head.raw.split(b"\r\n", 1)
        method, _, version = line.split(b" ")
        return replace(head, target=target, raw=b" ".join((method, target.encode("latin-1"), version)) + b"\r\n" + rest)


class RemoteContainers:
    def __init__(self, node: ClusterNode, engine: EngineClient) -> None:
        self._node = node
        self._engine = engine
        self._execs: OrderedDict[str, str] = OrderedDict()  # exec id → node id

    async def place(self, method: str, path: str) -> RemoteTarget | None:
        """Route a request. None means: send it unchanged to the local engine. `path` has no version prefix.

        Raises BadRequest if the search term matches the containers of several tasks.
        """
        found = _EXEC.fullmatch(path)
        if found is not None:
            node_id = self._execs.get(found[1]) or await self._where(found[1])
            return RemoteTarget(node_id, "") if node_id else None
        found = _CONTAINER.fullmatch(path)
        if found is None or found[1] in _NO_TERMS or not self._node.is_manager:
            return None
        try:
            view = self._node.manager().store.view()
        except ClusterError:
            return None
        term = found[1]
        task = named(view, term)
        if task is None:
            if (await self._engine.call("GET", f"/containers/{term}/json")).status != 404:
                return None
            task = meant(view, term)
        if task is None:
            return None
        container = task.container_id if task.node_id else ""
        if not container:
            raise NotFound(f"task {task.id} has no container (it is {task.status.state})")
        if method == "GET" and found[2] == "/json" and task.id.startswith(term):
            return RemoteTarget(task.node_id, container, shows=task)
        return RemoteTarget(task.node_id, container, makes_exec=method == "POST" and found[2] == "/exec")

    async def _where(self, exec_id: str) -> str:
        """Find the node of an exec that is not cached. Empty if the exec is on this host or was not found."""
        if not self._node.is_manager or (await self._engine.call("GET", f"/exec/{exec_id}/json")).status != 404:
            return ""
        try:
            nodes = self._node.manager().store.view().all(Node)
        except ClusterError:
            return ""
        others = [node.id for node in nodes if node.id != self._node.node_id and node.status.state == "ready"]
        path = f"/exec/{exec_id}/json"
        answers = await ask_engines(others, self._node.connect_engine, lambda engine: engine.ask("GET", path))
        for node_id, answer in answers.items():
            if isinstance(answer, bytes):  # otherwise it is the node's error message
                self._remember(exec_id, node_id)
                return node_id
        return ""

    async def connect(self, place: RemoteTarget | None) -> socket:
        """Connect to the target's engine, or to the local engine for None. Raises ClusterError."""
        return await (self._node.connect_engine(place.node_id) if place is not None else connect(self._engine.socket))

    async def answer(self, place: RemoteTarget, request: Request) -> Response:
        """Handle a request that is not proxied (`joins` is false). Raises ClusterError."""
        connect_there = partial(self._node.connect_engine, place.node_id)
        async with EngineClient(f"node {place.node_id}", connect_there) as engine:
            path = f"/containers/{place.container}"
            if place.shows is not None:
                try:
                    reply = await engine.call("GET", f"{path}/json", request.query)
                except ClusterError as error:  # on 404, `docker inspect` continues and shows only the task
                    raise NotFound(f"the container of task {place.shows.id} cannot be inspected: {error}") from error
                return with_task(reply, place.shows) if reply.status == 200 else reply
            reply = await engine.call("POST", f"{path}/exec", request.query, request.body)
        if reply.status == 201 and place.node_id != self._node.node_id:
            self._remember(msgspec.json.decode(reply.body)["Id"], place.node_id)
        return reply

    def _remember(self, exec_id: str, node_id: str) -> None:
        self._execs[exec_id] = node_id
        while len(self._execs) > MAX_EXECS:
            self._execs.popitem(last=False)


def with_task(container: Response, task: Task) -> Response:
    """Append the task's fields to the container's JSON. Go reads both `Id` and `ID` into one field and keeps the last.
    So `docker inspect --format {{.ID}}` prints the task's id, as in Swarm."""
    body = container.body.strip()[:-1] + b"," + encode(task)[1:] + b"\n"
    return msgspec.structs.replace(container, body=body)


def named(view: Reader, term: str) -> Task | None:
    """The task with exactly this id or full name. Needs no scan."""
    task = view.get(Task, term.rpartition(".")[2])
    return task if task is not None and term in (task.id, task.name) else None


def meant(view: Reader, term: str) -> Task | None:
    """Find a task by id prefix, container id or SERVICE.SLOT. Raises BadRequest if several match."""
    service_name, dot, slot = term.rpartition(".")
    if dot:
        services = view.find(Service, name=service_name.lower())
        if not services or not slot.isdigit():
            return None
        return _current(task for task in view.find(Task, service_id=services[0].id) if task.slot == int(slot))
    if len(term) < SHORTEST:
        return None
    found = {task.id: task for task in view.by_prefix(Task, term) if task.node_id and task.container_id}
    if _HEX.fullmatch(term):
        found |= {task.id: task for task in view.all(Task) if task.node_id and task.container_id.startswith(term)}
    if len(found) > 1:
        raise BadRequest(f"container {term} is ambiguous ({len(found)} matches found)")
    return next(iter(found.values()), None)


def _current(tasks: Iterable[Task]) -> Task | None:
    """The slot's running task, or else its newest task."""
    return max(tasks, key=lambda task: (task.status.state is TaskState.RUNNING, task.created_at), default=None)
