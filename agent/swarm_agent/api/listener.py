"""The front door's listening socket: the one that systemd holds, or one of our own.

A container's bind mount refers to the socket's inode, and an inode can be bound only once. So only systemd's socket
stays usable in containers when the agent restarts. Its connections wait in the backlog meanwhile.
"""

from __future__ import annotations

import contextlib
import grp
import logging
import os
import socket
from collections.abc import Iterator
from pathlib import Path

from swarm_agent.model.stack.access import USER
from swarm_agent.system import activation

log = logging.getLogger(__name__)

BACKLOG = 1024
KEY_SOCKET = "access.sock"
NAME = "api"
"""`FileDescriptorName` of swarm-agent.socket."""


class ListenError(Exception):
    """The agent cannot listen on its socket. The message says where and why."""


@contextlib.contextmanager
def listening(path: Path, group: str) -> Iterator[socket.socket]:
    """Yield a socket at `path` for root and `group`. Our own is removed afterwards. Raises ListenError."""
    passed = _from_systemd(path)
    if passed is not None:
        _share(path, group)
    with passed or listen(path, group) as sock:
        try:
            yield sock
        finally:
            if passed is None:
                with contextlib.suppress(OSError):
                    path.unlink()


@contextlib.contextmanager
def listening_for_keys(front_door: Path) -> Iterator[socket.socket | None]:
    """Yield the socket of the access keys, beside the front door. Without it (None), the host still does its work."""
    path = front_door.with_name(KEY_SOCKET)
    try:
        sock = listen(path, USER)
    except ListenError as error:
        log.error("access keys do not work on this host: %s", error)
        yield None
        return
    try:
        yield sock
    finally:
        sock.close()
        with contextlib.suppress(OSError):
            path.unlink()


def _from_systemd(path: Path) -> socket.socket | None:
    """systemd's socket, if clients reach it at `path`."""
    sock = activation.take(NAME)
    if sock is None or (Path(sock.getsockname()).resolve() == path.resolve() and _is_served(path)):
        return sock
    log.warning(
        "swarm-agent.socket does not listen at %s, so containers lose the socket whenever the agent restarts; "
        "run `swarm init` or site.yml to repair it",
        path,
    )
    sock.close()
    return None


def _is_served(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(str(path))
        except OSError as error:
            return isinstance(error, BlockingIOError)  # a full backlog
    return True


def listen(path: Path, group: str) -> socket.socket:
    """Listen at `path`. Replaces a stale socket that a dead process left. Raises ListenError."""
    if _is_served(path):
        raise ListenError(f"another process serves {path}; see: systemctl status swarm-agent swarm-agent.socket")
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.is_socket():
            path.unlink()
        before = os.umask(0o117)
        try:
            sock.bind(str(path))
        finally:
            os.umask(before)
    except OSError as error:
        sock.close()
        raise ListenError(f"cannot listen at {path} (the setting socket): {error.strerror or error}") from None
    _share(path, group)
    sock.listen(BACKLOG)
    return sock


def _share(path: Path, group: str) -> None:
    try:
        os.chown(path, -1, grp.getgrnam(group).gr_gid)
    except (KeyError, OSError):
        hint = "run `swarm init` or site.yml to create it" if group == USER else "the setting socket_group"
        log.warning("cannot give %s to the group %r (%s)", path, group, hint)
