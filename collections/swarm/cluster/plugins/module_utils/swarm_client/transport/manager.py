"""Reaches a manager, and gives every verb the same local socket for it.

The socket is a link to the tunnel of the manager that answers. If that login ends, the link moves to a new one. So the
page and the logs outlast a manager, or the laptop's sleep. No request is sent twice.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import sys
import threading
from collections.abc import Iterator

from ..api.client import UnixConnection
from ..api.errors import ApiError, ClientError, Kind
from .connection import TIMEOUT, Connection, over_tcp
from .endpoint import Endpoint
from .identity import KEY, ssh_options_in
from .silence import Silence
from .target import USER, Target, socket_of, uses_key
from .tunnel import KeyTunnel, Relay, Tunnel, private_folder

QUORUM = "/swarm-agent/v1/quorum"
ELECTION = 3  # seconds that the managers may need to replace a leader
HOW = "Create a cluster with `swarm init`, or name a manager with --host ssh://USER@HOST, DOCKER_HOST or a context."
HOW_WITH_KEY = f"If {KEY} is an access key, name each manager as ssh://{USER}@HOST in SWARM_HOST."
PATIENCE, HASTE = 30, 5  # seconds for the last manager to answer, and for each one before it


class Manager:
    """`client` and the path `socket` lead to `endpoint`. `skipped` says why earlier managers were passed over."""

    def __init__(self, target: Target, folder: str) -> None:
        self.target, self.endpoint, self.socket = target, target.endpoints[0], f"{folder}/s"
        self.client = Connection(self._connect, self.endpoint.url)
        self.skipped: list[str] = []
        self._identity = ssh_options_in(folder) if self.endpoint.url.startswith("ssh://") else []
        self._tunnel: Tunnel | None = None
        self._way = contextlib.ExitStack()
        self._lock = threading.RLock()
        self._is_reaching = False

    def __str__(self) -> str:
        return f"cluster {self.target.cluster.name} ({self.endpoint.url})" if self.target.cluster else self.endpoint.url

    @property
    def uses_key(self) -> bool:
        """Whether the login is that of an access key."""
        return uses_key(self.endpoint)

    def docker_options(self) -> list[str]:
        """The options that point the docker CLI here."""
        return self.endpoint.options() if self.endpoint.url.startswith("tcp://") else [f"--host=unix://{self.socket}"]

    def reach(self, *ssh_options: str, any_host: bool = False) -> None:
        """Take the first manager that works. One whose engine fails comes after the others. With `any_host`, one
        without a quorum is the last resort."""
        self.skipped, self._is_reaching, without_engine = [], True, []
        electing: list[Endpoint] = []
        silence = Silence(self.target.endpoints[1:])
        try:
            for endpoint in self.target.endpoints:
                try:
                    is_last_hope = endpoint == self.target.endpoints[-1] and not electing
                    if not is_last_hope and (reason := silence.of(endpoint)):
                        raise ClientError(reason)
                    self._open(endpoint, ssh_options)
                    if any_host:
                        self._check_leader()
                    self.client.call("GET", "/swarm")
                    failure = self._engine_failure() if endpoint != self.target.endpoints[-1] else ""
                except ApiError as error:
                    if error.kind == Kind.BAD_KEY:  # every manager would say the same
                        raise ClientError(error.reason) from None
                    electing += [endpoint] if error.transient or any_host else []
                    is_outside = error.kind in (Kind.NO_CLUSTER, Kind.WORKER)
                    reason = "it is not a manager of a cluster" if is_outside else error.reason
                    self.skipped.append(f"cannot use {endpoint.url}: {reason}")
                except ClientError as error:
                    self.skipped.append(f"cannot reach {endpoint.url}: {error.reason}")
                else:
                    if not failure:
                        return self.target.prefer(endpoint)
                    without_engine.append(endpoint)
                    self.skipped.append(f"cannot use {endpoint.url}: {failure}")
            if not any(self._settle_for(it, ssh_options, any_host) for it in without_engine[-1:] + electing[-1:]):
                knows_how = self.target.cluster or electing or self.uses_key
                raise ClientError(
                    "\n".join([*self.skipped, *([] if knows_how else [HOW_WITH_KEY if KEY in os.environ else HOW])])
                )
        finally:
            silence.close()
            self._is_reaching = False

    def _check_leader(self) -> None:
        """Raises ApiError if the manager has long had no leader. Any other request would wait for an election."""
        try:
            seconds = self.client.call("GET", QUORUM).get("Leaderless", 0)
        except ApiError:
            return  # an older agent
        if seconds >= ELECTION:
            raise ApiError(f"GET {QUORUM}", 500, "The swarm does not have a leader.")

    def _engine_failure(self) -> str:
        """Why this manager's engine does not answer; "" if it does."""
        try:
            self.client.call("GET", "/_ping")
        except ApiError as error:
            return str(error.reason)
        return ""

    def _settle_for(self, endpoint: Endpoint, ssh_options: tuple[str, ...], any_host: bool) -> bool:
        try:
            if endpoint != self.endpoint:
                self._open(endpoint, ssh_options)
            if any_host:
                self.target.prefer(endpoint)
            else:
                self.client.get("/swarm")  # it waits out an election
        except ClientError:
            return False
        self.skipped = [text for text in self.skipped if not text.startswith(f"cannot use {endpoint.url}:")]
        return True

    def _open(self, endpoint: Endpoint, ssh_options: tuple[str, ...]) -> None:
        self.close()
        self.endpoint, self.client.path = endpoint, endpoint.url
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.socket)
        if endpoint.url.startswith("unix://"):
            os.symlink(os.path.abspath(socket_of(endpoint)), self.socket)
        elif endpoint.url.startswith("ssh://"):
            seconds = PATIENCE if endpoint == self.target.endpoints[-1] else HASTE
            options = [f"-oConnectTimeout={seconds}", *self._identity, *ssh_options]
            options += self.target.ssh_options.get(endpoint.url, ())
            if self.uses_key:
                has_terminal = any(stream and stream.isatty() for stream in (sys.stdin, sys.stderr))
                tunnel: Tunnel = KeyTunnel(endpoint.url, options if has_terminal else [*options, "-oBatchMode=yes"])
            else:
                tunnel = Tunnel(endpoint.url, socket_of(endpoint), options)
            self._tunnel = self._way.enter_context(tunnel.opened(PATIENCE))
            os.symlink(tunnel.path, self.socket)
        else:  # Python's TLS cannot end one direction of a stream
            self._way.callback(Relay(self.socket, ["docker", *endpoint.options(), "system", "dial-stdio"]).close)

    def _connect(self) -> http.client.HTTPConnection:
        if not self.endpoint.url.startswith(("unix://", "ssh://")):
            return over_tcp(self.endpoint)
        self._revive()
        return UnixConnection(self.socket, TIMEOUT)

    def _revive(self, *ssh_options: str) -> None:
        with self._lock:
            if self._tunnel and self._tunnel.is_lost and not self._is_reaching:
                try:
                    self.reach(*ssh_options)
                except ClientError:
                    self.close()  # so the next try begins anew
                    raise

    def keep_until(self, over: threading.Event) -> None:
        """Log in again whenever the login ends. It asks no questions, because a verb may have the terminal."""
        while not over.wait(1):
            try:
                self._revive("-oBatchMode=yes")
            except ClientError:
                over.wait(PATIENCE)  # servers ban a client that fails too often

    def close(self) -> None:
        """End the connections and the login."""
        self.client.close()
        self._way.close()


@contextlib.contextmanager
def connect(target: Target, any_host: bool = False) -> Iterator[Manager]:
    """Raises ClientError, with the reason for each manager."""
    over = threading.Event()
    with private_folder() as folder, contextlib.closing(Manager(target, folder)) as manager:
        manager.reach(any_host=any_host)
        threading.Thread(target=manager.keep_until, args=(over,), daemon=True).start()
        try:
            yield manager
        finally:
            over.set()
