"""Runs the engine's docker-proxy for each published port that answers over IPv6.

A proxy listens on [::], only for IPv6, and connects to the same port at the mesh tunnel's address. Every host has that
address, also behind NAT. With 127.0.0.1, a port without tasks would lead to a program that listens only on loopback.

The processes outlive the agent, so connections go on while it restarts. The next agent finds them by their arguments.

Flags and status pipe: `cmd/docker-proxy` of moby, the same from 20.10 to 29. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Set
from contextlib import suppress
from pathlib import Path

from swarm_agent.network.plan.names import MESH_ADDRESS
from swarm_agent.network.plan.proxies import ProxiedPort

PROGRAM = "docker-proxy"
FOLDERS = (
    *("/usr/local/libexec/docker", "/usr/libexec/docker", "/usr/local/lib/docker", "/usr/lib/docker"),
    *("/usr/local/libexec", "/usr/libexec", "/usr/sbin"),
)  # where dockerd looks (lookupBinPath in daemon/config), and where Debian has it
TIMEOUT = 10.0  # seconds for a process to start
RETRY = 10.0  # seconds until a port that could not be opened is tried again
_TARGET = MESH_ADDRESS.partition("/")[0]
_PROC = Path("/proc")


def _find_program() -> str:
    beside_engine = Path(shutil.which("dockerd") or "/usr/bin/dockerd").resolve().parent
    folders = (*FOLDERS, *os.get_exec_path(), str(beside_engine))
    if program := shutil.which(PROGRAM, path=os.pathsep.join(folders)):
        return program
    raise OSError(f"{PROGRAM} is not installed; it is a part of Docker Engine")


def _list_arguments(port: ProxiedPort) -> list[str]:
    listener = ["-proto", port.protocol, "-host-ip", "::", "-host-port", str(port.number)]
    return [*listener, "-container-ip", _TARGET, "-container-port", str(port.number)]


def read_port(pid: int) -> ProxiedPort | None:
    """Return the port of one of our proxies. Returns None for any other process, and for one that has ended."""
    process = _PROC / str(pid)
    with suppress(OSError, ValueError, IndexError):
        arguments = (process / "cmdline").read_bytes().decode().split("\0")[1:-1]
        port = ProxiedPort(int(arguments[-1]), arguments[1])
        # Any user and any container can start a process with these arguments.
        is_ours = arguments == _list_arguments(port) and process.stat().st_uid == os.geteuid()
        if is_ours and (process / "ns/net").samefile(_PROC / "self/ns/net"):
            return port
    return None


def find_proxies() -> dict[ProxiedPort, int]:
    pids = (int(entry.name) for entry in _PROC.iterdir() if entry.name.isdecimal())
    return {port: pid for pid in pids if (port := read_port(pid))}


def _start_proxy(port: ProxiedPort) -> int:
    """Start a proxy, and return its pid once it listens. Raises OSError.

    It writes "0", or "1" and the reason, to descriptor 3, which only a shell can set up. That shell ends at once, so
    the proxy is no child of the agent. The proxy gets no other pipe: a write to a closed one would end it."""
    script = '"$@" 3>&1 >/dev/null 2>&1 & echo "$!" >&2'
    command = ["/bin/sh", "-c", script, "sh", _find_program(), *_list_arguments(port)]
    few_threads = {"GOMAXPROCS": "2"}  # they count against the unit's TasksMax
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, cwd="/", env=few_threads,
            start_new_session=True, timeout=TIMEOUT, check=True,
        )  # fmt: skip
    except subprocess.SubprocessError as error:
        raise OSError(f"{PROGRAM} did not start: {error}") from None
    status, _, reason = done.stdout.partition("\n")
    if status != "0":
        raise OSError(reason.strip() or f"{PROGRAM} ended without a reason")
    return int(done.stderr)


class Proxies:
    """This host's proxies, as of the last `apply`."""

    def __init__(self) -> None:
        self.pids: dict[ProxiedPort, int] = {}
        self._errors: dict[ProxiedPort, str] = {}
        self._due = 0.0  # when to search all processes again, and to retry the ports with errors

    def is_outdated(self) -> bool:
        """Return whether a proxy has ended, or a retry is due."""
        return time.monotonic() >= self._due or any(read_port(pid) != port for port, pid in self.pids.items())

    def apply(self, wanted: Set[ProxiedPort]) -> list[str]:
        """Start and end proxies. Returns a problem for each port that stays closed."""
        if time.monotonic() >= self._due:
            self.pids, self._errors, self._due = find_proxies(), {}, float("inf")
        running = {port: pid for port, pid in self.pids.items() if read_port(pid) == port}
        for port in running.keys() - wanted:
            with suppress(ProcessLookupError):
                os.kill(running.pop(port), signal.SIGKILL)
        self._errors = {port: error for port, error in self._errors.items() if port in wanted}
        for port in sorted(wanted - running.keys() - self._errors.keys()):
            try:
                running[port] = _start_proxy(port)
            except OSError as error:
                self._errors[port], self._due = str(error), min(self._due, time.monotonic() + RETRY)
        self.pids = running
        return [f"published port {port} over IPv6: {error}" for port, error in sorted(self._errors.items())]
