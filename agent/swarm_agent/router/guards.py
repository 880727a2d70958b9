"""Writes the rules with which a backend guards its requests (pure).

A request passes its route's own guards, and those of each cover (model/routing/guard_cover.py) that matches what the
task will get. The rules of a cover's guards carry its condition, `when`. For the route's own guards that text is empty.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from swarm_agent.model.routing.guard_cover import Cover, normalize_path
from swarm_agent.model.routing.route_messages import HttpRoute
from swarm_agent.model.routing.route_rules import ForwardAuth

from .syntax import digest, literal, page, spellings

MAX_ATTEMPTS = 10  # wrong passwords of one client in 10 s
NO_TASK = "{ be_name,nbsrv eq 0 }"

CLIENT = "req.hdr_ip(x-forwarded-for)"  # the frontend has replaced this header
_CLOSED = f"http-request return {page(503, 'The router cannot check access to %[var(txn.host)].')}"
_AMBIGUOUS = f"http-request return {page(400, 'The name or path of the request is ambiguous.')}"
_CREDENTIALS = ("authorization", "cookie")
_PREFLIGHT = "{ var(req.preflight) -m found }"
_FIND_PREFLIGHT = (
    "http-request set-var(req.preflight) bool(1) if { method OPTIONS } { req.fhdr(origin) -m found } "
    "{ req.fhdr(access-control-request-method) -m found } "
    + " ".join(f"!{{ req.fhdr({name}) -m found }}" for name in _CREDENTIALS)
)
_TIDY = r"""http-request set-var(req.plain) 'var(req.plain),regsub("(?<![./])[./]*/",/,g)'"""


# --- spellings of a path ---------------------------------------------------------------------------------------------


def _one_reading(path: str) -> tuple[str, ...]:
    """`req.plain` becomes the sample `path` as the most lenient server reads it: decoded twice, without case,
    parameters or controls."""
    return (
        rf"{_AMBIGUOUS} if {{ {path} -i -m reg '^/[/\x5c]|%(25)*00|/[^/;]*+;[^/]*(\x5c|%(25)*(2f|5c|3f|23))' }}",
        "http-request unset-var(req.plain)",
        rf"""http-request set-var(req.plain) '{path},url_dec,regsub("%(?![0-9a-f]{{2}})",_,gi),url_dec,lower'""",
        f"{_AMBIGUOUS} unless {{ var(req.plain) -m found }}",
        r"""http-request set-var(req.plain) 'var(req.plain),regsub("[\x5c?#]",/,g),"""
        r"""regsub(";[^/]*|[\x01-\x20]",,g),concat(/)'""",
        f"{_AMBIGUOUS} if {{ var(req.plain) -m sub /../ }}",
    )


def unambiguous(route: HttpRoute, neighbours: Iterable[HttpRoute], guarded: Iterable[HttpRoute]) -> Iterator[str]:
    """Near a guard, refuse each request that a server could take for one of another route, or for a signed-in one."""
    yield rf"{_AMBIGUOUS} unless {{ req.fhdr(host) -m reg '^[A-Za-z0-9._-]+(:[0-9]*)?$' }} {{ path_beg / }}"
    yield from _one_reading("path")
    own = normalize_path(route.path)
    others = [(one.host, normalize_path(one.path)) for one in neighbours]
    inner = {(host, path) for host, path in others if path.startswith(own) and path != own}
    if inner:
        yield _TIDY
        yield "http-request set-var(req.plain) var(txn.host),concat(,req.plain)"
        for host, path in sorted(inner):
            pattern = (host + path).replace(".", "[.]").replace("*", "[^./]*")
            yield f"acl inner var(req.plain) -m reg '^{pattern}'"
        yield f"{_AMBIGUOUS} if inner"
    names = {name for one in guarded if one.rules.forward_auth for name in one.rules.identity} - set(_CREDENTIALS)
    names |= {"x-original-url", "x-original-uri", "x-original-method", "x-rewrite-url"}
    yield f"http-request del-header '^({'|'.join(map(spellings, sorted(names)))})$' -m reg"


# --- which guards apply ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _GuardCheck:
    """The guards of one route. `uri` is a format string for the request as that route would have got it."""

    route: HttpRoute
    when: str = ""
    uri: str = "%[pathq]"

    @property
    def when_credentials(self) -> str:
        """The condition of the guards that need credentials, which no browser sends with a preflight."""
        return f"{self.when} !{_PREFLIGHT}" if self.route.rules.pass_preflight else self.when


def guards(route: HttpRoute, covers: Sequence[Cover]) -> Iterator[str]:
    """All addresses are checked first, then the passwords, and then the forward auths."""
    checks = [_GuardCheck(route)]
    if covers:
        strip = f'regsub("^.{{{len(route.stripped_prefix)}}}/*",/)'
        yield f"http-request set-var(req.received) 'path,{strip}'"
        yield f"http-request set-var(req.received_uri) 'pathq,{strip}'"
        yield from (*_one_reading("var(req.received)"), _TIDY)
    for number, cover in enumerate(covers):
        yield from _matching(f"cover{number}", cover)
        stripped = literal(cover.owner.stripped_prefix) if cover.owner.rules.strip_path else ""
        condition = f" {{ var(req.cover{number}) -m found }}"
        checks.append(_GuardCheck(cover.owner, condition, f"{stripped}%[var(req.received_uri)]"))
    passwords = [check for check in checks if check.route.rules.basic_auth]
    questions = [(check, address) for check in checks if (address := check.route.rules.forward_auth)]

    yield from _allow(checks)
    if passwords or questions:
        yield _FIND_PREFLIGHT
    for check in passwords:
        yield from _basic_auth(check)
    for check in passwords:
        yield _only(check.when_credentials, "http-request del-header Authorization")
    for check, address in questions:
        yield from _forward_auth(check, address)
    if questions:
        yield "http-response lua.add_cookies if { var(txn.cookies) -m found }"
    if questions and route.rules.needs_tasks:  # the last task may have left during a question
        yield f"http-request lua.await_server if {{ var(txn.admitted) -m str served }} {NO_TASK}"


