"""Containers of tasks, wherever they run: `docker exec`, `attach`, `logs`, `inspect`, `cp`, … from any manager.

When this host's engine does not know the container of a call, the call may mean a task on another host: by task id,
task name (SERVICE.SLOT.TASK), place (SERVICE.SLOT) or container id. Then the connection is joined to that engine.

Later calls name an exec by its id alone. So its host is remembered; after a restart of the agent all hosts are asked.

Another host's engine gets a path without API version, since two engines may have none in common (20.10 speaks up to
1.41, 29 from 1.44 on).

Trap: both `docker inspect TASK-ID` and `docker exec TASK-ID` first ask for a container. So GET /containers/{id}/json
shows the container's members and then the task's.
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

MAX_EXECS = 10_000  # execs; the oldest are forgotten first
SHORTEST = 4  # characters of an id that is looked for in the cluster

_CONTAINER = re.compile(r"/containers/([^/]+)(/.*)?")
_VERSION = re.compile(r"^/v\d+\.\d+(?=/)")
_EXEC = re.compile(r"/exec/([^/]+)/(start|resize|json)")
_NO_TERMS = ("json", "create", "prune")
_HEX = re.compile(r"[0-9a-f]+")


@dataclass(frozen=True, slots=True)
class RemoteTarget:
    """Where a call belongs that this host's engine cannot answer. `container` is empty for calls about an exec."""

    node_id: str
    container: str
    makes_exec: bool = False
    shows: Task | None = None  # the task whose document goes with the container's

    @property
    def joins(self) -> bool:
        """The call is carried out with the connection; else it is carried out here, on the client's behalf."""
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
        """Where to send the call; None for this host's engine, as it is. `path` is without the version.

        Raises BadRequest when the term names several tasks' containers.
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
        """The node that has an exec which was made before this agent started; empty when it is this host, or none."""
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
            if isinstance(answer, bytes):  # else it says why the node does not know the exec
                self._remember(exec_id, node_id)
                return node_id
        return ""

    async def connect(self, place: RemoteTarget | None) -> socket:
        """A connection to the engine there, or to this host's. Raises ClusterError."""
        return await (self._node.connect_engine(place.node_id) if place is not None else connect(self._engine.socket))

    async def answer(self, place: RemoteTarget, request: Request) -> Response:
        """Carry out a call that `joins` says is not to be joined. Raises ClusterError."""
        connect_there = partial(self._node.connect_engine, place.node_id)
        async with EngineClient(f"node {place.node_id}", connect_there) as engine:
            path = f"/containers/{place.container}"
            if place.shows is not None:
                try:
                    reply = await engine.call("GET", f"{path}/json", request.query)
                except ClusterError as error:  # not found: so `docker inspect` goes on and shows the task alone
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
    """The container's document with the task's members at its end. Go reads both `Id` and `ID` into one field and keeps
    the last: so `docker inspect --format {{.ID}}` gives the task's id, as in Swarm."""
    body = container.body.strip()[:-1] + b"," + encode(task)[1:] + b"\n"
    return msgspec.structs.replace(container, body=body)


def named(view: Reader, term: str) -> Task | None:
    """The task with exactly this id or full name: found without a search."""
    task = view.get(Task, term.rpartition(".")[2])
    return task if task is not None and term in (task.id, task.name) else None


def meant(view: Reader, term: str) -> Task | None:
    """The task that a shortened id, a container's id or a place names. Raises BadRequest when there are several."""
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
    """Of a slot's tasks the one that runs, else the newest."""
    return max(tasks, key=lambda task: (task.status.state is TaskState.RUNNING, task.created_at), default=None)
