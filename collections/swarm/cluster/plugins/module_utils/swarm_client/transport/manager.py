"""Reaches a manager, and gives every verb the same local socket for it.

The socket is a link to the tunnel of the manager that answers. If that login ends, the link moves to a new one. So the
page and the logs survive the loss of a manager, or the laptop's sleep. No request is sent twice.

A deployment asks for more, with `on_failover`: it gives up a silent manager before its lock expires, which is sooner
than ssh would, and its requests go on with the next manager.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator

from ..api import levels
from ..api.client import UnixConnection
from ..api.errors import ApiError, ClientError, Kind, NoAnswer
from .connection import TIMEOUT, Connection, FailoverConnection, make_tcp_connection
from .endpoint import Endpoint
from .identity import KEY, prepare_ssh_options
from .silence import Silence
from .target import USER, Target, find_socket, uses_key
from .tunnel import KeyTunnel, Relay, Tunnel, make_private_folder

QUORUM = "/swarm-agent/v1/quorum"
ELECTION = 3  # seconds that the managers may need to replace a leader
HOW = "Create a cluster with `swarm init`, or name a manager with --host ssh://USER@HOST, DOCKER_HOST or a context."
HOW_WITH_KEY = f"If {KEY} is an access key, name each manager as ssh://{USER}@HOST in SWARM_HOST."
PATIENCE, HASTE = 30, 5  # seconds for the last manager to answer, and for each one before it
SILENCE = 12.0  # seconds until a failover; a move's lock expires 25 to 30 s after its manager is lost
LONGEST_SILENCE = 60.0  # seconds, after several failovers
OUTAGE = 20.0  # seconds after a failover in which this machine's own network may come back
MOST_FAILOVERS, HOUR = 5, 3600.0  # so that a build which stalls each manager ends


class Manager:
    """The connection to a manager. `client` and the path `socket` lead to `endpoint`.

    `skipped` says why earlier managers were skipped."""

    def __init__(
        self, target: Target, folder: str, identity: list[str], on_failover: Callable[[str], object] | None = None
    ) -> None:
        self.target, self.endpoint, self.socket = target, target.endpoints[0], f"{folder}/s"
        self.client = Connection(self._connect, self.endpoint.url)
        self.skipped: list[str] = []
        self.failovers = 0
        self._failover_times: list[float] = []
        self.over = threading.Event()
        self._on_failover = on_failover if target.endpoints[1:] else None
        if self._on_failover:
            self.client = FailoverConnection(self._connect, self.endpoint.url, self)
        self._order = list(target.endpoints)  # a lost manager moves to the end
        self._lost: Endpoint | None = None  # given up, and not yet replaced
        self._outage: tuple[float, ClientError] | None = None  # when and why no manager could replace it
        self._identity = identity
        self._tunnel: Tunnel | None = None
        self._way = contextlib.ExitStack()
        self._lock = threading.RLock()
        self._is_reaching = False

    def __str__(self) -> str:
        return f"cluster {self.target.cluster.name} ({self.endpoint.url})" if self.target.cluster else self.endpoint.url

    @property
    def uses_key(self) -> bool:
        """Return whether the login is that of an access key."""
        return uses_key(self.endpoint)

    @property
    def tunnel(self) -> Tunnel | None:
        """Return the ssh login, if there is one that can run commands."""
        return self._tunnel if self.endpoint.url.startswith("ssh://") and not self.uses_key else None

    def list_docker_options(self) -> list[str]:
        """Return the options that point the docker CLI here."""
        if self.endpoint.url.startswith("tcp://"):
            return self.endpoint.list_docker_options()
        return [f"--host=unix://{self.socket}"]

    def reach(self, *ssh_options: str, any_host: bool = False) -> None:
        """Connect to the first manager that works.

        A manager whose engine fails comes after the others. With `any_host`, one without a quorum is the last
        resort."""
        self.skipped, self._is_reaching, without_engine = [], True, []
        electing: list[Endpoint] = []
        silence, is_manager = Silence(self._order[1:]), False
        try:
            for endpoint in self._order:
                try:
                    is_last_hope = endpoint == self._order[-1] and not electing
                    if not is_last_hope and (reason := silence.find_reason(endpoint)):
                        raise ClientError(reason)
                    self._open_endpoint(endpoint, ssh_options)
                    if any_host:
                        self._check_leader()
                    self.client.call("GET", "/swarm")
                    failure = self._find_engine_failure() if endpoint != self._order[-1] else ""
                except ApiError as error:
                    if error.kind == Kind.BAD_KEY:  # every manager would say the same
                        raise ClientError(error.reason) from None
                    electing += [endpoint] if error.transient or any_host else []
                    is_outside = error.kind in (Kind.NO_CLUSTER, Kind.WORKER)
                    is_manager = is_manager or (error.status == 500 and not is_outside)
                    reason = "it is not a manager of a cluster" if is_outside else error.reason
                    self.skipped.append(f"cannot use {endpoint.url}: {reason}")
                except ClientError as error:
                    self.skipped.append(f"cannot reach {endpoint.url}: {error.reason}")
                else:
                    if not failure:
                        return self.target.prefer_endpoint(endpoint)
                    without_engine.append(endpoint)
                    self.skipped.append(f"cannot use {endpoint.url}: {failure}")
            if not any(self._try_fallback(it, ssh_options, any_host) for it in without_engine[-1:] + electing[-1:]):
                knows_how = self.target.cluster or electing or is_manager or self.uses_key
                advice = [] if knows_how else [HOW_WITH_KEY if KEY in os.environ else HOW]
                raise ClientError("\n".join([*self.skipped, *advice]))
        finally:
            self._is_reaching = False

    def _check_leader(self) -> None:
        """Raise ApiError if the manager has long had no leader. Any other request would wait for an election."""
        try:
            seconds = self.client.call("GET", QUORUM).get("Leaderless", 0)
        except ApiError:
            return  # an access key may not ask
        if seconds >= ELECTION:
            raise ApiError(f"GET {QUORUM}", 500, "The swarm does not have a leader.")

    def _find_engine_failure(self) -> str:
        """Return why this manager's engine does not answer; "" if it does."""
        try:
            self.client.call("GET", "/_ping")
        except ApiError as error:
            return str(error.reason)
        return ""

    def _try_fallback(self, endpoint: Endpoint, ssh_options: tuple[str, ...], any_host: bool) -> bool:
        try:
            if endpoint != self.endpoint:
                self._open_endpoint(endpoint, ssh_options)
            if any_host:
                self.target.prefer_endpoint(endpoint)
            else:
                self.client.get("/swarm")  # it waits out an election
        except ClientError:
            return False
        self.skipped = [text for text in self.skipped if not text.startswith(f"cannot use {endpoint.url}:")]
        return True

    def _open_endpoint(self, endpoint: Endpoint, ssh_options: tuple[str, ...]) -> None:
        self.close()
        self.endpoint, self.client.path = endpoint, endpoint.url
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.socket)
        if endpoint.url.startswith("unix://"):
            os.symlink(os.path.abspath(find_socket(endpoint)), self.socket)
        elif endpoint.url.startswith("ssh://"):
            seconds = PATIENCE if endpoint == self._order[-1] else HASTE
            options = [f"-oConnectTimeout={seconds}", *self._identity, *ssh_options]
            options += self.target.ssh_options.get(endpoint.url, ())
            if self.uses_key:
                has_terminal = any(stream and stream.isatty() for stream in (sys.stdin, sys.stderr))
                tunnel: Tunnel = KeyTunnel(endpoint.url, options if has_terminal else [*options, "-oBatchMode=yes"])
            else:
                tunnel = Tunnel(endpoint.url, find_socket(endpoint), options)
            self._tunnel = self._way.enter_context(tunnel.open(PATIENCE))
            os.symlink(tunnel.path, self.socket)
        else:  # Python's TLS cannot end one direction of a stream
            dial = ["docker", *endpoint.list_docker_options(), "system", "dial-stdio"]
            self._way.callback(Relay(self.socket, dial).close)

    def _connect(self) -> http.client.HTTPConnection:
        if not self.endpoint.url.startswith(("unix://", "ssh://")):
            return make_tcp_connection(self.endpoint)
        self._restore_login()
        return UnixConnection(self.socket, TIMEOUT)

    def _restore_login(self, *ssh_options: str) -> None:
        with self._lock:
            if self._is_reaching:
                return
            has_ended = self._tunnel is not None and self._tunnel.is_lost
            if has_ended and self._on_failover:
                self._abandon_manager()
            if self._lost:
                self._replace_manager(self._lost)
            elif has_ended:
                try:
                    self.reach(*ssh_options)
                except ClientError:
                    self.close()  # so the next try begins anew
                    raise

    def fail_over(self, seen: int) -> bool:
        """Give up the manager unless it answers. Return whether there have been more than `seen` failovers."""
        with self._lock:
            if self._is_reaching:
                return False
            if self.failovers == seen and not self._lost:
                with contextlib.closing(self._open_pulse()) as pulse:
                    if _is_silent(pulse):
                        self._abandon_manager()
            return self.failovers != seen

    def _open_pulse(self) -> Connection:
        pulse = Connection(lambda: UnixConnection(self.socket, SILENCE), self.socket)
        pulse.timeout = self._choose_silence()
        return pulse

    def _count_recent_failovers(self) -> int:
        return sum(time.monotonic() - moment < HOUR for moment in self._failover_times)

    def _choose_silence(self) -> float:
        """Return the timeout in seconds that triggers a failover.

        Each failover doubles it, because an upload on a slow link or a heavy build delays the next manager too."""
        return min(SILENCE * 2.0 ** self._count_recent_failovers(), LONGEST_SILENCE)

    def _abandon_manager(self) -> None:
        """End the login, and with it all requests and builds that wait for this manager."""
        if not self._lost and not self.over.is_set():
            self._lost = self.endpoint
            self._order.sort(key=lambda endpoint: endpoint == self._lost)
            self.failovers += 1
            self._failover_times.append(time.monotonic())
            self.close()

    def _replace_manager(self, lost: Endpoint) -> None:
        """Log in to the next manager. A failure is cached, so that cleanup requests do not try all managers again."""
        if self._count_recent_failovers() > MOST_FAILOVERS:
            raise ClientError(
                f"the connection to a manager was lost {self.failovers} times", remedy="check this machine's network"
            )
        if self._outage and time.monotonic() - self._outage[0] < PATIENCE:
            raise self._outage[1]
        try:
            self._reach_after_outage()
        except ClientError as error:
            self.close()
            failure = ClientError(f"{lost.url} has stopped answering, and no manager can take over:\n{error}")
            self._outage = time.monotonic(), failure
            raise failure from None
        self._lost = None
        if self._on_failover:
            self._on_failover(f"{lost.url} has stopped answering; continuing with {self.endpoint.url}")

    def _reach_after_outage(self) -> None:
        """Reach a manager, and try again for OUTAGE seconds. Without a network, each login fails at once."""
        while True:
            try:
                return self.reach()
            except ClientError as error:
                is_refused = "Permission denied" in str(error)  # servers ban a client that fails too often
                if is_refused or time.monotonic() - self._failover_times[-1] >= OUTAGE or self.over.wait(HASTE):
                    raise

    def _watch_pulse(self) -> None:
        """Abandon each manager that stops answering. A host without power closes no connection."""
        with contextlib.closing(self._open_pulse()) as pulse:
            while not self.over.wait(1):
                seen, pulse.timeout = self.failovers, self._choose_silence()
                if not self._lost and _is_silent(pulse):
                    with self._lock:
                        if self.failovers == seen:
                            self._abandon_manager()

    def keep_login(self) -> None:
        """Log in again whenever the login ends. Never prompt, because a command may be using the terminal."""
        if self._on_failover:
            self._watch_pulse()
            return
        while not self.over.wait(1):
            try:
                self._restore_login("-oBatchMode=yes")
            except ClientError:
                self.over.wait(PATIENCE)  # servers ban a client that fails too often

    def close(self) -> None:
        """End the connections and the login."""
        self.client.close()
        self._way.close()


def _is_silent(pulse: Connection) -> bool:
    """Return whether the agent gives no answer. A refusal is an answer."""
    try:
        pulse.call("GET", levels.PATH)  # the agent answers it without its engine or the leader
    except ClientError as error:
        return isinstance(error, NoAnswer)
    return False


@contextlib.contextmanager
def connect_manager(
    target: Target, any_host: bool = False, on_failover: Callable[[str], object] | None = None
) -> Iterator[Manager]:
    """Reach a manager. `on_failover` turns failover on, and gets a line about each one. Raises ClientError, with the
    reason for each manager."""
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(make_private_folder())
        identity = prepare_ssh_options(folder, stack) if target.endpoints[0].url.startswith("ssh://") else []
        manager = stack.enter_context(contextlib.closing(Manager(target, folder, identity, on_failover)))
        manager.reach(any_host=any_host)
        levels.read_feature_level(manager.client)  # it refuses a cluster that is too old
        threading.Thread(target=manager.keep_login, daemon=True).start()
        try:
            yield manager
        finally:
            manager.over.set()
