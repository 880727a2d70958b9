"""The log driver and the size limit of tasks whose service and cluster name no driver.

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
        """Give the limit to the body that creates a container, if it needs one. Raises EngineGone."""
        own = body["HostConfig"].get("LogConfig", {})
        if own.get("Type"):
            return
        async with self._asking:
            try:
                self._defaults = self._defaults or await self._read_defaults(body["Image"])
            except EngineRefusal as error:
                log.warning("cannot read the engine's log settings, so one task gets no log limit: %s", error)
                return
            driver, inherited = self._defaults
        chosen = inherited | (own.get("Config") or {})
        if driver == LOCAL or (driver == DRIVER and not chosen):
            chosen.pop("compress", None)  # the host compresses the files that it keeps
            body["HostConfig"]["LogConfig"] = {"Type": DRIVER, "Config": OPTIONS | chosen}

    async def _read_defaults(self, image: str) -> tuple[str, dict[str, str]]:
        driver = (await self._engine.info()).get("LoggingDriver", "")
        if driver not in (DRIVER, LOCAL):
            return driver, {}
        await self._engine.remove(self._probe)  # a crash may have left it
        try:
            body = {"Image": image, "Cmd": ["none"], "HostConfig": {"NetworkMode": "none"}}
            created = await self._engine.create(self._probe, body)
            found = await self._engine.get(dict[str, Any], f"/containers/{created}/json")
        finally:
            await self._engine.remove(self._probe)
        return driver, found["HostConfig"]["LogConfig"].get("Config") or {}
