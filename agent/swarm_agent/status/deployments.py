"""The newest deployments of each stack. Clients report the user and the commit, so the page bounds them."""

from __future__ import annotations

from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.store.view import Reader

from .schema import DeploymentRow

NEWEST = 10
"""Number of deployments that the page gets for each stack."""

LONGEST = 80
"""Characters of a user's name or a commit."""


def deployments_of(view: Reader, stack: str) -> list[DeploymentRow]:
    """The rows of one stack."""
    return [
        DeploymentRow(
            id=one.id,
            stack=one.stack,
            number=one.number,
            time=one.created_at,
            user=_bounded(one.user),
            commit=_bounded(one.commit),
            result=one.result,
            restores=one.restores,
        )
        for one in sorted(view.find(Deployment, stack=stack), key=lambda one: one.number)[-NEWEST:]
    ]


def _bounded(text: str) -> str:
    return "".join(filter(str.isprintable, text[:LONGEST]))
