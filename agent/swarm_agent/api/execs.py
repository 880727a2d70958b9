"""POST /swarm-agent/v1/execs/ID/interrupt: Ctrl-C for an exec of this host that has no terminal. Engines lack it."""

from __future__ import annotations

import contextlib
import os
import re
import signal
from pathlib import Path

from swarm_agent.model.errors import NotFound

from .context import LocalContext
from .message import EMPTY, Response


async def interrupt(context: LocalContext) -> Response:
    """With `kill`, it sends SIGKILL."""
    if not re.fullmatch(r"[0-9a-f]{64}", context.term):
        raise NotFound(f"No such exec instance: {context.term}")
    found = await context.get(f"/exec/{context.term}/json")
    if found["Running"] and found["Pid"] > 1:
        _signal(found["Pid"], found["ContainerID"], signal.SIGKILL if context.request.flag("kill") else signal.SIGINT)
    return EMPTY


def _signal(pid: int, container_id: str, number: int) -> None:
    """runc gives each exec a session of its own. The control group shows that the number still means that process."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        if container_id in Path(f"/proc/{pid}/cgroup").read_text():
            os.killpg(pid, number)
