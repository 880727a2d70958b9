"""Waits until the machine has finished the work that an earlier measurement has left."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

AT_REST = 0.25  # busy cores; six idle hosts need less than half of this
LOOK = 0.5  # seconds over which the busy cores are counted
PATIENCE = 20  # looks before a run starts on a busy machine


async def comes_to_rest() -> bool:
    """Wait until the machine is at rest. False if it stays busy."""
    for _ in range(PATIENCE):
        before = busy_seconds()
        await asyncio.sleep(LOOK)
        if busy_seconds() - before < AT_REST * LOOK:
            return True
    return False


def busy_seconds() -> float:
    """How long all cores together have worked, or waited for the disk."""
    user, nice, system, _idle, disk, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + disk + irq + softirq) / os.sysconf("SC_CLK_TCK")
