"""Access keys: ssh keys that have a role for some stacks (docs/design/access.md)."""

from __future__ import annotations

from typing import ClassVar, Literal, TypedDict

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_client.rules.words import format_stamp

Role = Literal["view", "deploy"]

USER = "swarm-access"
"""The system user as whom every access key logs in."""

EXPIRY_NOTICE = 14 * 24 * 3600 * SECOND


class Grant(Object, frozen=True):
    """What a key may do. Each entry of `allow` is one privilege beyond the role, as KIND=VALUE: `bind=/srv/media`."""

    role: Role = "view"
    stacks: list[str] = []
    allow: list[str] = []


class AccessKey(Stored, frozen=True):
    """A key that an administrator has added. Another public key under the same name gets a new id."""

    KIND: ClassVar[str] = "access key"

    name: str = ""
    public_key: str = ""  # TYPE BASE64, without options and comment
    grant: Grant = always(Grant)
    expires_at: str = ""  # "": never
    added_by: str = ""

    def describe_expiry(self, now: int) -> str:
        """Return a warning if the key expires soon or has just expired, or "". The notice is at most a quarter of the
        key's life, so that a key for one day does not begin with a warning."""
        if not self.expires_at:
            return ""
        end = parse_rfc3339(self.expires_at)
        notice = min(EXPIRY_NOTICE, (end - parse_rfc3339(self.created_at)) // 4)
        if abs(end - now) > notice:
            return ""
        return f"access key {self.name} {'expires' if now < end else 'expired'} at {format_stamp(self.expires_at)}"


class KeyRequest(Object, frozen=True):
    """The body that adds a key. `public_key` is the content of a .pub file."""

    name: str = ""
    public_key: str = ""
    grant: Grant = always(Grant)
    expires_at: str = ""


class ManagerLogin(Object, frozen=True):
    """Whether keys can log in on one manager. `problems` say why not; `unchecked` says what could not be checked."""

    node: str = ""  # its id
    hostname: str = ""
    address: str = ""
    port: int = 0
    host_keys: list[str] = []  # TYPE BASE64
    problems: list[str] = []
    unchecked: list[str] = []


class Caller(TypedDict, total=False):
    """An access key as the API shows it to its user."""

    Name: str
    Role: str
    Stacks: list[str]
    Allow: list[str]
    ExpiresAt: str
    Warning: str
