"""Finds the volumes, ports and network names of a plan that something outside the cluster uses. No I/O."""

from __future__ import annotations

from ...api.answers import Json
from ..state import SLOT


def list_written_volumes(given: Json) -> set[str]:
    """Return the named volumes that the tasks of a translated service may write to."""
    writable = (mount for mount in given["mounts"] if mount["type"] == "volume" and not mount.get("readonly"))
    sources = {mount["source"] for mount in writable if mount.get("source")}
    slots = range(1, (given.get("replicas") or 1) + 1)
    return {SLOT.sub(str(slot), name) for name in sources for slot in (slots if "{{" in name else (1,))}
