"""Occupies the names of Compose's containers, so that `docker compose up` fails before it reaches a task's data.

Every version of Compose stops at a name that is taken. The occupying container has none of Compose's labels, so
`down` and `--remove-orphans` do not see it. It cannot start, so a script's `docker restart`, `kill` or `exec` on the
old name fails. It keeps its name without the agent and through a reboot. After a prune, the agent creates it again.

A name is reserved while the host has a container of the service, even an ended one. That bridges restarts.
It stays reserved while Compose would start on outdated data (name_notes.py).
"""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Iterable, Mapping, Sequence

from swarm_agent.model.service.depends_on import STACK
from swarm_agent.system.engine import EngineHttp, EngineRefusal
from swarm_agent.volumes.engine_volumes import EngineVolume
from swarm_agent.volumes.holder import remove_container, require_empty_image

from .containers import PROJECT, RESERVED_FOR, HostContainer, find_original, is_running

log = logging.getLogger(__name__)

IMAGE = "swarm-reserved-name"
_PROGRAM = (
    "/the container is now a task of the cluster; use swarm restart or swarm exec"  # the engine's error quotes it
)
_TEMPORARY = re.compile(r"^[0-9a-f]{12}_")  # Compose puts it before the name while it recreates a container

Names = dict[str, str]
"""STACK/SERVICE for each name of a container."""


def name_owner(task: HostContainer) -> str:
    """Return the STACK/SERVICE of a task."""
    stack = task.get_label(STACK)
    return f"{stack}/{task.service_name.removeprefix(f'{stack}_')}"


def learn_names(containers: Sequence[HostContainer], volumes: Iterable[EngineVolume]) -> Names:
    """Return the names under which Compose would run the tasks' services, as far as this host shows them."""
    labels = {volume.name: volume.labels or {} for volume in volumes}
    names = {it.name: it.reserved_for for it in containers if it.reserved_for}
    for container in containers:
        if container.task_id:
            names |= dict.fromkeys(_derive_names(container, labels), name_owner(container))
        elif task := find_original(container, containers, managed=()):
            names[_TEMPORARY.sub("", container.name)] = name_owner(task)
    return names


def learn_replaced(new_tasks: Iterable[HostContainer], containers: Iterable[HostContainer]) -> Names:
    """Return the names of Compose's containers that had stopped before a task of the same service appeared.

    That task may have a copy of their data, and Compose would start on the outdated original."""
    owners = {task.service_name: name_owner(task) for task in new_tasks}
    stopped = (it for it in containers if it.is_foreign and it.state == "exited")
    return {it.name: owners[it.service_name] for it in stopped if it.service_name and it.service_name in owners}


def _derive_names(task: HostContainer, labels: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return the default names, if the Compose project of the stack's name has created one of the task's volumes."""
    stack, _, service = name_owner(task).partition("/")
    for found in (labels[name] for name in task.written.keys() & labels.keys()):
        if found.get(PROJECT) == stack:
            separators = "-_" if found.get("com.docker.compose.version", "").startswith("1.") else "-"
            return [separator.join((stack, service, "1")) for separator in separators]
    return []


async def reserve_names(engine: EngineHttp, wanted: Names, containers: Sequence[HostContainer]) -> None:
    """Occupy the wanted names that are free. Raises EngineError."""
    running = [it for it in containers if it.reserved_for and it.name in wanted and is_running(it)]  # of release 0.10
    for container in running:
        await remove_container(engine, container.id)
    free = sorted(wanted.keys() - {it.name for it in containers if it not in running})
    if free:
        await require_empty_image(engine, IMAGE)
    for name in free:
        settings = {"NetworkMode": "none", "LogConfig": {"Type": "none"}}
        body = {
            "Image": IMAGE,
            "Entrypoint": [_PROGRAM],
            "Labels": {RESERVED_FOR: wanted[name]},
            "HostConfig": settings,
        }
        await engine.ask("POST", "/containers/create", {"name": name}, body)
        log.info("reserved the container name %s, so that Compose cannot start a second %s", name, wanted[name])


async def release_names(engine: EngineHttp, reservations: Sequence[HostContainer]) -> None:
    """Raises EngineError."""
    for container in reservations:
        await remove_container(engine, container.id)
        log.info("released the container name %s", container.name)
    with contextlib.suppress(EngineRefusal):  # other reservations use it
        await engine.ask("DELETE", f"/images/{IMAGE}")
