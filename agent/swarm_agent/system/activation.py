"""What the agent and systemd tell each other: status messages, and sockets that outlive the process.

systemd passes sockets at start, each with a name: that of the socket unit, and those that an earlier process put into
the unit's file descriptor store. systemd keeps the store through a restart or crash, and empties it when the unit
stops. Without systemd, `take` finds nothing and the other functions do nothing. See sd_notify(3) and sd_listen_fds(3).

The module swarm_agent of the collection looks for this file to tell whether a version can take its socket from systemd.
"""

from __future__ import annotations

import array
import logging
import os
import socket
from functools import cache
from urllib.parse import quote, unquote

log = logging.getLogger(__name__)

FIRST_DESCRIPTOR = 3
SEND_TIMEOUT = 5.0  # seconds; systemd's queue is full only while it is very busy


def notify(message: str, *sockets: socket.socket) -> None:
    """Send a message to systemd, with copies of `sockets`. A failure is only logged."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    descriptors = array.array("i", [each.fileno() for each in sockets])
    rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, descriptors)] if sockets else []
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as endpoint:
            endpoint.settimeout(SEND_TIMEOUT)
            endpoint.connect("\0" + address[1:] if address.startswith("@") else address)
            endpoint.sendmsg([message.encode()], rights)
    except OSError as error:
        log.warning("cannot send %r to systemd: %s", message, error)


def take(name: str) -> socket.socket | None:
    """Return the non-blocking socket that systemd passed under this name, once. It stays in the store."""
    return _passed().pop(name, None)


def keep(name: str, sock: socket.socket) -> None:
    """Put a socket into the store, in place of any of that name. It stays bound after it is closed here."""
    drop(name)
    notify(f"FDSTORE=1\nFDNAME={quote(name)}\nFDPOLL=0", sock)  # an ICMP error must not make systemd discard it


def drop(name: str) -> None:
    """Remove a socket from the store. systemd closes it a moment later."""
    notify(f"FDSTOREREMOVE=1\nFDNAME={quote(name)}")


def drop_untaken(prefix: str = "") -> None:
    """Close and drop the passed sockets that nobody took and whose names start with `prefix`."""
    for name in [name for name in _passed() if name.startswith(prefix)]:
        _passed().pop(name).close()
        drop(name)


@cache
def _passed() -> dict[str, socket.socket]:
    """The sockets from systemd that nobody has taken yet, by name."""
    if os.environ.get("LISTEN_PID") != str(os.getpid()):
        return {}
    names = os.environ.get("LISTEN_FDNAMES", "").split(":")[: int(os.environ.get("LISTEN_FDS", "0"))]
    found = {}
    for descriptor, name in enumerate(names, FIRST_DESCRIPTOR):
        sock = found[unquote(name)] = socket.socket(fileno=descriptor)
        sock.set_inheritable(False)
        sock.setblocking(False)
    return found
