"""Finds the cause among the errors that a project's backup leaves on its volumes. Pure."""

from __future__ import annotations

from collections.abc import Mapping


def describe_failure(errors: Mapping[str, str]) -> str:
    """Return the cause, with the volumes that have it. `errors` are by the volumes' names.

    The volumes of one host fail together. Those of other hosts repeat the cause in a longer error."""
    cause = min(errors.values(), key=len)
    names = sorted(name for name, error in errors.items() if error == cause)
    return f"{'volumes' if names[1:] else 'volume'} {', '.join(names)}: {cause}"
