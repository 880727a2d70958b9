"""Helpers that check an agent upgrade for disruption: HTTP load, a newer agent archive and container start times."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from tests.support.labkit import ROOT, Host, Lab
from tests.support.waiting import eventually


class Load:
    """Sends requests to each host in turn from a background thread. Each request uses a new connection."""

    def __init__(self, lab: Lab, port: int) -> None:
        self.addresses = [host.address for host in lab]
        self.port = port
        self.asked = 0
        self.failures: list[str] = []
        self.failed_periods: list[tuple[str, float, float]] = []  # address, begin and end on the monotonic clock
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Load:
        self._thread.start()
        eventually(lambda: self.asked > 10)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stop.is_set():
            address = self.addresses[self.asked % len(self.addresses)]
            begun = time.monotonic()
            try:
                with urllib.request.urlopen(f"http://{address}:{self.port}/", timeout=10) as answer:
                    answer.read()
            except (OSError, urllib.error.URLError) as error:
                self.failures.append(f"{address}: {error}")
                self.failed_periods.append((address, begun, time.monotonic()))
            self.asked += 1
            self._stop.wait(0.02)


def python_of(host: Host) -> str:
    """The version of a host's Python, as `agent/package.py` wants it."""
    return host.exec("python3 -c 'import sys; print(*sys.version_info[:2], sep=chr(46))'").out


def next_version(folder: Path, host: Host) -> str:
    """Build an agent archive for this host's Python, from sources that differ only in one comment."""
    shutil.copytree(
        ROOT / "agent", folder / "agent", ignore=shutil.ignore_patterns("__pycache__", "*.egg-info", "build")
    )
    (folder / "client").symlink_to(ROOT / "client")
    with (folder / "agent" / "swarm_agent" / "__init__.py").open("a") as file:
        file.write("\n# The next version.\n")
    done = subprocess.run(
        [sys.executable, str(folder / "agent" / "package.py"), "--cache", str(ROOT / ".cache"),
         "--python", python_of(host)],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    return str(json.loads(done.stdout.splitlines()[-1])["archive"])


def containers(lab: Lab) -> dict[str, str]:
    """Map the id of each running task container to its start time, for all running hosts."""
    form = "--format '{{.Id}} {{.State.StartedAt}}'"
    found = {}
    for host in (each for each in lab if each.state == "running"):
        ids = host.engine("ps -q --no-trunc --filter label=com.docker.swarm.task.id").out.split()
        lines = host.engine(f"inspect {form} {' '.join(ids)}").lines if ids else []
        found.update(line.split(" ", 1) for line in lines)
    return found
