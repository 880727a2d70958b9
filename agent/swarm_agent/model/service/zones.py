"""Time zones of schedules.

The names come from the package tzdata, so that every manager accepts the same ones. The rules come from the host, whose
updates keep them current, and from that package if the host has none.
"""

from __future__ import annotations

import datetime
import difflib
import functools
import importlib.resources
import zoneinfo


@functools.cache
def _read_names() -> dict[str, str]:
    """Return the names of all zones by their lower-case form."""
    names = importlib.resources.files("tzdata").joinpath("zones").read_text().split()
    return {name.lower(): name for name in names}


def find_zone(name: str) -> datetime.tzinfo:
    """Return the zone of this IANA name. Raises ValueError, with the name that may be meant."""
    names, wanted = _read_names(), name.lower()[:100]
    if wanted in names:
        return zoneinfo.ZoneInfo(names[wanted])
    places = [it for it in names if "/" in it]  # EST is no help for CEST
    similar = [it for it in places if it.endswith(f"/{wanted}")] or difflib.get_close_matches(wanted, places, 1, 0.8)
    advice = f"did you mean {names[similar[0]]}?" if similar else "write a name such as Europe/Berlin"
    raise ValueError(f"{name!r:.100} is not a time zone; {advice}")
