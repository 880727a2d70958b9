"""Persistent HTTP connections. Each new one costs a round trip to the manager, or even a process there."""

from __future__ import annotations

import contextlib
import http.client
import queue
import select
import ssl
from collections.abc import Callable
from typing import Any, Protocol
from urllib.parse import urlsplit

from ..api.client import Client
from ..api.errors import ApiError, ClientError, ManagerLost, NoAnswer
from .endpoint import Endpoint

TIMEOUT = 120  # seconds for one request


def make_tcp_connection(endpoint: Endpoint) -> http.client.HTTPConnection:
    """Return a connection to a tcp:// address. Raises ClientError."""
    parts = urlsplit(endpoint.url)
    if parts.scheme != "tcp" or not parts.hostname:
        raise ClientError(f"{endpoint.url} is not ssh://[USER@]HOST, unix:///PATH or tcp://HOST:PORT")
    if not endpoint.certificates:
        return http.client.HTTPConnection(parts.hostname, parts.port or 2375, timeout=TIMEOUT)
    try:
        context = ssl.create_default_context(cafile=endpoint.find_tls_file("ca.pem"))
        if certificate := endpoint.find_tls_file("cert.pem"):
            context.load_cert_chain(certificate, endpoint.find_tls_file("key.pem"))
    except OSError as error:
        raise ClientError(f"cannot use the certificates in {endpoint.certificates}: {error}") from None
    if not endpoint.verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return http.client.HTTPSConnection(parts.hostname, parts.port or 2376, timeout=TIMEOUT, context=context)


class Connection(Client):
    """A client that keeps its connections. `shown` names the other side in errors."""

    def __init__(self, connect: Callable[[], http.client.HTTPConnection], shown: str) -> None:
        super().__init__(shown, TIMEOUT)
        self._connect = connect
        self._idle: queue.SimpleQueue[http.client.HTTPConnection] = queue.SimpleQueue()

    def open(self) -> http.client.HTTPConnection:
        """Return a new connection."""
        connection = self._connect()
        connection.timeout = self.timeout
        return connection

    def exchange(self, method: str, target: str, payload: str | None, headers: dict[str, str]) -> tuple[int, bytes]:
        """Send one request."""
        connection = self._take_connection()
        try:
            connection.request(method, target, payload, headers)
            response = connection.getresponse()
            answer = response.status, response.read()
        except BaseException:
            connection.close()
            raise
        self._idle.put(connection)
        return answer

    def _take_connection(self) -> http.client.HTTPConnection:
        """Return an idle connection, or a new one. Skip those that the server has closed, as during a long build."""
        while True:
            try:
                connection = self._idle.get_nowait()
            except queue.Empty:
                return self.open()
            if connection.sock is not None and not select.select([connection.sock], [], [], 0)[0]:
                connection.sock.settimeout(self.timeout)  # a client with another timeout may have opened it
                return connection
            connection.close()

    def close(self) -> None:
        """Close the idle connections."""
        with contextlib.suppress(queue.Empty):
            while True:
                self._idle.get_nowait().close()


class Failover(Protocol):
    """Chooses the manager that new connections lead to."""

    failovers: int

    def fail_over(self, seen: int) -> bool:
        """Return whether the manager that was in use after `seen` failovers is given up."""


class FailoverConnection(Connection):
    """A client that survives the loss of its manager. It retries reads and removals on the next manager.

    Any other request raises ManagerLost, because only its sender can check whether it took effect (api/failover.py)."""

    def __init__(self, connect: Callable[[], http.client.HTTPConnection], shown: str, failover: Failover) -> None:
        super().__init__(connect, shown)
        self._failover = failover

    def count_failovers(self) -> int:
        """Return how often this client has given up a manager for the next one."""
        return self._failover.failovers

    def call(self, method: str, path: str, query: Any = None, body: Any = None, raw: bool = False) -> Any:
        """Send one request. Raises ClientError."""
        is_removal = method == "DELETE" and not path.startswith("/images/")  # each host has its own images
        is_repeated = False
        while True:
            seen = self.count_failovers()
            try:
                return super().call(method, path, query, body, raw)
            except ApiError as error:
                if is_removal and is_repeated and error.status == 404:
                    return None
                raise
            except NoAnswer as error:
                if not self._failover.fail_over(seen):
                    raise
                if method != "GET" and not is_removal:
                    raise ManagerLost("the manager was lost before it answered", error.call) from None
                is_repeated = True
