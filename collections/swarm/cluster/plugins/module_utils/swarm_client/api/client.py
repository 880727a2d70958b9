"""Engine API client for a unix socket. It uses only the standard library, so hosts need no extra packages.

Paths carry no API version, so the server uses its newest. An update needs the object's current version. Otherwise the
server answers 500 "update out of sequence", and the caller must read the object again and retry.
"""

from __future__ import annotations

import contextlib
import copy
import http.client
import json
import socket
from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import quote, urlencode

from .errors import ApiError, Kind, NoAnswer, Unreachable, parse_refusal
from .polling import retry_request

SOCKET = "/run/swarm-agent/docker.sock"
RETRY_SECONDS = 15  # seconds to retry a GET during an election
PIECE = 1 << 20  # bytes per read of a long response
CONNECTION_SPEC = {
    "socket": {"type": "path", "default": SOCKET},
    "timeout": {"type": "int", "default": 60},
}


class UnixConnection(http.client.HTTPConnection):
    """An HTTP connection to a unix socket."""

    def __init__(self, path, timeout):
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


class Client:
    """Sends requests to one socket. Each uses a new connection, which is cheap here and is never stale.

    `name` is what errors call the socket, if it leads to another machine.
    """

    def __init__(self, path=SOCKET, timeout=60, name="", retry_seconds=RETRY_SECONDS):
        self.path = str(path)
        self.timeout = timeout
        self.name = name
        self.retry_seconds = retry_seconds
        self.headers = {}
        self.feature_level: int | None = None  # the last one that api/levels.py has read

    def with_timeout(self, seconds: float) -> Client:
        """Return a client for the same socket that allows each socket operation this time."""
        other = copy.copy(self)
        other.timeout = seconds
        return other

    def with_login(self, header):
        """Return a client that sends registry credentials (X-Registry-Auth) with its requests."""
        other = copy.copy(self)
        other.headers = {"X-Registry-Auth": header}
        return other

    def count_failovers(self) -> int:
        """Return how often this client has given up a manager for the next one."""
        return 0

    def get(self, path, **query):
        """Send a GET request and return the decoded response. Retries while a refusal is transient."""
        return retry_request(lambda: self.call("GET", path, query), lambda error: error.transient, self.retry_seconds)

    def find(self, path: str, **query: object) -> Any:
        """Like `get`, but return None if the object does not exist."""
        try:
            return self.get(path, **query)
        except ApiError as error:
            if not error.is_absence:
                raise
            return None

    def optional(self, path: str) -> Any:
        """Like `get`, but return None after any refusal. A worker refuses most routes.

        None does not prove an absence, so no decision may rest on it."""
        try:
            return self.get(path)
        except ApiError:
            return None

    def post(self, path, body=None, **query):
        """Send a POST request with a JSON body. Returns the decoded response, or None if it is empty."""
        return self.call("POST", path, query, body)

    def delete(self, path, **query):
        """Send a DELETE request."""
        return self.call("DELETE", path, query)

    def call(self, method, path, query=None, body=None, raw=False):
        """One request. Filters may be given as dicts. `raw` returns bytes. Raises NoAnswer and ApiError."""
        with self._translate_errors(method, path) as call:
            status, data = self.exchange(method, _target(path, query or {}), *self._encode(body))
        if status >= 400:
            raise parse_refusal(call, status, data)
        return data if raw else _decode(data)

    def stream(self, method: str, path: str, body: object = None, **query: object) -> Iterator[bytes]:
        """Like `call`, but yield the response as it arrives. It can also raise between pieces."""
        return self._transfer(method, path, query, *self._encode(body))

    def upload(self, path: str, pieces: Iterable[bytes], headers: dict[str, str], **query: object) -> Any:
        """Send a PUT with a body of any size. If `pieces` raises, the agent sees that the body is incomplete."""
        return _decode(b"".join(self._transfer("PUT", path, query, pieces, headers)))

    def _encode(self, body: object) -> tuple[str | None, dict[str, str]]:
        if body is None:
            return None, self.headers
        return json.dumps(body), {**self.headers, "Content-Type": "application/json"}

    def _transfer(
        self, method: str, path: str, query: Mapping[str, object], payload: Any, headers: dict[str, str]
    ) -> Iterator[bytes]:
        with self._translate_errors(method, path) as call, contextlib.closing(self.open()) as connection:
            connection.connect()
            with contextlib.suppress(ConnectionError):  # a refusal can come before the body's end
                connection.request(method, _target(path, query), payload, headers)
            response = connection.getresponse()
            if response.status >= 400:
                raise parse_refusal(call, response.status, response.read())
            while piece := response.read1(PIECE):
                yield piece
            if response.length:
                raise http.client.IncompleteRead(b"", response.length)

    @contextlib.contextmanager
    def _translate_errors(self, method: str, path: str) -> Iterator[str]:
        """Turn the errors of the connection into NoAnswer. Yields the request's name for other errors."""
        call = f"{method} {path} on {self.name or self.path}"
        try:
            yield call
        except (FileNotFoundError, ConnectionRefusedError) as error:
            raise Unreachable(f"nothing listens there ({error.strerror}); is swarm-agent running?", call) from None
        except PermissionError:
            raise NoAnswer("permission denied", call, "run as root or as a member of the group docker") from None
        except (ConnectionResetError, BrokenPipeError) as error:
            kind = Unreachable if method == "GET" else NoAnswer  # another request may have had its effect
            raise kind(f"the connection was closed ({error}); is swarm-agent running?", call) from None
        except TimeoutError:
            raise NoAnswer(f"no answer within {self.timeout:g} s", call, kind=Kind.TIMEOUT) from None
        except (OSError, http.client.HTTPException) as error:
            raise NoAnswer(str(error) or type(error).__name__, call) from None

    def open(self) -> http.client.HTTPConnection:
        """Return a new connection."""
        return UnixConnection(self.path, self.timeout)

    def exchange(self, method, target, payload, headers):
        """Send one HTTP request. Returns the response's status and body."""
        connection = self.open()
        try:
            connection.request(method, target, payload, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()


class _QuotedPath(str):
    """A path that needs no further quoting."""


def join_path(base: str, name: str, action: str = "") -> str:
    """Return the path of a named object. A slash in the name stays part of the name."""
    return _QuotedPath(f"{base}/{quote(name, safe='*')}" + (f"/{action}" if action else ""))


def _target(path: str, query: Mapping[str, object]) -> str:
    texts = {
        key: json.dumps(value) if isinstance(value, (dict, bool)) else str(value)
        for key, value in query.items()
        if value is not None
    }
    return (path if isinstance(path, _QuotedPath) else quote(path)) + (f"?{urlencode(texts)}" if texts else "")


def _decode(data):
    try:
        return json.loads(data) if data.strip() else None
    except ValueError:
        return data.decode("utf-8", "replace").strip()


def by_name(value):
    """Build a name filter. It also matches prefixes, so the caller must compare the names."""
    return {"name": {value: True}}
