"""Names where a new service will not behave as under Compose. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...rules.compose_differences import DIFFERENCES
from ...rules.findings import Finding, Kind, Severity
from ..changes import Plan
from ..desired import Desired

UNLIKE = Kind("unlike-compose", Severity.NOTE, "the difference", "A new service will not behave as under Compose.")
HURT = Kind(
    "difference",
    Severity.CONSENT,
    "`SERVICE.DIFFERENCE`",
    "A new service depends on something that differs from Compose, and could fail without an error.",
)


def note_differences(desired: Desired, plan: Plan) -> Iterator[Finding]:
    """Yield a note for each difference that the files of the new services reveal, or ask if it would break them."""
    new = [short for short, change in plan.services.items() if change.current is None]
    for name, row in DIFFERENCES.items():
        services = [short for short in new if name in desired.steps[short].get("differences", ())]
        if row.stops:
            yield from (Finding(HURT, f"{it}.{name}", row.note.format(services=it), row.advice) for it in services)
        elif services:
            yield Finding(UNLIKE, name, row.note.format(services=", ".join(services)))
