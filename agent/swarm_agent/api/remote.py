"""Access to task containers on any host: `docker exec`, `attach`, `logs`, `inspect`, `cp`, … from any manager.

If the local engine does not know a container, the request may refer to a task on another host: by task id, task name
(SERVICE.SLOT.TASK), slot (SERVICE.SLOT) or container id. The connection is then proxied to that host's engine.

Later requests identify an exec only by its id, so its host is cached. After an agent restart, all hosts are queried.

/swarm-agent/v1/nodes/ID/ with archives, copies, execs, folders or ports leads to those calls of that node's agent.

A remote engine gets the path without an API version, because two engines may have no version in common (20.10 supports
up to 1.41, and 29 starts at 1.44).

Pitfall: both `docker inspect TASK-ID` and `docker exec TASK-ID` first request a container. So GET /containers/{id}/json
returns the container's fields followed by the task's.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from functools import partial

import msgspec
from msgspec.structs import replace

from swarm_agent.model.base import encode
from swarm_agent.model.errors import BadRequest, ClusterError, NotFound
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.states import TaskState
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_agent.store.view import Reader

from .context import LocalContext, LocalHandler
from .engine_queries import EngineClient, engine_of
from .message import Response
from .network_ids import show_containers, show_local
from .own_disks import make_room_for_exec

MAX_EXECS = 10_000  # cached exec locations; the oldest are evicted first
SHORTEST = 4  # minimum length of an id prefix that is searched in the cluster

_CONTAINER = re.compile(r"/containers/([^/]+)(/.*)?")
_VERSION = re.compile(r"^/v\d+\.\d+(?=/)")
_EXEC = re.compile(r"/exec/([^/]+)/(start|resize|json)")
OF_AN_AGENT = re.compile(r"/swarm-agent/v1/nodes/([a-z0-9]+)/(archives|builds|copies|execs|folders|ports)/.+")
_SHOWING = re.compile(r"/containers/([\w.-]+/)?json")
_NO_TERMS = ("json", "create", "prune")
_HEX = re.compile(r"[0-9a-f]+")


@dataclass(frozen=True, slots=True)
class RemoteTarget:
    """The node and container that a request is proxied to. `container` is empty for requests about an exec."""

    node_id: str
    container: str = ""
    agent: bool = False  # the request is for the node's agent

    def rewrite(self, target: str) -> str:
        """A request's path and query with the container's id in place of the term, and without an API version."""
        target = _VERSION.sub("", target)
        if self.agent:
            return re.sub(r"/nodes/[^/]+", "", target, count=1)
        if self.container:
            target = re.sub(r"/containers/[^/?]+", f"/containers/{self.container}", target, count=1)
        return target


@dataclass
class RemoteContainers:
    """Finds the hosts of containers and execs."""

    _node: ClusterNode
    _engine: EngineClient
    _execs: dict[str, str] = field(default_factory=dict)  # exec id → node id, oldest first

    async def route(self, method: str, path: str) -> LocalHandler | RemoteTarget | None:
        """Route a request. A handler makes the request on the client's behalf. None means: send it unchanged to the
        local engine. `path` has no version prefix.

        Raises BadRequest if the search term matches the containers of several tasks.
        """
        target = await self._find_target(method, path)
        is_shown = method == "GET" and _SHOWING.fullmatch(path) and self._node.local_state != "inactive"
        return show_local if target is None and is_shown else target

    async def _find_target(self, method: str, path: str) -> LocalHandler | RemoteTarget | None:
        if found := OF_AN_AGENT.fullmatch(path):
            return RemoteTarget(found[1], agent=True)
        found = _EXEC.fullmatch(path)
        if found is not None:
            node_id = self._execs.get(found[1]) or await self._node_of_exec(found[1])
            return RemoteTarget(node_id) if node_id else None
        found = _CONTAINER.fullmatch(path)
        if found is None or found[1] in _NO_TERMS or (view := self._view()) is None:
            return None
        term = found[1]
        task = by_full_name(view, term)
        if task is None:
            if (await self._engine.call("GET", f"/containers/{term}/json")).status != 404:
                return None
            task = by_short_name(view, term)
        if task is None:
            return None
        if task.status.state is TaskState.READY and found[2] in ("/attach", "/wait"):
            return RemoteTarget(task.node_id, task.name)  # it reports no id before its start
        if not task.node_id or not task.container_id:
            raise NotFound(f"task {task.id} has no container (it is {task.status.state})")
        if (method, found[2]) == ("GET", "/json"):
            return partial(_inspect if task.id.startswith(term) else _show_container, task)
        if (method, found[2]) == ("POST", "/exec"):
            return partial(self._create_exec, task)
        return RemoteTarget(task.node_id, task.container_id)

    def _view(self) -> Reader | None:
        """The cluster's state; None if this host is not a working manager."""
        try:
            return self._node.manager().store.view()
        except ClusterError:
            return None

    async def _node_of_exec(self, exec_id: str) -> str:
        """Find the node of an exec that is not cached. Empty if the exec is on this host or was not found."""
        path, view = f"/exec/{exec_id}/json", self._view()
        if view is None or (await self._engine.call("GET", path)).status != 404:
            return ""
        others = [node.id for node in view.all(Node) if node.id != self._node.node_id and node.status.state == "ready"]
        answers = await ask_engines(others, self._node.connect_engine, lambda engine: engine.ask("GET", path))
        for node_id, answer in answers.items():
            if isinstance(answer, bytes):  # otherwise it is the node's error message
                self._remember(exec_id, node_id)
                return node_id
        return ""

    async def _create_exec(self, task: Task, context: LocalContext) -> Response:
        request = context.request
        await make_room_for_exec(self._node, task.node_id)
        async with engine_of(self._node, task.node_id) as engine:
            reply = await engine.call("POST", f"/containers/{task.container_id}/exec", request.query, request.body)
        if reply.status == 201 and task.node_id != self._node.node_id:
            self._remember(msgspec.json.decode(reply.body)["Id"], task.node_id)
        return reply

    def _remember(self, exec_id: str, node_id: str) -> None:
        self._execs[exec_id] = node_id
        if len(self._execs) > MAX_EXECS:
            del self._execs[next(iter(self._execs))]


