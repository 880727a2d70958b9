"""The log driver of tasks whose service and cluster name none, and the size limit of each json-file log that has none.

Hosts keep only the files of json-file. So it replaces an engine's default driver `local`, which takes the same options,
and whose files no other program may read. Any other default sends the lines somewhere, and stays.

Both are part of the container, not of the task, so no task restarts for them. The API does not show an engine's
`log-opts`, but the engine adds them to each new container. So one is created, read and removed, once for each start of
the engine.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any

from swarm_agent.system.engine import EngineRefusal

from .engine_calls import Engine

log = logging.getLogger(__name__)

DRIVER = "json-file"  # the engine's default, which has no limit of its own
LOCAL = "local"
OPTIONS = {"max-size": "10m", "max-file": "3"}  # with one file, `docker logs --follow` can hang (moby/moby#39235)


class LogLimit:
    """`probe`: the name of the container that shows the engine's settings."""

    def __init__(self, engine: Engine, probe: str) -> None:
        self._engine, self._probe = engine, probe
        self._defaults: tuple[str, dict[str, str]] | None = None
        self._asking = asyncio.Lock()

    def forget(self) -> None:
        """The engine may have restarted with other settings."""
        self._defaults = None

    async def add_to(self, body: dict[str, Any]) -> None:
        """Give the limit to the body that creates a container, if it needs one. Raises EngineError."""
        own = body["HostConfig"].get("LogConfig", {})
        named, options = own.get("Type"), own.get("Config") or {}
        if named and (named != DRIVER or "max-size" in options):
            return
        default, inherited = await self._find_defaults(body["Image"])
        driver = named or default
        chosen = (inherited if driver == default else {}) | options  # as the engine merges them
        if driver == LOCAL:
            chosen.pop("compress", None)  # the host compresses the files that it keeps
        if driver == LOCAL or (driver == DRIVER and "max-size" not in chosen):
            body["HostConfig"]["LogConfig"] = {"Type": DRIVER, "Config": OPTIONS | chosen}

    async def _find_defaults(self, image: str) -> tuple[str, dict[str, str]]:
        """Return the engine's default driver and its options."""
        async with self._asking:
            if self._defaults is None:
                driver = (await self._engine.info()).get("LoggingDriver", "")
                try:
                    self._defaults = driver, await self._read_options(image) if driver in (DRIVER, LOCAL) else {}
                except EngineRefusal as error:
                    log.warning("cannot read the engine's log options, so one task gets the default limit: %s", error)
                    return driver, {}
            return self._defaults

    async def _read_options(self, image: str) -> dict[str, str]:
        await self._engine.remove(self._probe)  # a crash may have left it
        try:
            body = {"Image": image, "Cmd": ["none"], "HostConfig": {"NetworkMode": "none"}}
            created = await self._engine.create(self._probe, body)
            found = await self._engine.get(dict[str, Any], f"/containers/{created}/json")
        finally:
            await self._engine.remove(self._probe)
        return found["HostConfig"]["LogConfig"].get("Config") or {}
