"""What a route does besides passing requests on: guards, redirects and changes of path and headers.

The parsers raise ValueError. A guard's label refuses an empty value, which a variable without a value would give.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TypeVar

from swarm_agent.model.base import Object

from .http_labels import choice, config_name, list_of, matching, read_subnet, secret_name

T = TypeVar("T")
Pairs = tuple[tuple[str, str], ...]

GUARDS = ("allow", "basic_auth", "forward_auth")
NONE = "none"  # turns off a guard that a further route would inherit
MAX_SUBNETS = 500
MAX_USERS = 200
MAX_HEADERS = 32
MAX_HEADER_BYTES = 6000  # of a route; they must fit into the room that HAProxy keeps free in a response
MAX_COST = 12  # of bcrypt; a check at this cost holds up one of HAProxy's threads for about a quarter of a second
IDENTITY = ("remote-user", "remote-groups", "remote-name", "remote-email")

HEADER_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}")
USER = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,127}")
HASH = re.compile(
    r"\$2[aby]\$(?P<cost>\d\d)\$[./A-Za-z0-9]{53}"
    r"|\$5\$[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{43}|\$6\$[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{86}",
    re.ASCII,
)
_URL_PATH = r"/[A-Za-z0-9._~%!$&()*+,;=:@/-]{0,1000}"
_REDIRECT = re.compile(rf"https?://[A-Za-z0-9.-]{{1,253}}(:[0-9]{{1,5}})?({_URL_PATH})?|(?!//){_URL_PATH}")
_SIGN_IN = re.compile(rf"(?:{_REDIRECT.pattern})(\?[A-Za-z0-9._~%!$&()*+,;=:@/-]{{1,1000}})?")
_ADDRESS = re.compile(r"(?:https?://)?([A-Za-z0-9][A-Za-z0-9_-]{0,62})(?::([1-9][0-9]{0,4}))?(/[!-~]{0,1000})?")
_OF_THE_CONNECTION = ("connection", "content-length", "host", "keep-alive", "te", "transfer-encoding", "upgrade")
_YEAR = "max-age=31536000"


class ForwardAuth(Object, frozen=True):
    """The service that decides about each request. `port` 0: that of its first route."""

    service: str
    port: int = 0
    uri: str = "/"


class RouteRules(Object, frozen=True):
    """Header names are in lower case."""

    allow: tuple[str, ...] = ()  # subnets
    basic_auth: str = ""  # the name of a secret
    forward_auth: ForwardAuth | None = None
    identity: tuple[str, ...] = IDENTITY  # the headers that the task gets from the answer of `forward_auth`
    redirect: str = ""  # a URL for all requests, or a path for those of the route's own path
    strip_path: bool = False
    headers: Pairs = ()  # of responses; an empty value removes one
    sign_in: str = ""  # where a browser goes when `forward_auth` answers 401
    pass_preflight: bool = False  # CORS preflights skip `basic_auth` and `forward_auth`
    outer_prefix: str = ""  # with `strip_path`: strip only this path of a route above
    compress: bool = False
    error_page: str = ""  # the name of a config

    def select_stripped_prefix(self, path: str) -> str:
        """The start of a route's path that the task does not get."""
        return (self.outer_prefix or path) if self.strip_path else ""

    @property
    def guarded(self) -> bool:
        return bool(self.allow or self.basic_auth or self.forward_auth)

    @property
    def needs_tasks(self) -> bool:
        return not self.redirect.startswith("http")


NO_RULES = RouteRules()


def _or_none(read: Callable[[str], T], nothing: T) -> Callable[[str], T]:
    return lambda text: nothing if text == NONE else read(text)


def _at_most(most: int, found: tuple[str, ...]) -> tuple[str, ...]:
    if len(found) > most:
        raise ValueError(f"it has {len(found):,} entries, but the limit is {most}")
    return found


def _read_users_secret(text: str) -> str:
    if ":" in text:  # the text is not quoted, because it may hold a password
        raise ValueError("put the users into a secret, and give the label that secret's name")
    return secret_name(text)


def _read_address(text: str) -> ForwardAuth:
    found = _ADDRESS.fullmatch(text)
    if found is None or int(found[2] or 0) > 65535:
        raise ValueError(f"{text!r:.300} is not the address of a service; write e.g. http://login:4180/oauth2/auth")
    return ForwardAuth(found[1], int(found[2] or 0), found[3] or "/")


def _read_sign_in(text: str) -> str:
    if re.search("[?&]rd=", text):
        raise ValueError("leave out rd=; the routers add it with the address of the request")
    return matching(_SIGN_IN, "a URL or a path, such as https://login.example.com/oauth2/start")(text)


def read_header_name(text: str) -> str:
    name = matching(HEADER_NAME, "the name of a header")(text).lower()
    if name in _OF_THE_CONNECTION:
        raise ValueError(f"the routers manage the header {text} themselves")
    return name


def read_header_value(text: str) -> str:
    value = text.strip(" \n")  # a folded scalar of YAML ends in a newline
    if not (value.isascii() and value.isprintable()):
        raise ValueError("a header's value must be one line of ASCII")
    return value


def read_identity(text: str) -> tuple[str, ...]:
    return _at_most(MAX_HEADERS, list_of(read_header_name)(text))


def read_allow(text: str) -> tuple[str, ...]:
    return () if text == NONE else _at_most(MAX_SUBNETS, list_of(read_subnet)(text))


read_basic_auth = _or_none(_read_users_secret, "")
read_forward_auth = _or_none(_read_address, None)
read_error_page = _or_none(config_name, "")
read_sign_in = _or_none(_read_sign_in, "")
read_redirect = matching(_REDIRECT, "a URL or a path without a query, such as https://example.com or /admin/")
read_hsts = choice(
    {
        "true": _YEAR,
        "subdomains": f"{_YEAR}; includeSubDomains",
        "preload": f"{_YEAR}; includeSubDomains; preload",
        "false": "",
    }
)


def read_users(text: str) -> Pairs:
    """Parse a file of htpasswd into names and hashes. Errors quote none of it."""
    users: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, text.removeprefix("\ufeff").splitlines()), 1):
        if not line or line.startswith("#"):
            continue
        name, _, hashed = line.partition(":")
        if (found := HASH.fullmatch(hashed)) is None:
            raise ValueError(f"line {number} is not NAME:HASH with bcrypt or SHA-2; make it with: htpasswd -nB NAME")
        if not USER.fullmatch(name):
            raise ValueError(f"line {number}: a name has up to 128 letters, digits and _ . @ + -")
        if found["cost"] and not 4 <= int(found["cost"]) <= MAX_COST:
            raise ValueError(f"line {number}: bcrypt's cost is {found['cost']}, but it must be from 4 to {MAX_COST}")
        if name in users:
            raise ValueError(f"line {number} repeats a name; keep one line for each user")
        users[name] = hashed
    if not 0 < len(users) <= MAX_USERS:
        raise ValueError(f"it has {len(users):,} users, but it must have 1 to {MAX_USERS}")
    return tuple(users.items())
