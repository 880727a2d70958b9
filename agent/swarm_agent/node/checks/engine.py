"""Tests that the engine answers."""

from __future__ import annotations

from swarm_agent.model.host.checks import ENGINE
from swarm_agent.model.objects import Fault
from swarm_agent.system.engine import IS_IT_RUNNING, EngineError, EngineHttp

HUNG = Fault(check=ENGINE, detail="a request to the engine timed out")


async def findings(engine: EngineHttp) -> list[Fault]:
    """The engine asks containerd for its version. It would answer /_ping even while containerd hangs."""
    try:
        await engine.ask("GET", "/version")
    except EngineError as error:
        if isinstance(error.__cause__, TimeoutError):
            return [HUNG]
        return [Fault(check=ENGINE, detail=str(error).removesuffix(f". {IS_IT_RUNNING}"))]  # a remedy follows
    return []