async def _show_container(task: Task, context: LocalContext) -> Response:
    async with engine_of(context.node, task.node_id) as engine:
        return await show_containers(engine, f"/containers/{task.container_id}/json", context.request)


async def _inspect(task: Task, context: LocalContext) -> Response:
    """Append the task's fields to its container's JSON. Go reads both `Id` and `ID` into one field and keeps the last.
    So `docker inspect --format {{.ID}}` prints the task's id, as in Swarm."""
    try:
        reply = await _show_container(task, context)
    except ClusterError as error:  # on 404, `docker inspect` continues and shows only the task
        raise NotFound(f"the container of task {task.id} cannot be inspected: {error}") from error
    if reply.status != 200:
        return reply
    return replace(reply, body=reply.body.strip()[:-1] + b"," + encode(task)[1:] + b"\n")


def tasks_of_slot(view: Reader, term: str) -> list[Task]:
    """The tasks of a slot. `term` is SERVICE.SLOT, as `docker service ps` shows it."""
    name, _, slot = term.rpartition(".")
    service = view.by_name(Service, name)
    if service is None or not slot.isdecimal():
        return []
    return [task for task in view.find(Task, service_id=service.id) if task.slot == int(slot)]


def by_full_name(view: Reader, term: str) -> Task | None:
    """The task with exactly this id or full name. Needs no scan."""
    task = view.get(Task, term.rpartition(".")[2])
    return task if task is not None and term in (task.id, task.name) else None


def by_short_name(view: Reader, term: str) -> Task | None:
    """Find a task by id prefix, container id or SERVICE.SLOT. Raises BadRequest if several match.

    A slot means its running task, or else its newest task.
    """
    if "." in term:
        tasks = tasks_of_slot(view, term)
        return max(tasks, key=lambda task: (task.status.state is TaskState.RUNNING, task.created_at), default=None)
    if len(term) < SHORTEST:
        return None
    found = {task.id: task for task in view.by_prefix(Task, term) if task.node_id and task.container_id}
    if _HEX.fullmatch(term):
        found |= {task.id: task for task in view.all(Task) if task.node_id and task.container_id.startswith(term)}
        found = {it.container_id: it for it in sorted(found.values(), key=lambda it: it.created_at)}  # its last task
    if len(found) > 1:
        raise BadRequest(f"container {term} is ambiguous ({len(found)} matches found)")
    return next(iter(found.values()), None)
