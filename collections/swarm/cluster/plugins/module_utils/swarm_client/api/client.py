"""Engine API client for a unix socket. It uses only the standard library, so hosts need no extra packages.

Paths carry no API version, so the server uses its newest. An update needs the object's current version. Otherwise the
server answers 500 "update out of sequence", and the caller must read the object again and retry.
"""

from __future__ import annotations

import copy
import http.client
import json
import re
import socket
import time
from urllib.parse import quote, urlencode

SOCKET = "/run/swarm-agent/docker.sock"
CONFLICT = "update out of sequence"
NO_CLUSTER = 'Use "docker swarm init" or "docker swarm join"'
TRANSIENT_ERRORS = ("Manager is being prepared or has trouble connecting", "The swarm does not have a leader")
RETRY_SECONDS = 15  # seconds to retry a GET during an election
CONNECTION_SPEC = {
    "socket": {"type": "path", "default": SOCKET},
    "timeout": {"type": "int", "default": 60},
}


class ClientError(Exception):
    """A request failed. The message names the request (`call`), if there is one, and the `reason`. That is the
    `cause`, and the `remedy` if one is known."""

    def __init__(self, cause, call="", remedy=""):
        self.cause, self.call, self.remedy = cause, call, remedy
        self.reason = f"{cause}; {remedy}" if remedy else cause
        super().__init__(f"{call}: {self.reason}" if call else self.reason)


class Unreachable(ClientError):
    """Nothing listens on the socket."""

    no_cluster = True  # a host without an agent is in no cluster


class ApiError(ClientError):
    """The server returned an error. `status` is the HTTP code and `reason` is the server's message, without the
    prefix for Docker's clients. Some refusals have a `kind`."""

    def __init__(self, call, status, cause, kind="", remedy=""):
        super().__init__(without_code(cause), call, remedy)
        self.status = status
        self.kind = kind

    def __str__(self):
        return f"{super().__str__()} (status {self.status})"

    @property
    def conflict(self):
        """Whether another client changed the object after it was read."""
        return self.status in (409, 500) and CONFLICT in self.reason

    @property
    def no_cluster(self):
        """True when the host is in no cluster."""
        return self.status == 503 and NO_CLUSTER in self.reason

    @property
    def transient(self):
        """Whether the error is transient: the managers are electing a leader, or this manager is starting."""
        return self.status in (500, 503) and any(text in self.reason for text in TRANSIENT_ERRORS)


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
    """Sends requests to one socket. Each uses a new connection, which is cheap here and is never stale."""

    def __init__(self, path=SOCKET, timeout=60):
        self.path = path
        self.timeout = timeout
        self.headers = {}

    def with_login(self, header):
        """Return a client that sends registry credentials (X-Registry-Auth) with its requests."""
        other = copy.copy(self)
        other.headers = {"X-Registry-Auth": header}
        return other

    def get(self, path, **query):
        """Send a GET request and return the decoded response. Retries during an election."""
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            try:
                return self.call("GET", path, query)
            except ApiError as error:
                if not error.transient or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def post(self, path, body=None, **query):
        """Send a POST request with a JSON body. Returns the decoded response, or None if it is empty."""
        return self.call("POST", path, query, body)

    def delete(self, path, **query):
        """Send a DELETE request."""
        return self.call("DELETE", path, query)

    def call(self, method, path, query=None, body=None, raw=False):
        """One request. Filters may be given as dicts. `raw` returns bytes. Raises Unreachable, ApiError and
        ClientError."""
        texts = {
            key: json.dumps(value) if isinstance(value, (dict, bool)) else str(value)
            for key, value in (query or {}).items()
            if value is not None
        }
        target = quote(path) + (f"?{urlencode(texts)}" if texts else "")
        call = f"{method} {path} on {self.path}"
        payload = None if body is None else json.dumps(body)
        headers = {**self.headers, **({"Content-Type": "application/json"} if payload else {})}
        try:
            status, data = self.exchange(method, target, payload, headers)
        except (FileNotFoundError, ConnectionRefusedError) as error:
            raise Unreachable(f"nothing listens there ({error.strerror}); is swarm-agent running?", call) from None
        except (ConnectionResetError, BrokenPipeError) as error:
            kind = Unreachable if method == "GET" else ClientError  # another request may have had its effect
            raise kind(f"the connection was closed ({error}); is swarm-agent running?", call) from None
        except TimeoutError:
            raise ClientError(f"no answer within {self.timeout} s", call) from None
        except (OSError, http.client.HTTPException) as error:
            raise ClientError(str(error) or type(error).__name__, call) from None
        return data if raw and status < 400 else _decode(call, status, data)

    def exchange(self, method, target, payload, headers):
        """Send one HTTP request. Returns the response's status and body."""
        connection = UnixConnection(self.path, self.timeout)
        try:
            connection.request(method, target, payload, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()


def _decode(call, status, data):
    try:
        value = json.loads(data) if data.strip() else None
    except ValueError:
        value = data.decode("utf-8", "replace").strip()
    if status < 400:
        return value
    body = value if isinstance(value, dict) else {"message": value}
    cause = body.get("cause") or body.get("message") or http.client.responses.get(status, "no reason given")
    raise ApiError(call, status, str(cause), body.get("kind", ""), body.get("remedy", ""))


def without_code(message):
    """A message of the API without the gRPC code at its start, which tells people nothing."""
    return re.sub(r"^rpc error: code = \w+ desc = ", "", message)


def by_name(value):
    """Build a name filter. It also matches prefixes, so the caller must compare the names."""
    return {"name": {value: True}}
