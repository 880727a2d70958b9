"""Access keys in the lab: a user who has only such a key, and API requests that go out exactly as written."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_agent.model.stack.access import USER
from tests.support import deploying
from tests.support.buildx import configure_buildx
from tests.support.labkit import Host, Lab, run
from tests.support.waiting import eventually

PATIENCE = 90  # seconds for an answer on a busy machine
SILENCE = 0.5  # seconds after which an endless answer counts as read
ENDLESS = re.compile(r"/(attach|wait|events|ports)\b")


@dataclass(frozen=True)
class Answer:
    request: str
    status: int
    body: bytes

    @property
    def ok(self) -> bool:
        return self.status < 300

    @property
    def json(self) -> Any:
        assert self.ok, self
        return json.loads(self.body or "null")

    def __repr__(self) -> str:
        return f"{self.request}: {self.status} {self.body[:300]!r}"


class Caller:
    """Sends requests in turn, and keeps its connection while the server does. No path is normalised or quoted."""

    def __init__(self, connect: Callable[[], socket.socket]) -> None:
        self._connect = connect
        self._socket: socket.socket | None = None

    def send(self, method: str, target: str, body: Any = None, headers: Mapping[str, str] | None = None) -> Answer:
        """`body` is bytes, or a value for JSON."""
        data = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
        fields = {"Host": "docker", "Content-Type": "application/json", "Content-Length": len(data), **(headers or {})}
        head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        sock = self._socket = self._socket or self._connect()
        sock.settimeout(PATIENCE)
        sock.sendall(f"{method} {target} HTTP/1.1\r\n{head}\r\n".encode() + data)
        with contextlib.closing(http.client.HTTPResponse(sock, method=method)) as response:
            response.begin()
            is_stream = response.length is None or response.status == 101
            is_endless = is_stream and bool(ENDLESS.search(target))
            sock.settimeout(SILENCE if is_endless else PATIENCE)
            received = b""
            with contextlib.suppress(*([TimeoutError] if is_endless else [])):
                while piece := (response.fp if response.status == 101 else response).read1():
                    received += piece
            if response.will_close or is_stream:
                self.close()
            return Answer(f"{method} {target}", response.status, received)

    def get(self, target: str) -> Any:
        return self.send("GET", target).json

    def post(self, target: str, body: Any = None) -> Any:
        return self.send("POST", target, body).json

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
        self._socket = None


def administrator(host: Host) -> Caller:
    return _on_socket(host.socket(), "")


def behind_login(host: Host, key_id: str) -> Caller:
    """Connects as the login program does. A refusal ends the connection, and thousands of ssh sessions are slow."""
    return _on_socket(host.socket().with_name("access.sock"), f"{key_id}\n")


def _on_socket(path: Path, greeting: str) -> Caller:
    def connect() -> socket.socket:
        sock = socket.socket(socket.AF_UNIX)
        sock.connect(str(path))
        sock.sendall(greeting.encode())
        return sock

    return Caller(connect)


class KeyUser:
    """A user with a new ssh key. Their ssh knows no other key, so nothing can pass as an administrator."""

    def __init__(self, lab: Lab, folder: Path, name: str) -> None:
        self.name, self.home = name, folder / name
        self.public_key = self.home / "key.pub"
        (self.home / "bin").mkdir(parents=True)
        run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.home / "key")])
        (self.home / "ssh_config").write_text(
            f"IdentityFile {self.home}/key\nIdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\n"
            f"UserKnownHostsFile {lab.home.known_hosts}\n"
        )
        self.ssh = [str(shutil.which("ssh")), "-F", str(self.home / "ssh_config")]
        for program, command in (("ssh", " ".join(self.ssh)), ("swarm", f"{sys.executable} -m swarm_cli")):
            (self.home / "bin" / program).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            (self.home / "bin" / program).chmod(0o755)

    def project(self, manager: Host, folder: Path) -> deploying.RemoteProject:
        """A folder in which this user types commands."""
        variables = deploying.environment(
            PATH=f"{self.home}/bin:{os.environ['PATH']}",
            DOCKER_HOST=f"ssh://{USER}@{manager.address}",
            XDG_CONFIG_HOME=str(self.home),
            **configure_buildx(self.home),
        )
        return deploying.RemoteProject(manager, folder, variables)

    @contextlib.contextmanager
    def logged_in(self, manager: Host) -> Iterator[Caller]:
        """Each connection of the caller is a session of one login."""
        control = f"-oControlPath={self.home}/{manager.name}"
        login = f"{USER}@{manager.address}"
        sessions: list[subprocess.Popen[bytes]] = []

        def connect() -> socket.socket:
            ours, theirs = socket.socketpair()
            with theirs:
                command = [*self.ssh, control, "-T", login]
                sessions.append(subprocess.Popen(command, stdin=theirs.fileno(), stdout=theirs.fileno()))
            return ours

        with subprocess.Popen([*self.ssh, control, "-M", "-N", login], stdin=subprocess.DEVNULL) as master:
            try:
                eventually(lambda: master.poll() is not None or (self.home / manager.name).exists())
                assert master.poll() is None, f"{manager.name} does not accept the key {self.name}"
                with contextlib.closing(Caller(connect)) as caller:
                    yield caller
            finally:
                master.terminate()
                for session in sessions:
                    session.kill()
                    session.wait()

    def is_accepted(self, manager: Host) -> bool:
        """Whether a new login gets an answer from the API."""
        request = "GET /_ping HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n"
        return "200 OK" in run([*self.ssh, "-T", f"{USER}@{manager.address}"], stdin=request, check=False).out
