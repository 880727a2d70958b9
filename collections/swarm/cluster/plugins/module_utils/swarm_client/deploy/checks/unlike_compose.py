"""Notes where a new service will not behave as under Compose. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...rules.compose_differences import DIFFERENCES
from ...rules.findings import Finding, Kind, Severity
from ..changes import Plan
from ..desired import Desired

UNLIKE = Kind("unlike-compose", Severity.NOTE, "the difference", "A new service will not behave as under Compose.")


def note_differences(desired: Desired, plan: Plan) -> Iterator[Finding]:
    """Yield one note for each difference that the files of the new services reveal."""
    new = [short for short, change in plan.services.items() if change.current is None]
    for name, row in DIFFERENCES.items():
        if services := [short for short in new if name in desired.steps[short].get("differences", ())]:
            yield Finding(UNLIKE, name, row.note.format(services=", ".join(services)))
