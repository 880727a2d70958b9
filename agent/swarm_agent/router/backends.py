"""Turns a table's routes into HAProxy's backends and the map that leads to them (pure).

A route without rules uses a slot, so it needs no reload and pays for no rule. Any other route has a backend of its own,
which is named after its text. A process with an older configuration lacks that name, so it cannot serve the route
without its guard.

    the map's keys    NAME/PATH/  a route          name:NAME/  a name that has routes
                      auth:KEY/   a forward auth   health:/    the health address is to pass
                      aside:/     it fails because other routers reach more tasks
    its values        BACKEND:SERVICE_ID:SERVICE_NAME:, and then "wait" while requests should wait for a task

No request can use the keys with a colon, because its name ends at the first one.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.model.network.rows import HTTP_PORT
from swarm_agent.model.routing.guard_cover import Cover, covers
from swarm_agent.model.routing.route_messages import HttpRoute, OwnProxy, RouteTable, TaskListener
from swarm_agent.model.routing.route_rules import NO_RULES
from swarm_agent.model.routing.routes import wildcard_of

from .compression import COMPRESSION_RULES
from .guards import NO_TASK, guards, unambiguous, user_list
from .pages import SitePages
from .plan import Plan, SharedPorts, listener_of
from .syntax import digest, literal


@dataclass(frozen=True)
class OwnBackend:
    """A backend with rules. `listener` is None if it needs no tasks."""

    service_id: str
    listener: TaskListener | None
    rules: tuple[str, ...]
    defaults: str = "tasks"

    @cached_property
    def name(self) -> str:
        return "r" + digest(self.service_id, self.listener.key if self.listener else "", *self.rules)


def slot_name(slot: int) -> str:
    return f"s{slot}"


def is_for_tasks(backend: str) -> bool:
    return re.fullmatch("[rs][0-9a-f]+", backend) is not None


def hold_requests(map_lines: Iterable[str], backends: Container[str]) -> list[str]:
    """Return the map with which the requests for these backends wait."""
    held = []
    for line in map_lines:
        backend = line.partition(" ")[2].partition(":")[0]
        held.append(f"{line.removesuffix('wait')}wait" if backend in backends else line)
    return held


class RouteBackends:
    """`own` has the backends with rules by name, and `slotted` the keys of the listeners that need a slot."""

    def __init__(
        self, table: RouteTable, proxies: Iterable[OwnProxy], shared_ports: SharedPorts, page_folder: Path
    ) -> None:
        self.pages = SitePages(table, page_folder)
        self._routes = list(_with_backends(table.routes, shared_ports, self.pages))
        self._authorizers = {route.authorizer for route in table.routes if route.authorizer is not None}
        self.proxies = {proxy: _of_proxy(proxy, waits=proxy.service_id not in table.stopped) for proxy in proxies}
        self.own = {one.name: one for one in (*(own for _, own in self._routes), *self.proxies.values()) if one}
        plain = (route.target for route, own in self._routes if own is None)
        self.slotted = sorted({listener.key for listener in (*plain, *self._authorizers)})
        self.user_lists = tuple(sorted({user_list(route)[1] for route in table.routes if route.users}))

    def map_lines(self, plan: Plan, slots: Mapping[str, int]) -> list[str]:
        """Keys end in a slash, so that a prefix matches whole segments. Longer keys come first."""

        def value(listener: TaskListener, own: OwnBackend | None, *, may_wait: bool = True) -> str:
            waits = may_wait and (own is None or own.listener is not None) and plan.awaits(listener)
            name = own.name if own is not None else slot_name(slots[listener.key])
            return f"{name}:{listener.service_id}:{listener.service_name}:{'wait' if waits else ''}"

        entries = {
            f"{route.host}{route.path}/": value(route.target, own, may_wait=not self.pages.is_in_maintenance(route))
            for route, own in self._routes
        }
        entries |= {f"auth:{listener.key}/": value(listener, None) for listener in self._authorizers}
        entries |= {f"name:{route.host}/": "yes" for route, _ in self._routes if self.proxies}
        entries |= {} if plan.leaving else {"aside:/" if plan.aside else "health:/": "yes"}
        return [f"{key} {entries[key]}" for key in sorted(entries, reverse=True)]


def _of_proxy(proxy: OwnProxy, *, waits: bool) -> OwnBackend:
    phase, defaults = ("http-request", "tasks") if proxy.published == HTTP_PORT else ("tcp-request content", "streams")
    rules = () if defaults == "tasks" else ("tcp-request inspect-delay 2m",)
    hold = (*rules, f"{phase} lua.await_server if {NO_TASK}")
    return OwnBackend(proxy.service_id, listener_of(proxy), hold if waits else (), defaults)


def _with_backends(
    routes: Sequence[HttpRoute], shared: SharedPorts, pages: SitePages
) -> Iterator[tuple[HttpRoute, OwnBackend | None]]:
    """Routes that differ only in their name, and have the same covers, share a backend. A wildcard shares none with
    an exact name, which would then refuse the paths of the wildcard's other routes as ambiguous."""
    by_name: dict[str, list[HttpRoute]] = defaultdict(list)  # a wildcard also has the routes of the names in it
    guarded: dict[str, list[HttpRoute]] = defaultdict(list)  # by service
    for route in routes:
        for name in {route.host, wildcard_of(route.host)}:
            by_name[name].append(route)
        if route.rules.guarded:
            guarded[route.service_id].append(route)
    covered = _covered([route for route in routes if route.service_id in guarded], shared)
    alike: dict[tuple[HttpRoute, tuple[Cover, ...], bool], list[HttpRoute]] = defaultdict(list)
    for route in routes:
        alike[replace(route, host=""), covered.get(route, ()), route.host.startswith("*")].append(route)
    for (route, its_covers, _), group in alike.items():
        neighbours = [other for one in group for other in by_name[one.host]]
        near = [*guarded[route.service_id], *(other for other in neighbours if other.rules.guarded)]
        if route.rules == NO_RULES and not near and not pages.is_in_maintenance(route):
            own = None
        else:
            readings = unambiguous(route, neighbours, near) if near else ()
            rules = (*readings, *guards(route, its_covers), *_changes(route))
            rules = (*pages.list_first_rules(route), *rules, *pages.list_last_rules(route))
            own = OwnBackend(route.service_id, route.target if route.rules.needs_tasks else None, rules)
        yield from ((one, own) for one in group)


