"""Finds the names and routes of a service that lead to a guarded path of its tasks without that guard (pure).

A guard covers the names of its route. Two routes meet if they lead to one port, and the tasks can get the same path
from both. Port 0 may be any port, because the image decides. Some servers ignore the case of a path, so routes that
differ only in case meet too.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_network
from itertools import permutations
from typing import NamedTuple

from .guard_cover import is_below, takes_paths
from .route_rules import RouteRules
from .routes import DeclaredRoute, Routing, wildcard_of


class WayAround(NamedTuple):
    """Two addresses, each a name and a path. `other` lacks the `guards`."""

    guarded: str
    other: str
    guards: list[str]


def other_names(wanted: Routing) -> Iterator[WayAround]:
    """One way for each pair of routes that has one."""
    for guarded, other in permutations(wanted.routes, 2):
        path = _shared_path(guarded, other) if guarded.rules.guarded else None
        if path is None:
            continue
        closed, path = _spelled(guarded, path), _spelled(other, path)
        if (front := next(_names(wanted, guarded, closed), None)) is None:
            continue
        for back in (name for name in _names(wanted, other, path) if name not in guarded.hosts):
            if guards := _skipped(wanted, guarded, other, back, path):
                ways = front + _asked_as(guarded, closed or "/"), back + _asked_as(other, path or "/")
                yield WayAround(*ways, sorted(guards))
                break


def inner_routes(wanted: Routing) -> Iterator[WayAround]:
    """The routes that lack a guard of the nearest route above them, and whose own labels do not say so.

    Routes inherit only from the first route, wherever their paths lie."""
    for inner in (route for route in wanted.routes if route.rules.needs_tasks):
        above = [one for one in wanted.routes if one.path != inner.path and _may_be_below(inner.path, one.path)]
        above.sort(key=lambda one: len(one.path), reverse=True)
        for name in inner.hosts:
            outer = next((one for one in above if name in one.hosts), None)
            if outer is None or not outer.rules.guarded:
                continue
            if guards := _skipped(wanted, outer, inner, name, inner.task_prefix) - set(inner.own_guards):
                yield WayAround(name + (outer.path or "/"), name + inner.path, sorted(guards))
                break


def _skipped(wanted: Routing, guarded: DeclaredRoute, other: DeclaredRoute, name: str, path: str) -> set[str]:
    """The guards that a request need not pass if it reaches a task's path by a name of the other route."""
    passed = (other, *_owners(wanted, other.port, name, path))
    return set.intersection(*(_lacking(guarded.rules, route.rules) for route in passed))


def _owners(wanted: Routing, port: int, name: str, path: str) -> list[DeclaredRoute]:
    """The routes of a name whose guards apply on each way to a task's path."""
    peers = [one for one in wanted.routes if one.port == port and one.rules.needs_tasks]
    exact = [one for one in peers if name in one.hosts]
    wild = [one for one in peers if wildcard_of(name) in one.hosts]
    serving = exact + [one for one in wild if not any(is_below(one.path, it.path) for it in exact)]
    matching = [one for one in serving if is_below(path, one.task_prefix)]
    return [one for one in matching if not any(takes_paths(other, one) for other in matching)]


def _may_be_below(path: str, prefix: str) -> bool:
    return is_below(path.lower(), prefix.lower())


def _spelled(route: DeclaredRoute, path: str) -> str:
    """A task's path, with its start in the route's case."""
    prefix = route.task_prefix
    return prefix + path[len(prefix) :]


def _shared_path(one: DeclaredRoute, other: DeclaredRoute) -> str | None:
    """The prefix of the paths that a task can get from both routes."""
    may_share_port = one.port == other.port or 0 in (one.port, other.port)
    if not (may_share_port and one.rules.needs_tasks and other.rules.needs_tasks):
        return None
    outer, inner = sorted((one.task_prefix, other.task_prefix), key=len)
    return inner if _may_be_below(inner, outer) else None


def _asked_as(route: DeclaredRoute, path: str) -> str:
    """What a client asks for, so that the task gets this path."""
    return route.stripped_prefix + path


def _names(wanted: Routing, route: DeclaredRoute, path: str) -> Iterator[str]:
    """The route's names on which no longer route takes the requests for a task's path."""
    asked = _asked_as(route, path)
    longer = [one for one in wanted.routes if len(one.path) > len(route.path) and _may_be_below(asked, one.path)]
    taken = {name for one in longer for name in one.hosts}
    return (name for name in route.hosts if name not in taken)


def _lacking(guarded: RouteRules, other: RouteRules) -> set[str]:
    """The guards that a client of the other route need not pass."""
    lacks = {
        "allow": guarded.allow and not (other.allow and _all_inside(other.allow, guarded.allow)),
        "basic_auth": guarded.basic_auth not in ("", other.basic_auth),
        "forward_auth": guarded.forward_auth not in (None, other.forward_auth),
    }
    return {name for name, is_lacking in lacks.items() if is_lacking}


def _all_inside(subnets: tuple[str, ...], allowed: tuple[str, ...]) -> bool:
    further = [ip_network(subnet) for subnet in set(subnets) - set(allowed)]
    outer = [ip_network(subnet) for subnet in allowed] if further else []
    return all(any(one[0] in it and one.prefixlen >= it.prefixlen for it in outer) for one in further)
