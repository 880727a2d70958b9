"""The moves of Compose projects that no client continues, as problems. The project's site may be down.

A client keeps a move's record in the config STACK.move-NUMBER, and renews the config STACK.move-lock while it works.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from swarm_agent.model.objects import Config
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.store.view import Reader
from swarm_client.rules.locks import name_lock

from .releases import is_releasing
from .schema import Problem

_LOCK_EXPIRY = 30 * SECOND
_RECORD = re.compile(r"(.+)\.move-\d+")


def find_problems(view: Reader, now: int) -> Iterator[Problem]:
    """Yield one problem for each stack with a record and without a live lock."""
    records: dict[str, list[str]] = {}
    for config in view.all(Config):
        if not config.spec.labels and (found := _RECORD.fullmatch(config.spec.name)):
            records.setdefault(found[1], []).append(config.spec.name)
    for stack, names in records.items():
        locks = view.find(Config, name=name_lock(stack))
        if is_releasing(view, stack) or any(now - parse_rfc3339(it.updated_at) < _LOCK_EXPIRY for it in locks):
            continue
        text = "its move from Compose is unfinished"
        reason = f"deploy it again; to stay with Compose, run swarm docker config rm {' '.join(sorted(names))}"
        yield Problem(kind="cluster", id=f"move-{stack}", name=f"stack {stack}", text=text, reason=reason)
