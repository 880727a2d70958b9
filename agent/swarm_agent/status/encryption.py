"""The problems of the cluster's encryption: hosts that cannot encrypt, or whose WireGuard gets no answer."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.manager.control.encryption import troubles
from swarm_agent.store.view import Reader

from .schema import Problem


def problems(view: Reader) -> Iterator[Problem]:
    """One for each such host."""
    for trouble in troubles(view):
        yield Problem(
            kind="encryption",
            id=trouble.node_id,
            name=trouble.hostname,
            text=trouble.text,
            reason=trouble.reason,
            severity="bad",
        )
