"""The access keys that are about to expire, as problems."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.model.stack.access import AccessKey
from swarm_agent.store.view import Reader

from .schema import Problem


def find_problems(view: Reader, now: int) -> Iterator[Problem]:
    """Yield a warning for each key. It outlasts the expiry, which a notification would else report as a recovery."""
    for key in view.all(AccessKey):
        if text := key.describe_expiry(now):
            reason = f"extend it with swarm access grant {key.name} --expires 90d, or run swarm access rm {key.name}"
            yield Problem(kind="cluster", id=key.id, name=f"access key {key.name}", text=text, reason=reason)
