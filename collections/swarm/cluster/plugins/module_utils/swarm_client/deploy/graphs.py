"""Orders and follows dependencies. No I/O."""

from __future__ import annotations

import graphlib
from collections.abc import Callable, Iterable

from ..api.parts import labels_of
from ..api.schema import ServiceSpec
from .desired import DEPENDS_ON, STARTED

Needs = dict[str, dict[str, str]]
"""By service: its dependencies, each with its condition."""


def parse_dependencies(spec: ServiceSpec) -> dict[str, str]:
    """Return the condition for each dependency in a spec's label."""
    parts = (part.partition(":") for part in labels_of(spec).get(DEPENDS_ON, "").split(",") if part.strip())
    return {name.strip(): word.strip() or STARTED for name, _colon, word in parts}


def sort_needs(needs: Needs) -> Needs:
    """Return the services in the order in which they start."""
    return {short: needs[short] for short in graphlib.TopologicalSorter(needs).static_order()}


def add_waits(needs: Needs, waiting: Iterable[str], awaited: str, condition: str = "healthy") -> Needs | None:
    """Return `needs` with these services waiting for another one; None if that makes a cycle."""
    extended = needs | {short: needs[short] | {awaited: condition} for short in waiting}
    try:
        graphlib.TopologicalSorter(extended).prepare()
    except graphlib.CycleError:
        return None
    return extended


def collect_reachable(first: Iterable[str], following: Callable[[str], Iterable[str]]) -> set[str]:
    """Return the first names, and all that follow them directly or through others."""
    reached = set(first)
    due = list(reached)
    while due:
        found = set(following(due.pop())) - reached
        reached |= found
        due += found
    return reached
