"""Turns a table's routes into HAProxy's backends and the map that leads to them (pure).

A route without rules uses a slot, so it needs no reload and pays for no rule. Any other route has a backend of its own,
which is named after its text. A process with an older configuration lacks that name, so it cannot serve the route
without its guard.

    the map's keys    NAME/PATH/  a route          name:NAME/  a name that has routes
                      auth:KEY/   a forward auth   health:/    the health address is to pass
    its values        BACKEND:SERVICE_ID:SERVICE_NAME:, and then "wait" while requests should wait for a task

No request can use the keys with a colon, because its name ends at the first one.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from msgspec.structs import replace

from swarm_agent.model.route_messages import HttpRoute, OwnProxy, RouteTable, TaskListener
from swarm_agent.model.route_rules import NO_RULES
from swarm_agent.model.rows import HTTP_PORT

from .plan import Plan, listener_of
from .syntax import literal, page, spellings

MAX_ATTEMPTS = 10  # wrong passwords of one client in 10 s

_CLIENT = "req.hdr_ip(x-forwarded-for)"  # the frontend has replaced this header
_NO_TASK = "{ be_name,nbsrv eq 0 }"
_CLOSED = f"http-request return {page(503, 'The router cannot check access to %[var(txn.host)].')}"
_AMBIGUOUS = f"http-request return {page(400, 'The name or path of the request is ambiguous.')}"
_CREDENTIALS = ("authorization", "cookie")

# `req.plain` becomes the path as the most lenient server reads it: decoded twice, without case, parameters or controls.
_ONE_READING = (
    rf"{_AMBIGUOUS} unless {{ req.fhdr(host) -m reg '^[A-Za-z0-9._-]+(:[0-9]*)?$' }} {{ path_beg / }}",
    rf"{_AMBIGUOUS} if {{ path_reg -i '^/[/\x5c]|%(25)*00|/[^/;]*+;[^/]*(\x5c|%(25)*(2f|5c|3f|23))' }}",
    r"""http-request set-var(req.plain) 'path,url_dec,regsub("%(?![0-9a-f]{2})",_,gi),url_dec,lower'""",
    f"{_AMBIGUOUS} unless {{ var(req.plain) -m found }}",
    r"""http-request set-var(req.plain) 'var(req.plain),regsub("[\x5c?#]",/,g),"""
    r"""regsub(";[^/]*|[\x01-\x20]",,g),concat(/)'""",
    f"{_AMBIGUOUS} if {{ var(req.plain) -m sub /../ }}",
)
_WHOLE = (
    r"""http-request set-var(req.plain) 'var(req.plain),regsub("(?<![./])[./]*/",/,g)'""",
    "http-request set-var(req.plain) var(txn.host),concat(,req.plain)",
)


@dataclass(frozen=True)
class OwnBackend:
    """A backend with rules. `listener` is None if it needs no tasks."""

    service_id: str
    listener: TaskListener | None
    rules: tuple[str, ...]
    defaults: str = "tasks"

    @cached_property
    def name(self) -> str:
        return "r" + _digest(self.service_id, self.listener.key if self.listener else "", *self.rules)


def slot_name(slot: int) -> str:
    return f"s{slot}"


def is_for_tasks(backend: str) -> bool:
    return re.fullmatch("[rs][0-9a-f]+", backend) is not None


def _digest(*texts: str) -> str:
    return hashlib.sha256("\n".join(texts).encode()).hexdigest()[:24]


