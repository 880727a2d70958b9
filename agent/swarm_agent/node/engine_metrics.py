"""The engine's own metrics, for the agent's scrape.

Every engine since 17.04 serves them on a unix socket, also without the setting `metrics-addr`: the socket exists for
metrics plugins (moby: daemon/metrics_unix.go).
"""

from __future__ import annotations

from pathlib import Path

from swarm_agent.engine import EngineError, EngineHttp

SOCKET = Path("/run/docker/metrics.sock")
TIMEOUT = 0.5  # seconds; a busy engine answers in a few milliseconds
PREFIX = "engine_daemon_"
"""The other metrics describe Go, the process, and the engine's own Swarm, which is off."""


async def read(socket: Path = SOCKET) -> str:
    """The metrics in Prometheus' text format; empty when the engine does not answer in time."""
    async with EngineHttp(str(socket)) as engine:
        try:
            text = (await engine.ask("GET", "/metrics", timeout=TIMEOUT)).decode(errors="replace")
        except EngineError:
            return ""
    starts = (PREFIX, f"# HELP {PREFIX}", f"# TYPE {PREFIX}")
    return "".join(f"{line}\n" for line in text.splitlines() if line.startswith(starts))
