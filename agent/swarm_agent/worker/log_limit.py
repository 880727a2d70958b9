"""The size limit for the logs of tasks whose service, cluster and engine set no logging.

The limit is part of the container, not of the task, so no task restarts for it. The API does not show an engine's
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
OPTIONS = {"max-size": "10m", "max-file": "3"}  # with one file, `docker logs --follow` can hang (moby/moby#39235)


class LogLimit:
    """`probe`: the name of the container that shows the engine's settings."""

    def __init__(self, engine: Engine, probe: str) -> None:
        self._engine, self._probe = engine, probe
        self._applies: bool | None = None
        self._asking = asyncio.Lock()

    def forget(self) -> None:
        """The engine may have restarted with other settings."""
        self._applies = None

    async def add_to(self, body: dict[str, Any]) -> None:
        """Give the limit to the body that creates a container, if it needs one. Raises EngineGone."""
        if "LogConfig" in body["HostConfig"]:
            return
        async with self._asking:
            try:
                if self._applies is None:
                    self._applies = await self._engine_has_defaults(body["Image"])
            except EngineRefusal as error:
                log.warning("cannot read the engine's log settings, so one task gets no log limit: %s", error)
            if self._applies:
                body["HostConfig"]["LogConfig"] = {"Type": DRIVER, "Config": OPTIONS}

    async def _engine_has_defaults(self, image: str) -> bool:
        if (await self._engine.info()).get("LoggingDriver") != DRIVER:
            return False
        await self._engine.remove(self._probe)  # a crash may have left it
        try:
            body = {"Image": image, "Cmd": ["none"], "HostConfig": {"NetworkMode": "none"}}
            created = await self._engine.create(self._probe, body)
            found = await self._engine.get(dict[str, Any], f"/containers/{created}/json")
        finally:
            await self._engine.remove(self._probe)
        return not found["HostConfig"]["LogConfig"].get("Config")