class RouteBackends:
    """`own` has the backends with rules by name, and `slotted` the keys of the listeners that need a slot."""

    def __init__(self, table: RouteTable, proxies: Iterable[OwnProxy]) -> None:
        self._routes = list(_with_backends(table.routes))
        self._authorizers = {route.authorizer for route in table.routes if route.authorizer is not None}
        self.proxies = {proxy: _of_proxy(proxy, waits=proxy.service_id not in table.stopped) for proxy in proxies}
        self.own = {one.name: one for one in (*(own for _, own in self._routes), *self.proxies.values()) if one}
        plain = (route.target for route, own in self._routes if own is None)
        self.slotted = sorted({listener.key for listener in (*plain, *self._authorizers)})
        self.user_lists = tuple(sorted({_user_list(route)[1] for route in table.routes if route.users}))

    def map_lines(self, plan: Plan, slots: Mapping[str, int]) -> list[str]:
        """Keys end in a slash, so that a prefix matches whole segments. Longer keys come first."""

        def value(listener: TaskListener, own: OwnBackend | None) -> str:
            waits = (own is None or own.listener is not None) and plan.awaits(listener)
            name = own.name if own is not None else slot_name(slots[listener.key])
            return f"{name}:{listener.service_id}:{listener.service_name}:{'wait' if waits else ''}"

        entries = {f"{route.host}{route.path}/": value(route.target, own) for route, own in self._routes}
        entries |= {f"auth:{listener.key}/": value(listener, None) for listener in self._authorizers}
        entries |= {f"name:{route.host}/": "yes" for route, _ in self._routes if self.proxies}
        entries |= {} if plan.leaving else {"health:/": "yes"}
        return [f"{key} {entries[key]}" for key in sorted(entries, reverse=True)]


def _of_proxy(proxy: OwnProxy, *, waits: bool) -> OwnBackend:
    phase, defaults = ("http-request", "tasks") if proxy.published == HTTP_PORT else ("tcp-request content", "streams")
    rules = () if defaults == "tasks" else ("tcp-request inspect-delay 2m",)
    hold = (*rules, f"{phase} lua.await_server if {_NO_TASK}")
    return OwnBackend(proxy.service_id, listener_of(proxy), hold if waits else (), defaults)


def _with_backends(routes: Sequence[HttpRoute]) -> Iterator[tuple[HttpRoute, OwnBackend | None]]:
    """Routes that differ only in their name share a backend."""
    alike: dict[HttpRoute, list[HttpRoute]] = defaultdict(list)
    by_name: dict[str, list[HttpRoute]] = defaultdict(list)  # a wildcard also has the routes of the names in it
    guards: dict[str, list[HttpRoute]] = defaultdict(list)  # by service
    for route in routes:
        alike[replace(route, host="")].append(route)
        for name in {route.host, f"*.{route.host.partition('.')[2]}"}:
            by_name[name].append(route)
        if route.rules.guarded:
            guards[route.service_id].append(route)
    for route, group in alike.items():
        neighbours = [other for one in group for other in by_name[one.host]]
        near = [*guards[route.service_id], *(other for other in neighbours if other.rules.guarded)]
        if route.rules == NO_RULES and not near:
            own = None
        else:
            rules = (*(_unambiguous(route, neighbours, near) if near else ()), *_guards(route), *_changes(route))
            own = OwnBackend(route.service_id, route.target if route.rules.needs_tasks else None, rules)
        yield from ((one, own) for one in group)


def _plain(path: str) -> str:
    return re.sub(r"[./]*/", "/", f"{path.lower()}/")


def _unambiguous(route: HttpRoute, neighbours: Iterable[HttpRoute], guarded: Iterable[HttpRoute]) -> Iterator[str]:
    """Near a guard, refuse each request that a server could take for one of another route, or for a signed-in one."""
    yield from _ONE_READING
    own = _plain(route.path)
    inner = {(one.host, path) for one in neighbours if (path := _plain(one.path)).startswith(own) and path != own}
    if inner:
        yield from _WHOLE
        for host, path in sorted(inner):
            pattern = (host + path).replace(".", "[.]").replace("*", "[^./]*")
            yield f"acl inner var(req.plain) -m reg '^{pattern}'"
        yield f"{_AMBIGUOUS} if inner"
    names = {name for one in guarded if one.rules.forward_auth for name in one.rules.identity} - set(_CREDENTIALS)
    names |= {"x-original-url", "x-original-uri", "x-original-method", "x-rewrite-url"}
    yield f"http-request del-header '^({'|'.join(map(spellings, sorted(names)))})$' -m reg"


