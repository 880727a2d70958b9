"""A small process that unpauses containers: `python -m swarm_agent.backups.thaw SOCKET NOTE SECONDS`.

When its input ends, it unpauses the containers that the file NOTE lists, and deletes the file. The input also ends when
the agent dies, so no container waits for the agent to return. It also unpauses them when the seconds have passed.
"""

from __future__ import annotations

import http.client
import os
import select
import signal
import sys
import time
from pathlib import Path

from swarm_agent.system.unix_http import UnixConnection

READY, DONE = b"ready\n", b"done\n"
LATE_PAUSE = 2.0  # seconds in which the engine may still carry out a dead agent's request to pause
ENGINE_WAIT = 3600.0  # seconds for a restarting engine to return
RETRY = 0.5


def main(socket: Path, note: Path, seconds: float) -> None:
    containers = note.read_text().split()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    os.write(1, READY)
    if not select.select([0], [], [], seconds)[0]:
        _unpause_all(socket, containers)  # the agent hangs
    orderly = os.read(0, len(DONE)) == DONE
    _unpause_all(socket, containers)
    if not orderly:
        time.sleep(LATE_PAUSE)
        _unpause_all(socket, containers)
    note.unlink(missing_ok=True)


def _unpause_all(socket: Path, containers: list[str]) -> None:
    deadline = time.monotonic() + ENGINE_WAIT
    while containers := [container for container in containers if not _unpause(socket, container)]:
        if time.monotonic() > deadline:
            sys.exit(f"cannot unpause {', '.join(containers)}: the engine does not answer")
        time.sleep(RETRY)


def _unpause(socket: Path, container: str) -> bool:
    """Whether the container is not paused any more."""
    connection = UnixConnection(socket, 30)
    try:
        connection.request("POST", f"/containers/{container}/unpause")
        answer = connection.getresponse()
        return answer.status < 500 or b"is not paused" in answer.read()
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), float(sys.argv[3]))