def _covered(routes: Sequence[HttpRoute], shared: SharedPorts) -> dict[HttpRoute, tuple[Cover, ...]]:
    """The covers of each route. Only a service that strips a path has any."""
    stripping = {route.service_id for route in routes if route.rules.strip_path}
    by_listener: dict[TaskListener, list[HttpRoute]] = defaultdict(list)
    for route in routes:
        if route.service_id in stripping:
            by_listener[route.target].append(route)
    found: dict[HttpRoute, tuple[Cover, ...]] = {}
    for listener, own in by_listener.items():
        peers = [peer for other in by_listener if _same_port(listener, other, shared) for peer in by_listener[other]]
        found |= {route: covers(route, peers) for route in own}
    return found


def _same_port(one: TaskListener, other: TaskListener, shared: SharedPorts) -> bool:
    if one.service_id != other.service_id:
        return False
    return one == other or one.port == other.port != 0 or (one.key, other.key) in shared


def _changes(route: HttpRoute) -> Iterator[str]:
    rules, length = route.rules, len(route.path)
    if rules.redirect:
        redirect, exact = f"http-request redirect code {307 if rules.needs_tasks else 308} location", route.path or "/"
        yield f"{redirect} {literal(rules.redirect)}%[pathq,bytes({len(exact)})] if {{ path -m str {exact} }}"
        if not rules.needs_tasks:
            yield f"{redirect} {literal(rules.redirect.removesuffix('/'))}%[pathq,bytes({length})]"
    if prefix := route.stripped_prefix:
        yield f"http-request set-header X-Forwarded-Prefix {literal(prefix)}"
        yield rf"http-request replace-path '^.{{{len(prefix)}}}/*(.*)' '/\1'"
    for name, value in rules.headers:
        yield f"http-after-response {f'set-header {name} {literal(value)}' if value else f'del-header {name}'}"
    if rules.compress:
        yield from COMPRESSION_RULES
