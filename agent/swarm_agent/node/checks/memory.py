"""Tests that the host has memory left. The details have no current figure, because the leader stores each change."""

from __future__ import annotations

from pathlib import Path

from swarm_agent.model.host.checks import MEMORY
from swarm_agent.model.objects import Fault
from swarm_agent.worker.memory_kills import MemoryKills, read_numbers
from swarm_client.rules.words import format_size

SHARE, ENOUGH = 0.05, 256 << 20
"""A host is short if both less than this share and fewer than these bytes are available."""
AFTER_KILL = 600  # seconds; a kill frees memory at once, so the shortage itself may never be seen


async def find_shortage(kills: MemoryKills, meminfo: Path = Path("/proc/meminfo")) -> list[Fault]:
    kills.take_sample()
    if kills.had_shortage_within(AFTER_KILL):
        symptom = f"a task was killed for lack of memory in the last {AFTER_KILL // 60} minutes"
        return [Fault(check=MEMORY, detail=symptom)]
    kibibytes = read_numbers(meminfo)
    if "MemAvailable" not in kibibytes:
        return [Fault(check=MEMORY, detail=f"cannot read {meminfo}", untested=True)]
    total = kibibytes["MemTotal"] * 1024
    least = min(int(total * SHARE), ENOUGH)
    if kibibytes["MemAvailable"] * 1024 >= least:
        return []
    detail = f"less than {format_size(least, binary=True)} of {format_size(total, binary=True)} is available"
    return [Fault(check=MEMORY, detail=detail)]
