"""Ports for servers that cannot choose their own."""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import socket
from collections.abc import Iterator


def _own_ports() -> Iterator[int]:
    """Ports that no other pytest worker uses. They are below the range from which the kernel assigns ports."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    ports = list(range(20000 + worker, 30000, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))))
    random.SystemRandom().shuffle(ports)  # another pytest run may share the machine
    return itertools.cycle(ports)


_PORTS = _own_ports()


def free_port() -> int:
    """A port that is free for TCP and UDP on all addresses, and stays free until the caller uses it."""
    for port in itertools.islice(_PORTS, 100):
        with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagram, contextlib.suppress(OSError):
            stream.bind(("", port))
            datagram.bind(("", port))
            return port
    raise AssertionError("no free port")
