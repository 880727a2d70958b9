"""Hands a stopped container from one task to the next (manager/orchestrator/kept_containers.py).

The container gets the new task's addresses and name. Its labels stay, so its name tells its task (container_labels.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

from swarm_agent.model.network import predefined
from swarm_agent.system.engine import suppress_refusal

from .container_config import MULTI_NETWORK_API, Endpoints
from .engine_calls import Container, Engine
from .observe import ContainerPhase, ContainerView
from .tracked_task import TrackedTask

POLL = 0.05  # seconds between two looks at the earlier task


def find_holder(tracked: TrackedTask) -> TrackedTask | None:
    """Return the earlier task that has the container which this one keeps."""
    relatives = tracked.host.list_relatives(tracked.task) if tracked.task.keeps_container else []
    return next((it for it in relatives if it.view is not None and not it.leaving), None)


async def await_container(tracked: TrackedTask) -> Container | None:
    """Wait until the earlier task has ended, and return its container; None if there is none."""
    while (holder := find_holder(tracked)) is not None and holder.view is not None:
        if holder.status.state.is_terminal and holder.view.life is not ContainerPhase.RUNNING:
            with suppress_refusal(404):
                return await tracked.host.engine.inspect(holder.view.id)
            return None
        await tracked.interruptible(asyncio.sleep(POLL))
    return None


def is_same(container: Container, body: Mapping[str, Any], networks: Endpoints, api: tuple[int, int]) -> bool:
    """Return whether the container has the settings of this create request.

    The specs are equal, but a template may name the task, and an earlier agent may have made the container."""
    host, config = body["HostConfig"], container.config

    def list_mounts(mounts: list[dict[str, Any]] | None) -> set[tuple[str, str]]:
        return {(mount.get("Source", ""), mount["Target"]) for mount in mounts or ()}

    return (
        set(body.get("Env", ())) <= set(config.env or ())
        and body.get("Hostname", config.hostname) == config.hostname
        and list_mounts(host.get("Mounts")) == list_mounts(container.host_config.mounts)
        and (not networks or container.host_config.network_mode in networks)
        and (api >= MULTI_NETWORK_API or not config.mac_address)
    )


async def take_over(tracked: TrackedTask, container: Container, networks: Endpoints) -> None:
    """Make the container this task's, ready to start. Raises EngineError."""
    host, holder = tracked.host, find_holder(tracked)
    host.holders[container.id], tracked.earlier_start = tracked.task.id, container.state.started_at
    tracked.set_view(ContainerView(container.id, ContainerPhase.CREATED, hostname=container.config.hostname))
    if holder is not None:
        holder.set_view(None)
        await host.passing_on(holder.task, container)
    await _reconnect(host.engine, container, networks)
    await host.engine.rename(container.id, tracked.task.name)


async def discard(tracked: TrackedTask, container: Container) -> None:
    """Remove the earlier task's container, whose files the new one replaces. Raises EngineError."""
    await tracked.host.engine.remove(container.id)
    if holder := find_holder(tracked):
        holder.set_view(None)


async def _reconnect(engine: Engine, container: Container, networks: Endpoints) -> None:
    """A stopped container remembers its addresses, and the ids of its networks, which the agent may have replaced."""
    for name in (container.network_settings.networks or {}).keys() - predefined.NETWORKS.keys():
        await engine.disconnect(name, container.id)
    for name in networks.keys() - predefined.NETWORKS.keys():
        endpoint = networks[name]
        if engine.api_version < MULTI_NETWORK_API:  # such an engine derives the same MAC from the address
            endpoint = {key: value for key, value in endpoint.items() if key != "MacAddress"}
        await engine.connect(name, container.id, endpoint)