def _matching(name: str, cover: Cover) -> Iterator[str]:
    """Any spelling of the prefix sets the variable `req.NAME`. Only the exact spelling of an exception is one."""
    conditions = [f"{{ var(req.plain) -m beg {normalize_path(cover.prefix)} }}"]
    if cover.name:
        conditions.append(f"{{ var(txn.host) -m str {cover.name} }}")
    if cover.exceptions:
        yield from (f"acl not_{name} var(req.received),concat(/) -m beg {path}/" for path in cover.exceptions)
        conditions.append(f"!not_{name}")
    yield f"http-request set-var(req.{name}) bool(1) if {' '.join(conditions)}"


def _only(when: str, rule: str) -> str:
    return f"{rule} if{when}" if when else rule


# --- the guards ------------------------------------------------------------------------------------------------------


def _closed(check: _GuardCheck) -> str:
    """A guard that lacks its secret or service. HAProxy warns about rules after one without a condition."""
    return f"{_CLOSED} if{check.when} TRUE"


def _allow(checks: Sequence[_GuardCheck]) -> Iterator[str]:
    """Further routes inherit their subnets, so each list is written once."""
    refuse = f"http-request return {page(403, f'The address %[{CLIENT}] has no access.')}"
    for number, subnets in enumerate(dict.fromkeys(check.route.rules.allow for check in checks)):
        yield from (f"acl allowed{number} {CLIENT} -m ip {subnet}" for subnet in subnets)
        listing = (check for check in checks if subnets and check.route.rules.allow == subnets)
        yield from (f"{refuse} if{check.when} !allowed{number}" for check in listing)


def user_list(route: HttpRoute) -> tuple[str, str]:
    """The name and the section."""
    lines = [f"  user {name} password '{hashed}'\n" for name, hashed in route.users]
    name = f"u{digest(*lines)}"
    return name, f"userlist {name}\n{''.join(lines)}"


def _basic_auth(check: _GuardCheck) -> Iterator[str]:
    """A hash takes milliseconds, in which its thread serves nobody. So HAProxy remembers the headers that have passed,
    and limits each client's other attempts."""
    if not check.route.users:
        yield _closed(check)
        return
    users, when = user_list(check.route)[0], check.when_credentials
    unknown = f"{when} !{{ var(req.known) -m found }}"
    ask = f"http-request return {page(401, 'Sign in to use %[var(txn.host)].')} "
    ask += """hdr WWW-Authenticate 'Basic realm="%[var(txn.host)]", charset="UTF-8"'"""
    slow_down = f"{page(429, 'Too many attempts to sign in.')} hdr Retry-After 10"
    if not check.route.rules.pass_preflight:
        yield f"http-request return status 204 if{when} {_PREFLIGHT}"
    yield f"{ask} if{when} !{{ req.fhdr_cnt(authorization) eq 1 }}"
    yield "http-request unset-var(req.known)"
    yield _only(when, f"http-request set-var(req.login) req.fhdr(authorization),sha2,hex,concat({users}),sha2")
    yield f"http-request set-var(req.known) bool(1) if{when} {{ var(req.login),in_table(logins) }}"
    yield f"http-request track-sc1 {CLIENT},ipmask(32,64),concat({users}) table attempts if{unknown}"
    yield f"http-request return {slow_down} if{unknown} {{ sc1_gpc0_rate ge {MAX_ATTEMPTS} }}"
    yield f"http-request set-var(req.known) bool(1) if{unknown} {{ http_auth({users}) }}"
    yield f"http-request sc-inc-gpc0(1) if{unknown}"
    yield f"{ask} if{unknown}"
    yield _only(when, "http-request track-sc2 var(req.login) table logins")
    yield _only(when, "http-request set-header X-Forwarded-User %[http_auth_user]")


def _forward_auth(check: _GuardCheck, address: ForwardAuth) -> Iterator[str]:
    """actions.lua reads the variables."""
    rules, authorizer, when = check.route.rules, check.route.authorizer, check.when_credentials
    if authorizer is None:
        yield _closed(check)
        return
    host = f"{address.service}:{address.port}" if address.port else address.service
    steps = (
        "unset-var(txn.admitted)",
        f"set-var-fmt(req.ask) {literal(address.uri)}",
        f"set-var-fmt(req.ask_host) {literal(host)}",
        f"set-var-fmt(req.ask_about) {check.uri}",
        f"set-var-fmt(req.sign_in) {literal(rules.sign_in)}" if rules.sign_in else "unset-var(req.sign_in)",
        f"lua.authorize {authorizer.key} {','.join(rules.identity)}",
    )
    yield from (_only(when, f"http-request {step}") for step in steps)
    yield f"{_CLOSED} if{when} !{{ var(txn.admitted) -m found }}"  # HAProxy goes on after an error in Lua
