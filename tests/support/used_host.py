"""Makes a lab host a server that is in use: real Compose runs a shop on it. Standard library only.

The shop has PostgreSQL on a named volume, an application with ./uploads and an anonymous volume, and its own proxy.
"""

from __future__ import annotations

import itertools
import json
import secrets
import shutil
import threading
import time
import urllib.request
from http.client import HTTPException
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils import hosts
from ansible_collections.swarm.lab.plugins.module_utils.command import run
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

from tests.support import programs, stand_ins
from tests.support.buildx import fetch_buildx

FOLDER = "/root/shop"  # the agent's sandbox hides it
PLUGINS = "usr/local/lib/docker/cli-plugins"


def write_project(folder: Path) -> Path:
    """Write the shop's files without its data, as its owner's laptop has them."""
    shutil.copytree(Path(__file__).with_name("used_project"), folder, dirs_exist_ok=True)
    (folder / ".env").write_text("SIGNING_KEY=key-of-the-server\n")
    (folder / "db_password").write_text("password-of-the-server")
    return folder


def install_compose(home: Home, host: str) -> Path:
    """Start the host's engine, and install Compose. Return the host's root folder as this machine sees it."""
    run(hosts.command_in(home, host, ["systemctl", "enable", "--now", "docker"]), timeout=300)
    root = Path(*hosts.socket_target(home, host, "engine.sock").parts[:4])  # /proc/PID/root
    plugins = root / PLUGINS
    plugins.mkdir(parents=True, exist_ok=True)
    shutil.copy(programs.from_conda_forge("docker-compose", "docker-compose=5.5.1"), plugins)
    shutil.copy(fetch_buildx(), plugins)
    return root


def start_shop(home: Home, host: str) -> None:
    """Run the shop with Compose."""
    root = install_compose(home, host)
    stand_ins.load(home, host)
    write_project(root / FOLDER.lstrip("/"))
    script = f"cd {FOLDER} && docker compose up --wait"
    run(hosts.command_in(home, host, ["sh", "-c", script]), timeout=900)


class Customer(threading.Thread):
    """Writes to the shop twice a second. `acknowledged` has the time of each write that the shop has confirmed."""

    def __init__(self, address: str) -> None:
        super().__init__(daemon=True)
        self._url = f"http://{address}"
        self.acknowledged: dict[str, float] = {}
        self.leaving = threading.Event()

    def run(self) -> None:
        while not self.leaving.wait(0.5):
            try:
                with urllib.request.urlopen(f"{self._url}/{secrets.token_hex(6)}", b"", timeout=3) as response:
                    self.acknowledged[json.load(response)] = time.monotonic()
            except (OSError, HTTPException, ValueError):
                continue

    def count_losses(self) -> dict[str, int]:
        """Return how many acknowledged writes each of the shop's stores lacks."""
        expected = set(self.acknowledged)
        with urllib.request.urlopen(self._url, timeout=20) as response:
            return {store: len(expected - set(names)) for store, names in json.load(response).items()}

    def measure_pause(self, since: int) -> float:
        """Return the longest time without an acknowledged write, after the first `since` writes."""
        times = list(self.acknowledged.values())[max(since - 1, 0) :]
        return max(later - earlier for earlier, later in itertools.pairwise(times))
