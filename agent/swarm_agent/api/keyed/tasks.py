"""A key's calls about one of its tasks: logs, exec, the terminal of a run, and ports.

A container is named by its task, which is looked up among the key's objects. So no other container can be named.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.access.calls import administrators_only, require_stack
from swarm_agent.api import log_search, logs
from swarm_agent.api.engine_queries import agent_of, engine_of
from swarm_agent.api.message import Response, Stream, Upgrade, begin_stream, json_response
from swarm_agent.api.own_disks import make_room_for_exec
from swarm_agent.api.remote import by_full_name, by_short_name
from swarm_agent.manager.control.lookup import find
from swarm_agent.model.base import Object, always, encode
from swarm_agent.model.errors import BadRequest, Forbidden, NotFound
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.runs import RUN_OF
from swarm_agent.model.states import TaskState

from .context import KeyedContext
from .hosts import upgrade

_WORD = re.compile(r"[A-Za-z0-9+-]{1,20}")


class ExecCreation(Object, frozen=True):
    """All fields of the engine's request."""

    attach_stdin: bool = False
    attach_stdout: bool = False
    attach_stderr: bool = False
    console_size: list[int] | None = None
    detach_keys: str = ""
    tty: bool = msgspec.field(default=False, name="Tty")
    cmd: list[str] = []
    env: list[str] = []
    user: str = ""
    working_dir: str = ""
    privileged: bool = False


class ExecBeginning(Object, frozen=True):
    detach: bool = always(bool)
    tty: bool = msgspec.field(default=False, name="Tty")
    console_size: list[int] | None = None


async def open_logs(kind: type[Service] | type[Task], context: KeyedContext) -> Stream:
    subject = find(await context.visible(), kind, context.term)
    if context.request.flag("details") and context.key.grant.role != "deploy":
        raise Forbidden("the details of a log need the role deploy, because they can hold the values of variables")
    return await logs.open_logs(kind, replace(context, term=subject.id))


async def search_logs(context: KeyedContext) -> Stream:
    """Search one of the key's stacks. Hosts file logs by stack, so this also holds for a service that is gone."""
    require_stack(context.key, log_search.read_query(context.request).stack)
    return await log_search.search_all_hosts(context)


async def find_task(context: KeyedContext, term: str) -> Task:
    """One of the key's tasks that has a container. Raises NotFound, BadRequest."""
    own = await context.visible()
    task = by_full_name(own, term) or by_short_name(own, term)
    if task is None:
        raise NotFound(f"No such container: {term}")
    if not task.node_id or not (task.container_id or task.status.state is TaskState.READY):
        raise NotFound(f"task {task.id} has no container (it is {task.status.state})")
    return task


def _container(task: Task) -> str:
    """A task reports no container's id before its start."""
    return f"/containers/{task.container_id or task.name}"


def _words(context: KeyedContext, *names: str) -> dict[str, str]:
    """These parameters of the query. Raises BadRequest."""
    found = {name: text for name, text in context.request.query.items() if name in names}
    for name, text in found.items():
        if not _WORD.fullmatch(text):
            raise BadRequest(f"invalid value for {name}: {text[:40]!r}")
    return found


async def _post(context: KeyedContext, task: Task, path: str, query: dict[str, str], body: bytes = b"") -> Response:
    async with engine_of(context.node, task.node_id) as engine:
        return await engine.call("POST", path, query, body)


async def _inspected(context: KeyedContext, task: Task, path: str) -> dict[str, Any]:
    async with engine_of(context.node, task.node_id) as engine:
        return await engine.get(dict[str, Any], f"{path}/json")


async def inspect(context: KeyedContext) -> Response:
    """What a deployment reads of a container. The rest has paths of the host."""
    task = await find_task(context, context.term)
    found = await _inspected(context, task, _container(task))
    shown = ("Type", "Name", "Destination", "RW")
    mounts = [{name: mount[name] for name in shown if name in mount} for mount in found.get("Mounts") or ()]
    return json_response({"Id": found["Id"], "State": found["State"], "Mounts": mounts})


