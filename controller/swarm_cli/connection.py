"""One lasting HTTP connection to a manager, by a unix socket, TCP or ssh. An ssh login is too slow for each request."""

from __future__ import annotations

import http.client
import os
import queue
import select
import shlex
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from urllib.parse import urlsplit

from ansible_collections.swarm.cluster.plugins.module_utils.client import (
    SOCKET,
    ApiError,
    Client,
    ClientError,
    UnixConnection,
)

from .endpoint import ENGINE_SOCKETS, Endpoint

TIMEOUT = 120  # seconds for one request; the first one may wait for an ssh passphrase
BUSY_SECONDS = 5
HOW = "Name a manager with --host ssh://USER@HOST, DOCKER_HOST or a Docker context."


class _SshConnection(http.client.HTTPConnection):
    """Talks to the docker CLI on the host, which connects its standard streams to a socket there."""

    def __init__(self, url: str) -> None:
        super().__init__("localhost", timeout=TIMEOUT)
        parts = urlsplit(url)
        if not parts.hostname or parts.password:
            raise ClientError("the address is not ssh://[USER@]HOST[:PORT]")
        login = [*(["-l", parts.username] if parts.username else []), *(["-p", str(parts.port)] if parts.port else [])]
        remote = shlex.join(["docker", f"--host=unix://{parts.path}", "system", "dial-stdio"])
        self._command = ["ssh", "-T", "-o", "ConnectTimeout=30", *login, "--", parts.hostname, remote]
        self._process: subprocess.Popen[bytes] | None = None

    def connect(self) -> None:
        self.sock, theirs = socket.socketpair()
        self.sock.settimeout(self.timeout)
        with theirs:
            try:
                self._process = subprocess.Popen(self._command, stdin=theirs.fileno(), stdout=theirs.fileno())
            except FileNotFoundError:
                raise ClientError("an ssh:// address needs the program ssh; install it") from None

    def end(self) -> None:
        """End ssh. `close` cannot, because a response may still be read after it."""
        if self._process:
            self._process.terminate()
            self._process.wait()


def _open(endpoint: Endpoint) -> http.client.HTTPConnection:
    parts = urlsplit(endpoint.url)
    if parts.scheme == "unix":
        return UnixConnection(endpoint.url.removeprefix("unix://"), TIMEOUT)
    if parts.scheme == "ssh":
        return _SshConnection(endpoint.url)
    if parts.scheme != "tcp" or not parts.hostname:
        raise ClientError(f"{endpoint.url} is not ssh://[USER@]HOST, unix:///PATH or tcp://HOST:PORT")
    if not endpoint.certificates:
        return http.client.HTTPConnection(parts.hostname, parts.port or 2375, timeout=TIMEOUT)
    try:
        context = ssl.create_default_context(cafile=endpoint.file("ca.pem"))
        if certificate := endpoint.file("cert.pem"):
            context.load_cert_chain(certificate, endpoint.file("key.pem"))
    except OSError as error:
        raise ClientError(f"cannot use the certificates in {endpoint.certificates}: {error}") from None
    if not endpoint.verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return http.client.HTTPSConnection(parts.hostname, parts.port or 2376, timeout=TIMEOUT, context=context)


def _close(connection: http.client.HTTPConnection) -> None:
    """The next request opens it again."""
    connection.close()
    if isinstance(connection, _SshConnection):
        connection.end()


class Connection(Client):
    """A client that keeps its connection. A thread opens a second one only if the first stays busy, as in a pull."""

    def __init__(self, endpoint: Endpoint, shown: str) -> None:
        super().__init__(shown, TIMEOUT)
        self.endpoint = endpoint
        self._all = [_open(endpoint)]
        self._idle: queue.SimpleQueue[http.client.HTTPConnection] = queue.SimpleQueue()
        self._idle.put(self._all[0])

    def exchange(self, method: str, target: str, payload: str | None, headers: dict[str, str]) -> tuple[int, bytes]:
        """Send one request. Reconnects if the other side has closed the connection, as it may during a build."""
        try:
            connection = self._idle.get(timeout=BUSY_SECONDS)
        except queue.Empty:
            self._all.append(connection := _open(self.endpoint))
        try:
            if connection.sock is None or select.select([connection.sock], [], [], 0)[0]:
                _close(connection)
            connection.request(method, target, payload, headers)
            response = connection.getresponse()
            return response.status, response.read()
        except BaseException:
            _close(connection)
            raise
        finally:
            self._idle.put(connection)

    def close(self) -> None:
        """Close the connections."""
        for connection in self._all:
            _close(connection)


def _at_agent(endpoint: Endpoint) -> Endpoint:
    """An address that means a host's engine means that host's agent here."""
    parts = urlsplit(endpoint.url)
    if parts.scheme == "ssh" and parts.path in ("", "/"):
        return replace(endpoint, url=f"ssh://{parts.netloc}{SOCKET}")
    if parts.scheme == "unix" and parts.path in ENGINE_SOCKETS and os.path.exists(SOCKET):
        return replace(endpoint, url=f"unix://{SOCKET}")
    return endpoint


@contextmanager
def connect(endpoint: Endpoint) -> Iterator[Connection]:
    """Connect, and check that the other side manages a cluster. Raises ClientError."""
    client = Connection(_at_agent(endpoint), endpoint.url)
    try:
        try:
            client.get("/swarm")
        except ApiError as error:
            reason = error.reason if error.transient else "it is not a manager of a cluster"
            raise ClientError(f"cannot deploy to {endpoint.url}: {reason}. {HOW}") from None
        except ClientError as error:
            raise ClientError(f"cannot reach {endpoint.url}: {error.reason}\n{HOW}") from None
        yield client
    finally:
        client.close()
