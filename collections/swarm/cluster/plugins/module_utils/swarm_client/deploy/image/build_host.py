"""Reaches the host that a deployment builds on, if that is not the manager.

As a program on a manager, it runs the docker CLI against that host: `python -m … SOCKET HOST ARGUMENT…`.
"""

from __future__ import annotations

import contextlib
import http.client
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from urllib.parse import quote

from ...api.client import Client
from ...api.errors import ApiError, ClientError, parse_refusal
from ...api.objects import inspect_node
from ...resources import image_copies

POLL = 0.2  # seconds
CHUNK = 1 << 16  # bytes
_AGENTS_PYTHON = '"$(dirname "$(readlink /usr/local/bin/swarmctl)")/python"'


def _connect_agent(manager: str, node: str) -> socket.socket:
    """Return a connection to a node's agent, through the manager's socket. Raises OSError."""
    with contextlib.ExitStack() as stack:
        sock = stack.enter_context(socket.socket(socket.AF_UNIX))
        sock.connect(manager)
        sock.sendall(f"POST /swarm-agent/v1/nodes/{quote(node)}/socket HTTP/1.1\r\nHost: agent\r\n\r\n".encode())
        with http.client.HTTPResponse(sock) as response:  # the agent says no more before the next request
            try:
                response.begin()
            except http.client.HTTPException as error:
                raise OSError(f"invalid response: {error!r}") from None
            if response.status != 101:
                raise OSError(parse_refusal("", response.status, response.read()).reason)
        stack.pop_all()
        return sock


def _copy_stream(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(CHUNK):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def open_host_socket(client: Client, manager: str, host: str) -> Iterator[str]:
    """Yield the path of a socket to a host's agent. `manager` is the socket of `client`. Raises ClientError."""
    try:
        node = inspect_node(client, host)["ID"]
        _connect_agent(manager, node).close()
    except (ApiError, OSError) as error:
        reason = getattr(error, "reason", error)
        raise ClientError(f"cannot build on host {host}: {reason}\nChoose another builder, or none.") from None

    class Copier(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError), _connect_agent(manager, node) as remote:
                sending = threading.Thread(target=_copy_stream, args=(self.request, remote), daemon=True)
                sending.start()
                _copy_stream(remote, self.request)
                sending.join()

    # A socket's path is short, and the usual folder for temporary files may not be.
    with (
        tempfile.TemporaryDirectory(prefix="swarm", dir="/tmp") as folder,
        socketserver.ThreadingUnixStreamServer(f"{folder}/s", Copier) as server,
    ):
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(POLL,), daemon=True).start()
        try:
            yield f"{folder}/s"
        finally:
            server.shutdown()


def copy_to_manager(client: Client, host: str, reference: str, timeout: float) -> None:
    """Copy an image from its build host to the manager.

    A task looks for its image on the managers, then in the registry, and only then on the workers. So this only saves
    time, and may fail."""
    with contextlib.suppress(ClientError):
        list(image_copies.push_image(client, reference, host, [client.get("/info")["Swarm"]["NodeID"]], timeout))


def name_relayed_cli(manager: str, host: str) -> list[str]:
    """Return the command that stands for `docker` on a manager, and reaches `host` through the socket `manager`."""
    return ["sh", "-c", f'exec {_AGENTS_PYTHON} -Im swarm_client.deploy.image.build_host "$@"', "sh", manager, host]


def _run_relayed_cli(manager: str, host: str, *arguments: str) -> int:
    with (
        open_host_socket(Client(manager), manager, host) as path,
        subprocess.Popen(["docker", f"--host=unix://{path}", *arguments]) as cli,
    ):
        for number in (signal.SIGHUP, signal.SIGTERM):
            signal.signal(number, lambda _number, _frame: cli.terminate())
        return cli.wait()


if __name__ == "__main__":
    try:
        raise SystemExit(_run_relayed_cli(*sys.argv[1:]))
    except ClientError as error:
        raise SystemExit(str(error)) from None
