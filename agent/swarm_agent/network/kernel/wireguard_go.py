"""Runs wireguard-go where the kernel lacks WireGuard, and talks to it.

The process outlives the agent, so traffic goes on while the agent restarts. The link exists as long as the process, and
the process ends when the link is deleted. So the reconciler repairs a dead process like any other missing link.

Protocol: `device/uapi.go` of wireguard-go 0.0.20220316. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import errno
import os
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterable
from contextlib import suppress

from swarm_agent.network.plan.names import WIREGUARD_LINK

PROGRAMS = ("wireguard-go", "wireguard")  # `go install` and some distributions use the second name
SOCKET = f"/run/wireguard/{WIREGUARD_LINK}.sock"
TUN = "/dev/net/tun"
TIMEOUT = 10.0  # seconds for the process to start, to answer or to end
_POLL = 0.01
_CREDENTIALS = struct.Struct("=iII")

Setting = tuple[str, object]


def _program() -> str:
    return next(filter(None, map(shutil.which, PROGRAMS)), "")


def lacking() -> str:
    """Why wireguard-go cannot run here, or ""."""
    if not _program():
        return "wireguard-go is not installed"
    try:
        os.close(os.open(TUN, os.O_RDWR))
    except OSError as error:
        return f"wireguard-go cannot open {TUN} ({error.strerror})"
    return ""


def start() -> None:
    """Start the process, which creates the link, and wait until it answers. Raises OSError."""
    if reason := lacking():
        raise OSError(reason)
    _end_previous()
    # It gets none of the agent's descriptors: a write to a closed pipe would end it.
    nothing = subprocess.DEVNULL
    command = [_program(), "--foreground", WIREGUARD_LINK]
    process = subprocess.Popen(
        command, stdin=nothing, stdout=nothing, stderr=nothing, cwd="/", env={}, start_new_session=True
    )
    threading.Thread(target=process.wait, name="wireguard-go", daemon=True).start()  # leaves no zombie
    deadline = time.monotonic() + TIMEOUT
    while process.returncode is None and time.monotonic() < deadline:
        with suppress(OSError):
            read()
            return
        time.sleep(_POLL)
    outcome = "did not answer" if process.returncode is None else f"ended with status {process.returncode}"
    process.kill()
    raise OSError(f"`{' '.join(command)}` {outcome}")


def _end_previous() -> None:
    """End a process that has lost its link but still holds the socket and the port, because it is slow or hangs."""
    deadline = time.monotonic() + TIMEOUT
    with suppress(FileNotFoundError, ConnectionError, ProcessLookupError):
        while time.monotonic() < deadline:
            with _connect() as link:
                credentials = link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            pid, _, _ = _CREDENTIALS.unpack(credentials)
            if pid <= 0:  # of another pid namespace
                break
            os.kill(pid, signal.SIGKILL)
            time.sleep(_POLL)
        raise OSError(f"another process listens on {SOCKET}")


def read() -> list[tuple[str, str]]:
    """The link's settings, then those of each peer, which begin with `public_key`. Raises OSError."""
    return _call([("get", 1)])


def write(settings: Iterable[Setting]) -> None:
    """Change settings of the link or of a peer. Raises OSError."""
    _call([("set", 1), *settings])


def _connect() -> socket.socket:
    link = socket.socket(socket.AF_UNIX)
    try:
        link.settimeout(TIMEOUT)
        link.connect(SOCKET)
    except OSError:
        link.close()
        raise
    return link


def _call(request: Iterable[Setting]) -> list[tuple[str, str]]:
    answer = []
    with _connect() as link, link.makefile(encoding="ascii") as lines:
        link.sendall("".join(f"{name}={value}\n" for name, value in request).encode() + b"\n")
        for line in lines:
            name, _, value = line.strip().partition("=")
            if name != "errno":
                answer.append((name, value))
            elif number := abs(int(value)):
                raise OSError(number, f"wireguard-go: {os.strerror(number)}")
            else:
                return answer
    raise OSError(errno.EPIPE, "wireguard-go exited before it answered")
