"""What clients and managers both read from the labels of a service's routes."""

from __future__ import annotations

import re
from collections.abc import Mapping

GUARDS = ("swarm.http.allow", "swarm.http.basic_auth", "swarm.http.forward_auth")
ROUTED_PORT = "swarm.http.port"
NONE = "none"  # turns off a guard that a further route would inherit


def split_label(name: str) -> tuple[str, str]:
    """Return the name of the additional route that a label belongs to, or "", and the label without that name."""
    found = re.fullmatch(r"swarm\.http\.routes\.([^.]+)\.(.+)", name)
    return (found[1], f"swarm.http.{found[2]}") if found else ("", name)


def group_by_route(labels: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return the full name of each route's own labels, by their names without the route. The first route is ""."""
    routes: dict[str, dict[str, str]] = {"": {}}
    for name in labels:
        route, label = split_label(name)
        routes.setdefault(route, {})[label] = name
    return routes


def only_adds_guards(before: Mapping[str, str], after: Mapping[str, str]) -> bool:
    """Return whether a route gets a kind of guard that it lacked, and no other label changes.

    The labels whose names begin with that of a new guard, such as forward_auth_headers, are a part of it."""
    old, new = group_by_route(before), group_by_route(after)
    if old.keys() != new.keys():
        return False
    has_added = False
    for route in old:
        had = {label: before[name] for label, name in (old[""] | old[route]).items()}
        has = {label: after[name] for label, name in (new[""] | new[route]).items()}
        lacked = tuple(kind for kind in GUARDS if had.get(kind, NONE) == NONE)
        if not all(label.startswith(lacked) for label, _text in had.items() ^ has.items()):
            return False
        has_added |= any(has.get(kind, NONE) != NONE for kind in lacked)
    return has_added
