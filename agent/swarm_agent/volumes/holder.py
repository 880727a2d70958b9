"""Keeps `docker volume prune` from managed volumes that no task uses.

The engine spares a volume while a container refers to it, but `docker system prune` removes stopped containers first.
So one container runs and mounts these volumes, read-only. It has no network and an empty image, and runs the host's own
`sh` and `sleep`. A new holder starts before the old one goes, so that a volume is held without a gap.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
import shutil
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Any

from swarm_agent.model.service.container_labels import VOLUMES_HOLDER
from swarm_agent.system.engine import EngineHttp, EngineRefusal, refusal, suppress_refusal
from swarm_agent.system.reserve import RESERVE

from .engine_volumes import HOLDER_LABEL, VolumeUser

IMAGE = "swarm-volumes-holder"
EMPTY_TAR = bytes(1024)
PROGRAMS = ("/usr", "/bin", "/lib", "/lib64")
"""The host's folders with `sh`, `sleep` and their libraries."""
TRAP = "trap exit TERM"
"""A container's first process ignores SIGTERM unless it handles it. At a shutdown, systemd would wait 90 s for it."""


class HolderContainer:
    """The methods raise EngineError."""

    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine
        self._changing = asyncio.Lock()

    async def change(self, choose: Callable[[set[str]], Collection[str]]) -> None:
        """Hold the volumes that `choose` returns, given those that are held now."""
        async with self._changing:
            query = {"all": "1", "filters": json.dumps({"label": [HOLDER_LABEL]})}
            listed = await self._engine.get(list[VolumeUser], "/containers/json", query)
            present = [it for it in listed if it.is_holder]
            names = set(choose({name for it in present for name in it.volumes}))
            fitting = next((it for it in present if it.runs and it.volumes == names), None)
            if names and fitting is None:
                borrowed = await asyncio.to_thread(RESERVE.borrow_portion)
                try:
                    await self._start(names)
                finally:
                    for folder, size in borrowed.items():
                        await asyncio.to_thread(RESERVE.take_back, folder, size)
            for container in present:
                if container is not fitting:
                    await remove_container(self._engine, container.id)
            if present and not names:
                with contextlib.suppress(EngineRefusal):
                    await self._engine.ask("DELETE", f"/images/{IMAGE}")

    async def _start(self, names: set[str]) -> None:
        name = f"{VOLUMES_HOLDER}{secrets.token_hex(4)}"
        await require_empty_image(self._engine, IMAGE)
        await self._engine.ask("POST", "/containers/create", {"name": name}, _container(names))
        try:
            await self._engine.ask("POST", f"/containers/{name}/start")
        except EngineRefusal:
            await remove_container(self._engine, name)
            raise


async def require_empty_image(engine: EngineHttp, image: str) -> None:
    """Create an image without files under this name, unless the engine has it."""
    with contextlib.suppress(EngineRefusal):
        await engine.ask("GET", f"/images/{image}/json")
        return
    async with engine.open("POST", "/images/create", {"fromSrc": "-", "repo": image}, EMPTY_TAR) as reply:
        answer = await reply.read()
    if reply.status >= 400:
        raise refusal(reply.status, answer)


async def remove_container(engine: EngineHttp, container: str) -> None:
    """Remove a container if it exists, and keep its volumes."""
    with suppress_refusal(404):
        await engine.ask("DELETE", f"/containers/{container}", {"force": "1"})


def _container(names: set[str]) -> dict[str, Any]:
    volumes = [
        {"Type": "volume", "Source": name, "Target": f"/held/{name}", "VolumeOptions": {"NoCopy": True}}
        for name in sorted(names)
    ]
    return sleeper(IMAGE, {HOLDER_LABEL: "true"}, volumes)


def _program(name: str) -> str:
    return shutil.which(name, path="/usr/bin:/bin") or name


def sleeper(
    image: str, labels: dict[str, str], volumes: list[dict[str, Any]], env: Iterable[str] = ()
) -> dict[str, Any]:
    """The body that creates a container which only keeps its image and its volumes in use.

    Nothing of the image may run. `env` is the image's, and a name without a value removes the variable."""
    programs = [{"Type": "bind", "Source": path, "Target": path} for path in PROGRAMS if Path(path).is_dir()]
    return {
        "Image": image,
        "Entrypoint": [_program("sh"), "-c", f"{TRAP}; {_program('sleep')} infinity & wait"],
        "Healthcheck": {"Test": ["NONE"]},
        "Env": [entry.partition("=")[0] for entry in env],
        "User": "65534:65534",
        "Labels": labels,
        "StopSignal": "SIGKILL",
        "HostConfig": {
            "Mounts": [{**mount, "ReadOnly": True} for mount in programs + volumes],
            "Tmpfs": {"/etc": "size=64k"},  # hides the image's ld.so.preload and ld.so.cache
            "NetworkMode": "none",
            "CapDrop": ["ALL"],
            "SecurityOpt": ["no-new-privileges", "label=disable"],  # SELinux would deny it the host's programs
            "LogConfig": {"Type": "none"},
        },
    }
