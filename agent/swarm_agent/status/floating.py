"""The floating addresses that need attention."""

from __future__ import annotations

from swarm_agent.manager.routes.floating import floating_addresses
from swarm_agent.store.view import Reader

from .schema import Problem


def problems(view: Reader, now: int) -> list[Problem]:
    """One problem for each such address. They change with the kinds Node and RouterState."""
    return [
        Problem(
            kind="address",
            id=one.address,
            name=one.address,
            text="the floating address needs attention" if one.holders else "the floating address has no host",
            reason=one.problem,
            severity="warning" if one.holders else "bad",
        )
        for one in floating_addresses(view)
        if one.problem
    ]