async def wait(context: KeyedContext) -> Stream:
    task, query = await find_task(context, context.term), _words(context, "condition")

    async def parts() -> AsyncGenerator[bytes, None]:
        path = f"{_container(task)}/wait"
        async with engine_of(context.node, task.node_id) as engine, engine.stream("POST", path, query) as body:
            yield b""
            async for part in body.iter_any():
                yield part

    return await begin_stream(parts())  # the client starts the container only when the engine waits


# --- the container of a run -------------------------------------------------------------------------------------------


async def _run(context: KeyedContext) -> Task:
    task = await find_task(context, context.term)
    if RUN_OF not in task.service_labels:
        raise administrators_only(context.key, "this call about a task that `swarm run` did not create")
    return task


async def attach(context: KeyedContext) -> Upgrade:
    task, query = await _run(context), _words(context, "stream", "stdin", "stdout", "stderr", "logs", "end_mark")
    return await upgrade(context, task.node_id, f"{_container(task)}/attach", query, agent=True)


async def resize(context: KeyedContext) -> Response:
    task = await _run(context)
    return await _post(context, task, f"{_container(task)}/resize", _words(context, "h", "w"))


async def kill(context: KeyedContext) -> Response:
    task = await _run(context)
    return await _post(context, task, f"{_container(task)}/kill", _words(context, "signal"))


# --- exec -------------------------------------------------------------------------------------------------------------


async def create_exec(context: KeyedContext) -> Response:
    wanted, task = context.request.json(ExecCreation), await find_task(context, context.term)
    if wanted.privileged:
        raise administrators_only(context.key, "a privileged command")
    await make_room_for_exec(context.node, task.node_id)
    reply = await _post(context, task, f"{_container(task)}/exec", {}, encode(wanted))
    if reply.status == 201:
        context.execs.add(context.key.id, msgspec.json.decode(reply.body)["Id"], task.id)
    return reply


async def _exec(context: KeyedContext) -> tuple[Task, str]:
    """The task of an exec that this key has made, and the exec's path. The key must still have that task."""
    if (copy := context.execs.on_backups[context.key.id].get(context.term)) is not None:
        return copy, f"/exec/{context.term}"
    return await find_task(context, context.execs.task_of(context.key.id, context.term)), f"/exec/{context.term}"


async def start_exec(context: KeyedContext) -> Response | Upgrade:
    wanted, (task, path) = context.request.json(ExecBeginning), await _exec(context)
    if wanted.detach:
        return await _post(context, task, f"{path}/start", {}, encode(wanted))
    query = _words(context, "end_mark")
    return await upgrade(context, task.node_id, f"{path}/start", query, encode(wanted), agent=True)


async def resize_exec(context: KeyedContext) -> Response:
    task, path = await _exec(context)
    return await _post(context, task, f"{path}/resize", _words(context, "h", "w"))


async def inspect_exec(context: KeyedContext) -> Response:
    found = await _inspected(context, *await _exec(context))
    return json_response({name: found.get(name) for name in ("ID", "ContainerID", "Running", "ExitCode")})


async def interrupt_exec(context: KeyedContext) -> Response:
    task, _path = await _exec(context)
    async with agent_of(context.node, task.node_id) as agent:
        return await agent.call("POST", f"/swarm-agent/v1/execs/{context.term}/interrupt", _words(context, "kill"))


# --- ports ------------------------------------------------------------------------------------------------------------


async def connect_port(context: KeyedContext) -> Upgrade:
    task = await find_task(context, context.term)
    if (await _inspected(context, task, _container(task)))["HostConfig"]["NetworkMode"] == "host":
        raise administrators_only(context.key, "a port of a task on the host's network")  # it may be any program's
    return await upgrade(context, task.node_id, f"/swarm-agent/v1/ports/{task.id}", _words(context, "port"), agent=True)
