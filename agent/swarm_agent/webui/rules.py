"""Access rules: the roles and the requests that each role may make. Pure functions."""

from __future__ import annotations

import enum
import re
from dataclasses import dataclass
from urllib.parse import urlsplit


class Role(enum.StrEnum):
    """What a browser may do: `view` reads, `operate` also changes services and nodes."""

    VIEW = "view"
    OPERATE = "operate"


@dataclass(frozen=True, slots=True)
class User:
    """A signed-in user. The page gets all fields as JSON. `name` appears in the audit log."""

    name: str
    role: Role


_TERM = r"[A-Za-z0-9][A-Za-z0-9_.-]*"  # an id or a name; cannot contain a path
LOG_SEARCH = "/swarm-agent/v1/logs"
USAGE = "/swarm-agent/v1/usage"
_READS = (
    LOG_SEARCH,
    USAGE,
    "/swarm-agent/v1/images/tags",
    rf"/swarm-agent/v1/ui/(state|stream|advice|(services|nodes|traffic)/{_TERM})",
    rf"/swarm-agent/v1/losses(/{_TERM})?",
    rf"/(services|tasks)/{_TERM}/logs",
)
_IMAGE = r"(?!.*\.\.)[A-Za-z0-9][A-Za-z0-9_.:/-]*"
_CHANGES = {
    # The spec and version that an update needs, the digest that an image's name has now, and what a drain would stop.
    "GET": rf"/(services|nodes|swarm-agent/v1/absences)/{_TERM}|/distribution/{_IMAGE}/json",
    "POST": rf"/(services|nodes)/{_TERM}/update|/swarm-agent/v1/services/{_TERM}/(pause|continue)"
    rf"|/swarm-agent/v1/jobs/{_TERM}/runs|/swarm-agent/v1/releases/{_TERM}/cancel"
    rf"|/swarm-agent/v1/stacks/{_TERM}/backups",
}

LOOPBACK = ("127.0.0.1", "localhost", "::1")
"""The host names that a local-only page accepts. Other names may be a DNS rebinding attack."""


def is_allowed(role: Role, method: str, path: str) -> bool:
    """Whether this role may send the request to the agent. `path` is the raw path without the query."""
    if method == "GET" and any(re.fullmatch(pattern, path, re.ASCII) for pattern in _READS):
        return True
    return role is Role.OPERATE and method in _CHANGES and bool(re.fullmatch(_CHANGES[method], path, re.ASCII))


def host_name(host: str) -> str:
    """The name in a Host header, without its port."""
    try:
        return urlsplit(f"//{host}").hostname or ""
    except ValueError:
        return ""


def is_same_origin(host: str, origin: str, site: str) -> bool:
    """Whether the Host, Origin and Sec-Fetch-Site headers show a request from our page. A missing header is ""."""
    if site not in ("", "same-origin", "none"):
        return False
    return not origin or (origin.partition("://")[2] == host and bool(host))