def _guards(route: HttpRoute) -> Iterator[str]:
    rules = route.rules
    if rules.allow:
        yield from (f"acl allowed {_CLIENT} -m ip {subnet}" for subnet in rules.allow)
        yield f"http-request return {page(403, f'The address %[{_CLIENT}] has no access.')} unless allowed"
    if rules.basic_auth:
        yield from _basic_auth(_user_list(route)[0]) if route.users else [_CLOSED]
    if rules.forward_auth:
        if route.authorizer is not None:
            yield f"http-request set-var-fmt(req.ask) {literal(rules.forward_auth.uri)}"
            yield f"http-request lua.authorize {route.authorizer.key} {','.join(rules.identity)}"
        yield f"{_CLOSED} unless {{ var(txn.admitted) -m found }}"  # HAProxy goes on after an error in Lua
        yield "http-response lua.add_cookies if { var(txn.cookies) -m found }"
        if rules.needs_tasks:  # the last task may have left during the question
            yield f"http-request lua.await_server if {{ var(txn.admitted) -m str served }} {_NO_TASK}"


def _user_list(route: HttpRoute) -> tuple[str, str]:
    """The name and the section."""
    lines = [f"  user {name} password '{hashed}'\n" for name, hashed in route.users]
    name = f"u{_digest(*lines)}"
    return name, f"userlist {name}\n{''.join(lines)}"


def _basic_auth(users: str) -> Iterator[str]:
    """A hash takes milliseconds, in which its thread serves nobody. So HAProxy remembers the headers that have passed,
    and limits each client's other attempts."""
    ask = f"http-request return {page(401, 'Sign in to use %[var(txn.host)].')} "
    ask += """hdr WWW-Authenticate 'Basic realm="%[var(txn.host)]", charset="UTF-8"'"""
    yield f"{ask} unless {{ req.fhdr_cnt(authorization) eq 1 }}"
    yield f"http-request set-var(req.login) req.fhdr(authorization),sha2,hex,concat({users}),sha2"
    yield "http-request set-var(req.known) bool(1) if { var(req.login),in_table(logins) }"
    yield "acl known var(req.known) -m found"
    yield f"http-request track-sc1 {_CLIENT},ipmask(32,64),concat({users}) table attempts unless known"
    slow_down = f"{page(429, 'Too many attempts to sign in.')} hdr Retry-After 10"
    yield f"http-request return {slow_down} if !known {{ sc1_gpc0_rate ge {MAX_ATTEMPTS} }}"
    yield f"http-request set-var(req.known) bool(1) if !known {{ http_auth({users}) }}"
    yield "http-request sc-inc-gpc0(1) unless known"
    yield f"{ask} unless known"
    yield "http-request track-sc2 var(req.login) table logins"
    yield "http-request set-header X-Forwarded-User %[http_auth_user]"
    yield "http-request del-header Authorization"


def _changes(route: HttpRoute) -> Iterator[str]:
    rules, length = route.rules, len(route.path)
    if rules.redirect:
        redirect, exact = f"http-request redirect code {307 if rules.needs_tasks else 308} location", route.path or "/"
        yield f"{redirect} {literal(rules.redirect)}%[pathq,bytes({len(exact)})] if {{ path -m str {exact} }}"
        if not rules.needs_tasks:
            yield f"{redirect} {literal(rules.redirect.removesuffix('/'))}%[pathq,bytes({length})]"
    if rules.strip_path:
        yield f"http-request set-header X-Forwarded-Prefix {literal(route.path)}"
        yield rf"http-request replace-path '^.{{{length}}}/*(.*)' '/\1'"
    for name, value in rules.headers:
        yield f"http-after-response {f'set-header {name} {literal(value)}' if value else f'del-header {name}'}"
