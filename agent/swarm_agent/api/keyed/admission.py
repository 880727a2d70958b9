"""Whether a key counts now. The door asks for each request, and the leader again in each transaction."""

from __future__ import annotations

from swarm_agent.model.errors import Unauthorized
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.store.view import Reader


class KeyRefused(Unauthorized):
    """The key is unknown, has expired, or has another grant than when the request began."""

    kind = "access-key"


def admit(view: Reader, key_id: str, now: str) -> AccessKey:
    """Raises KeyRefused."""
    key = view.get(AccessKey, key_id)
    if key is None:
        raise KeyRefused("this access key was removed; an administrator can add it with `swarm access add`")
    if key.expires_at and parse_rfc3339(key.expires_at) <= parse_rfc3339(now):
        raise KeyRefused(
            f"the access key {key.name} expired at {key.expires_at[:19].replace('T', ' ')} UTC",
            remedy=f"an administrator can renew it with `swarm access grant {key.name} --expires 90d`",
        )
    return key


def confirm(view: Reader, key: AccessKey, now: str) -> None:
    """Raise KeyRefused unless an admitted key may still do the same."""
    if admit(view, key.id, now).grant != key.grant:
        raise KeyRefused(f"the permissions of the access key {key.name} have just changed; try again")
