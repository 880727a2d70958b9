"""Tests that the engine's own rules are in place, in iptables or in its table of nftables.

The agent restores its rules when another program flushes them. The engine does not, until it restarts.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from pathlib import Path
from typing import Any

from swarm_agent.model.host.checks import FIREWALL
from swarm_agent.model.objects import Fault
from swarm_agent.network.kernel.firewall import generation
from swarm_agent.network.kernel.nftables import ENGINE_TABLE, has_table
from swarm_agent.system.engine import EngineError, EngineHttp

ENTRIES = (("nat", "PREROUTING"), ("filter", "FORWARD"))
"""The chains from which each supported engine jumps to its own."""

LEGACY_TABLES = Path("/proc/net/ip_tables_names")
ENGINE_SECONDS = 3.0
EFFECT = "tasks of new networks fail there, and containers may not reach the outside"


class FirewallCheck:
    """It runs iptables only after a change of the rules, if the kernel counts those."""

    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine
        self._intact_at: int | None = None  # the nftables generation
        self._is_needed = False

    async def findings(self) -> list[Fault]:
        now = None if _uses_legacy_tables() else generation()
        if now is not None and now == self._intact_at:
            return []
        if not await asyncio.to_thread(_rules_are_missing):
            self._intact_at = now
            return []
        with contextlib.suppress(EngineError):  # then the last answer counts
            networks = await self._engine.get(list[dict[str, Any]], "/networks", timeout=ENGINE_SECONDS)
            self._is_needed = any(it.get("Driver") == "bridge" and not it.get("Internal") for it in networks)
        return [Fault(check=FIREWALL, detail=EFFECT)] if self._is_needed else []


def leads_to_engine(rules: str) -> bool:
    """Whether a chain, as `iptables -S` prints it, jumps to the engine's rules. DOCKER-USER has those of the user."""
    targets = (rule.rpartition(" -j ")[2] for rule in rules.splitlines())
    return any(target.startswith("DOCKER") and target != "DOCKER-USER" for target in targets)


def _rules_are_missing() -> bool:
    return not has_table(ENGINE_TABLE) and not all(leads_to_engine(_rules(table, chain)) for table, chain in ENTRIES)


def _rules(table: str, chain: str) -> str:
    command = ["iptables", "-w", "5", "-t", table, "-S", chain]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout


def _uses_legacy_tables() -> bool:
    try:
        return bool(LEGACY_TABLES.read_bytes())
    except OSError:
        return False
