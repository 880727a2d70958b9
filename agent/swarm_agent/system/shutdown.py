"""Makes the engine stop its containers when the host shuts down. systemd runs this file before it stops the engine.

With live-restore the engine leaves them running, and they get SIGTERM only after all units have stopped. `docker stop`
does not help: a container with `restart: unless-stopped` would not return at boot. So live-restore is turned off for
the engine's last moments. The changed options are mounted over daemon.json, so no loss of power can make them last.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from .unix_http import UnixConnection

ENGINE_CONFIG = Path("/etc/docker/daemon.json")
ENGINE_SOCKET = Path("/run/docker.sock")
PATIENCE = 15.0  # seconds for an answer of systemd or the engine, and for the reload


def is_host_stopping() -> bool:
    """Return whether systemd is stopping the whole host, and not only this unit. Blocking."""
    try:
        answer = subprocess.run(["systemctl", "is-system-running"], capture_output=True, timeout=PATIENCE)
    except (OSError, subprocess.TimeoutExpired):
        return False
    return answer.stdout.strip() == b"stopping"


def has_live_restore() -> bool:
    with contextlib.closing(UnixConnection(ENGINE_SOCKET, PATIENCE)) as engine:
        engine.request("GET", "/info")
        return bool(json.load(engine.getresponse()).get("LiveRestoreEnabled"))


def turn_off_live_restore(engine_pid: int) -> None:
    """Change the option in the running engine only. Raises TimeoutError if the engine ignores the reload."""
    options = {**json.loads(ENGINE_CONFIG.read_bytes()), "live-restore": False}
    with tempfile.NamedTemporaryFile("w", dir="/run") as changed:
        json.dump(options, changed)
        changed.flush()
        subprocess.run(["mount", "--bind", changed.name, ENGINE_CONFIG], check=True)
        try:
            os.kill(engine_pid, signal.SIGHUP)
            deadline = time.monotonic() + PATIENCE
            while has_live_restore():
                if time.monotonic() > deadline:
                    raise TimeoutError("the engine keeps live-restore on")
                time.sleep(0.05)
        finally:
            subprocess.run(["umount", "--lazy", ENGINE_CONFIG], check=True)


def main() -> None:
    engine_pid = os.environ.get("MAINPID")  # not set if the engine has ended by itself
    try:
        if engine_pid and is_host_stopping() and has_live_restore():
            turn_off_live_restore(int(engine_pid))
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"the containers will not get their own stop signals: {error}")


if __name__ == "__main__":
    main()
