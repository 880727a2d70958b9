# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Keeps a host's probes running between two tasks of a playbook.

Probes need all hosts at once, but Ansible starts hosts in batches, and seconds apart on a busy controller. So one task
starts a process on each host, and the next one collects its report. They meet at an abstract socket, which leaves no
file. A process that nobody asks ends by itself, or when the next run starts.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import struct
import threading
from typing import Any, Protocol

NAME = "swarm-netcheck"
"""The name of the process and of its socket."""
_KEPT = 1800  # seconds for which the report waits
_SLACK = 30  # seconds for an answer, beyond the time that the caller grants the probes


class Probes(Protocol):
    """What runs in the process. `check` returns a report, soon after `over` is set."""

    over: threading.Event

    def check(self, seconds: float) -> dict[str, Any]: ...


def start(probes: Probes, run: str, seconds: float) -> None:
    """Probe for at most `seconds` in a new process. Raises OSError."""
    with contextlib.suppress(OSError):
        collect("", 0)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"\0{NAME}")
        listener.listen()
        if os.fork():
            return
        try:
            _detach()
            _serve(listener, probes, run, seconds)
        finally:
            os._exit(0)


def _detach() -> None:
    """Let go of the connection, for which Ansible would wait."""
    os.setsid()
    os.chdir("/")
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(nothing, descriptor)
    with contextlib.suppress(OSError), open("/proc/self/comm", "w") as file:
        file.write(NAME)


def _serve(listener: socket.socket, probes: Probes, run: str, seconds: float) -> None:
    answer: dict[str, Any] = {"run": run, "error": "the probes ended without a report"}

    def work() -> None:
        try:
            answer["report"] = probes.check(seconds)
        except OSError as error:
            answer["error"] = str(error)

    worker = threading.Thread(target=work, daemon=True)
    worker.start()
    listener.settimeout(_KEPT)
    caller = listener.accept()[0]
    while not _is_own(caller):
        caller.close()
        caller = listener.accept()[0]
    listener.close()
    worker.join(float(caller.recv(64)))
    probes.over.set()
    worker.join()
    caller.sendall(json.dumps(answer).encode())


def _is_own(connection: socket.socket) -> bool:
    """Whether the other end has our user. An abstract socket has no permissions."""
    _pid, user, _group = struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    return bool(user == os.geteuid())


def collect(run: str, seconds: float) -> dict[str, Any]:
    """Let the probes go on for at most `seconds`, end them and return their report. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(seconds + _SLACK)
        if connection.connect_ex(f"\0{NAME}"):
            raise OSError("no probes run here; start them first")
        if not _is_own(connection):
            raise OSError(f"another user holds the socket @{NAME}")
        connection.sendall(str(seconds).encode())
        with connection.makefile("rb") as stream:
            answer = json.loads(stream.read() or "{}")
    if answer.get("run") != run:
        raise OSError("another run has replaced the probes; let only one playbook run at a time")
    if "report" not in answer:
        raise OSError(answer["error"])
    return dict(answer["report"])
