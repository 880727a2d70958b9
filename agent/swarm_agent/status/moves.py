"""The moves of Compose projects that no client continues, as problems. The project's site may be down.

A client keeps a move's record in the config STACK.move-NUMBER, and renews the config STACK.deploy-lock while it works.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from swarm_agent.model.objects import Config
from swarm_agent.store.view import Reader

from .releases import is_locked
from .schema import Problem

_RECORD = re.compile(r"(.+)\.move-\d+")


def find_problems(view: Reader, now: int) -> Iterator[Problem]:
    """Yield one problem for each stack with a record and without a live lock."""
    records: dict[str, list[str]] = {}
    for config in view.all(Config):
        if not config.spec.labels and (found := _RECORD.fullmatch(config.spec.name)):
            records.setdefault(found[1], []).append(config.spec.name)
    for stack, names in records.items():
        if is_locked(view, stack, now):
            continue
        text = "its move from Compose is unfinished"
        reason = f"deploy it again; to stay with Compose, run swarm docker config rm {' '.join(sorted(names))}"
        yield Problem(kind="cluster", id=f"move-{stack}", name=f"stack {stack}", text=text, reason=reason)
