"""The audit log: one line of JSON for each change and each refusal of an access key, including who asked.

It is part of the agent's log: `journalctl -u swarm-agent -o cat | sed -n 's/^INFO swarm_agent.audit: //p'`. The host
that receives a command logs the user. The leader also logs the forwarding node, identified by its certificate. Bodies
and query strings are omitted because they may contain secrets.
"""

from __future__ import annotations

import contextlib
import logging
import pwd
import socket
import struct

import msgspec

log = logging.getLogger(__name__)
log.setLevel(logging.INFO)  # regardless of the agent's log level

READING = frozenset(("GET", "HEAD", "OPTIONS"))
_NOBODY = 2**32 - 1  # the kernel's value for "did not log in"


class _Named(msgspec.Struct, rename="pascal"):
    name: str = ""
    stack: str = ""  # of a release


def record(method: str, path: str, by: str, *, status: int = 0, body: bytes = b"", via: str = "", to: str = "") -> None:
    """Write an audit line, unless the request is read-only.

    by: the caller; status: the response status, 0 if another program responds; body: the request body, used only for
    the object's name; via: the node that forwarded the request; to: the recipient of the request.
    """
    if method not in READING:
        line = {"change": f"{method} {path}", "name": _name_in(body), "by": by, "via": via, "to": to, "status": status}
        log.info(msgspec.json.encode({key: value for key, value in line.items() if value}).decode())


def record_refusal(method: str, path: str, by: str, status: int) -> None:
    """Write an audit line for a request that an access key may not make, also if it only reads."""
    log.info(msgspec.json.encode({"refused": f"{method} {path}"[:300], "by": by, "status": status}).decode())


def _name_in(body: bytes) -> str:
    """The `Name` field of a request body, or ""."""
    try:
        named = msgspec.json.decode(body, type=_Named) if body else _Named()
        return (named.name or named.stack)[:255]
    except msgspec.MsgspecError:
        return ""


def peer_of(connection: socket.socket) -> str:
    """Describe the peer of a unix socket, as in "anna (uid 1000, docker)", or "root for anna" with sudo."""
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    pid, uid, _ = struct.unpack("3i", credentials)
    process, login = "", uid
    with contextlib.suppress(OSError, ValueError):  # the process may have exited
        process = _read(f"/proc/{pid}/comm")
        login = int(_read(f"/proc/{pid}/loginuid"))
    user = _user(uid)
    if login not in (uid, _NOBODY):
        user += f" for {_user(login)}"
    return f"{user} (uid {uid}, {process or 'gone'})"


def _read(path: str) -> str:
    """Read a short file. Uses unbuffered binary I/O for speed: each connection that makes a change needs two reads."""
    with open(path, "rb", buffering=0) as file:
        return file.read(64).decode(errors="replace").strip()


def _user(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
