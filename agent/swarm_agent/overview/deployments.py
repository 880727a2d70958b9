"""The deployments of each stack, from the labels of the secrets in which `swarm deploy` records them.

The secrets' data is never read. Any client can write such labels, so each value is checked and bounded.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable

from swarm_agent.model.objects import Secret

from .schema import DeploymentRow

PREFIX = "swarm.deployment."
RESULTS = ("running", "succeeded", "failed", "interrupted")

NEWEST = 20
"""Number of deployments that the page gets for each stack."""

LONGEST = 64
"""Characters of a stack's or a user's name."""


def deployments(secrets: Iterable[Secret]) -> dict[str, DeploymentRow]:
    """The newest deployments of each stack, by the ids of their secrets."""
    rows: dict[str, DeploymentRow] = {}
    taken: Counter[str] = Counter()
    for row in sorted(filter(None, map(_row, secrets)), key=lambda row: (row.number, row.time), reverse=True):
        taken[row.stack] += 1
        if taken[row.stack] <= NEWEST:
            rows[row.id] = row
    return rows


def _row(secret: Secret) -> DeploymentRow | None:
    def label(name: str) -> str:
        return secret.spec.labels.get(PREFIX + name, "")

    stack = label("stack")
    if not (0 < len(stack) <= LONGEST and stack.isprintable() and (number := _number(label("number")))):
        return None
    return DeploymentRow(
        id=secret.id,
        stack=stack,
        number=number,
        time=secret.created_at,
        user="".join(filter(str.isprintable, label("user")[:LONGEST])),
        commit=label("commit") if re.fullmatch("[0-9a-f]{4,64}(-dirty)?", label("commit")) else "",
        result=label("result") if label("result") in RESULTS else "unknown",
        restores=_number(label("restores")),
    )


def _number(text: str) -> int:
    return int(text) if re.fullmatch("[0-9]{1,9}", text) else 0
