"""A local unix socket that leads to a socket on another host, over one ssh login. `swarm` and the inventory use it.

OpenSSH forwards the socket if it can. Otherwise each connection runs `docker system dial-stdio` in a session of the
same login. That is slower. It is for servers that forbid forwarding, for users who need sudo, and for a login that the
user already shares by ControlMaster. An access key has no forwarding either: each of its sessions leads to the agent.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import shlex
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import IO
from urllib.parse import urlsplit

from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..rules.hosts import NO_PYTHON
from ..rules.ssh_settings import read_ssh_settings
from .identity import KEY, has_passphrase

_LONGEST_FOLDER = 55  # a socket's path has 104 bytes on macOS, and ssh appends 17 to its control socket's
_DEAF = ["sh", "-c", 'trap "" INT HUP TERM; exec "$@"', "sh"]
"""ssh must be in the foreground to prompt the user. It must also survive Ctrl-C, because the caller then cleans up."""
_COMMON = ["-T", "-oRemoteCommand=none", "-oServerAliveInterval=5", "-oServerAliveCountMax=6"]
_SESSION = ["-oControlMaster=no", "-oClearAllForwardings=yes"]
_SESSIONS = 8
"""Connections in one login of a key. sshd allows ten sessions; one keeps the login open, and one may be ending."""
_MASTER = ["-oControlMaster=yes", "-oControlPersist=no", "-oClearAllForwardings=no", "-oExitOnForwardFailure=no"]


def make_private_folder() -> tempfile.TemporaryDirectory[str]:
    """Create a folder for sockets that only this user can enter. Its path is short, and ssh expands nothing in it."""
    usual = tempfile.gettempdir()
    fits = len(os.fsencode(usual)) <= _LONGEST_FOLDER and set(usual).isdisjoint(":%$ ")
    return tempfile.TemporaryDirectory(prefix="swarm", dir=usual if fits else "/tmp", ignore_cleanup_errors=True)


def parse_ssh_login(url: str) -> list[str]:
    """Return ssh's arguments for the URL's user, port and host. Raises ClientError."""
    with contextlib.suppress(ValueError):
        parts = urlsplit(url)
        if parts.scheme == "ssh" and parts.hostname and not parts.password:
            user, port = ["-l", parts.username] if parts.username else [], ["-p", str(parts.port)] if parts.port else []
            written = parts.netloc.rpartition("@")[2].lstrip("[")[: len(parts.hostname)]  # an alias keeps its case
            return [*user, *port, "--", written]
    raise ClientError(f"{url!r} is not ssh://[USER@]HOST[:PORT]")


class Relay:
    """Listens on `path`, and runs `command` with each connection as its input and output.

    `another` returns an additional command when all commands already have _SESSIONS processes."""

    def __init__(
        self,
        path: str,
        command: Sequence[str],
        errors: IO[bytes] | None = None,
        another: Callable[[], Sequence[str]] | None = None,
    ) -> None:
        self.command, self._path, self._errors, self._another = command, path, errors, another
        self._further: list[Sequence[str]] = []
        self._running: list[subprocess.Popen[bytes]] = []
        self._is_open = True
        self._listener = socket.create_server(path, family=socket.AF_UNIX)
        self._thread = threading.Thread(target=self._serve_connections, daemon=True)
        self._thread.start()

    def _serve_connections(self) -> None:
        while self._is_open:
            with contextlib.suppress(OSError), self._listener.accept()[0] as connection:
                self._running = [process for process in self._running if process.poll() is None]
                if self._is_open:
                    both, command = connection.fileno(), self._choose_command()
                    # It never prompts, so it can detach from the terminal and its Ctrl-C.
                    process = subprocess.Popen(
                        command, stdin=both, stdout=both, stderr=self._errors, start_new_session=True
                    )
                    self._running.append(process)

    def _choose_command(self) -> Sequence[str]:
        if self._another is None:
            return self.command
        running = [process.args for process in self._running]
        for command in (self.command, *self._further):
            if running.count(command) < _SESSIONS:
                return command
        self._further.append(self._another())
        return self._further[-1]

    def close(self) -> None:
        """End all connections."""
        self._is_open = False
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as waker:  # closing does not end an accept
            waker.connect(self._path)
            self._thread.join()
        self._listener.close()
        for process in self._running:
            process.kill()
            process.wait()


class Tunnel:
    """An ssh tunnel from `path` to the socket `remote`. With `sudo`, it tries sudo if permission is denied."""

    def __init__(self, url: str, remote: str, options: Sequence[str] = (), sudo: bool = True) -> None:
        self._login, self.remote, self._sudo = parse_ssh_login(url), remote, sudo
        if not shutil.which("ssh"):
            raise ClientError("an ssh:// address needs the program ssh; install it")
        self._ssh = ["ssh", *options, *_COMMON]
        self._master: subprocess.Popen[bytes] | None = None
        self._session: list[str] = []
        self._needs_sudo = False
        self.path = ""
        self.docker = ["docker", f"--host=unix://{remote}"]  # the host's CLI

    def wrap_command(self, command: Sequence[str]) -> list[str]:
        """Return the ssh command that runs this one in the open login, as a user who may use the socket."""
        return [*self._session, shlex.join(["sudo", "-n", *command] if self._needs_sudo else command)]

    @property
    def is_lost(self) -> bool:
        """Return whether the login has ended."""
        return self._master is not None and self._master.poll() is not None

    @contextlib.contextmanager
    def open(self, timeout: float) -> Iterator[Tunnel]:
        """Log in, and check that the socket answers within `timeout` seconds. Raises ClientError with ssh's message."""
        with contextlib.ExitStack() as stack:
            folder = stack.enter_context(make_private_folder())
            errors = stack.enter_context(tempfile.TemporaryFile("a+b"))
            control = [] if self._is_shared() else ["-S", f"{folder}/c"]
            session = self._session = [*self._ssh, *control, *_SESSION, *self._login]
            if control:
                self.path = f"{folder}/f"
                forwarding = f"{self.path}:{self.remote}"
                self._master = stack.enter_context(self._open_login(control[1], errors, "-L", forwarding))
            if not control or not self._is_answering(timeout):
                self.path = f"{folder}/r"
                dial = [*self.docker, "system", "dial-stdio"]
                relay = stack.enter_context(contextlib.closing(Relay(self.path, self.wrap_command(dial), errors)))
                _clear_errors(errors)
                works = self._is_answering(timeout)
                if not works and self._sudo and "permission denied" in _read_errors(errors):
                    self._needs_sudo = True
                    relay.command = self.wrap_command(dial)
                    works = self._is_answering(timeout)
                if not works:
                    raise ClientError(_explain_missing_python(session) or self._explain_failure(_read_errors(errors)))
            yield self

    def _is_shared(self) -> bool:
        check = [*self._ssh, "-O", "check", *self._login]
        return not subprocess.run(check, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode

    @contextlib.contextmanager
    def _open_login(self, control: str, errors: IO[bytes], *options: str) -> Iterator[subprocess.Popen[bytes]]:
        """Start ssh's master process. It runs `cat`, so the login ends with this process, even if that is killed."""
        command = [*_DEAF, *self._ssh, *_MASTER, "-S", control, *options, *self._login, "cat"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=errors) as master:
            due, shown = time.monotonic() + 1, 0
            try:
                while not os.path.exists(control):  # ssh creates it after the forwarded one
                    if master.poll() is not None:
                        raise ClientError(_read_errors(errors) or f"ssh ended with code {master.returncode}")
                    if time.monotonic() > due:  # it may wait for a touch of the key, or for a visit to a URL
                        due, shown = due + 1, shown + os.write(2, os.pread(errors.fileno(), 4096, shown))
                    time.sleep(0.005)
                yield master
            finally:
                master.kill()

    def _is_answering(self, timeout: float) -> bool:
        try:
            Client(self.path, timeout).call("GET", "/_ping")
        except ClientError as error:
            return isinstance(error, ApiError)
        return True

    def _explain_failure(self, said: str) -> str:
        if "permission denied" in said:
            return f"this user may not open {self.remote}; add it to the host's group docker\n{said}"
        return f"nothing answers at {self.remote}; is swarm-agent running?\n{said}".strip()


class KeyTunnel(Tunnel):
    """The login of an access key. The host ignores each session's command, and joins the session to its agent.

    It never uses a login that the user shares by ControlMaster, because that may be another key's.
    """

    def __init__(self, url: str, options: Sequence[str] = ()) -> None:
        super().__init__(url, "", [*options, "-oPreferredAuthentications=publickey"])

    @contextlib.contextmanager
    def open(self, timeout: float) -> Iterator[Tunnel]:
        """Log in, and check that the agent answers within `timeout` seconds. Raises ClientError."""
        with contextlib.ExitStack() as stack:
            folder = stack.enter_context(make_private_folder())
            errors = stack.enter_context(tempfile.TemporaryFile("a+b"))
            logins, numbers = stack.enter_context(contextlib.ExitStack()), itertools.count(1)

            def add_login() -> list[str]:
                control = f"{folder}/{next(numbers)}"
                with contextlib.suppress(ClientError):  # then each session tries a login of its own
                    logins.enter_context(self._open_login(control, errors, "-oBatchMode=yes"))
                return self._make_session_command(control)

            first, self.path = f"{folder}/0", f"{folder}/r"
            try:
                self._master = logins.enter_context(self._open_login(first, errors))
            except ClientError as error:
                raise ClientError(self._explain_failure(error.reason)) from None
            relay = Relay(self.path, self._make_session_command(first), errors, add_login)
            stack.enter_context(contextlib.closing(relay))
            _clear_errors(errors)
            if not self._is_answering(timeout):
                raise ClientError(_read_errors(errors) or "its agent does not answer")
            yield self

    def _make_session_command(self, control: str) -> list[str]:
        return [*self._ssh, "-S", control, *_SESSION, "-oBatchMode=yes", *self._login, "swarm"]

    def _find_encrypted_key(self) -> str:
        """Return the name of a key with a passphrase among those that ssh tries, or ""."""
        command = [*self._ssh, "-G", *self._login]
        settings = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False).stdout
        paths = read_ssh_settings(settings).get("identityfile", [])
        if KEY in os.environ:
            return KEY if any(map(has_passphrase, paths[:1])) else ""
        return next(filter(has_passphrase, paths), "")

    def _explain_failure(self, said: str) -> str:
        if "Permission denied" in said:
            if key := self._find_encrypted_key():
                return (
                    f"{said}\nThe private key in {key} has a passphrase, which ssh can ask for only in a terminal. "
                    f"Load the key with `ssh-add`, or set {KEY} to an access key without a passphrase. If ssh did get "
                    "the passphrase, ask an administrator whether `swarm access ls` lists the key."
                )
            return (
                f"{said}\nIf ssh does not find your private key by itself, set SWARM_SSH_KEY to its path. Otherwise "
                "the key was removed or never added, or this host does not accept access keys. "
                "An administrator can check "
                "with `swarm access ls` and `swarm access hosts`."
            )
        if "Host key verification failed" in said:
            return f"{said}\nSet SWARM_KNOWN_HOSTS to what an administrator gets from `swarm access hosts`."
        return said


def _explain_missing_python(session: list[str]) -> str:
    """Return the host's error if an upgrade of the distribution has removed the agent's Python; otherwise ""."""
    command = [*session, "/usr/local/bin/swarmctl --version"]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=5, check=False)
    except subprocess.TimeoutExpired:
        return ""
    return done.stderr.decode(errors="replace").strip() if done.returncode == NO_PYTHON else ""


def _clear_errors(errors: IO[bytes]) -> None:
    errors.seek(0)  # ssh shares the position, and would leave zero bytes before its next line
    errors.truncate()


def _read_errors(errors: IO[bytes]) -> str:
    errors.seek(0)
    return errors.read().decode(errors="replace").replace("\r", "").strip()
