"""What `exec` and `run` share: their options, and the connection of this terminal or pipe to a process.

A stream that breaks looks like one that has ended, and the process then sees a plain end of its input. So the agent on
the task's host marks the end of a complete output (its api/process_output.py). A terminal's stream has no room for a
mark, and an engine that dies ends its streams cleanly. So a second, silent request goes the same way as a *witness*.
If either fails, half a dump does not pass for a whole one.
"""

from __future__ import annotations

import argparse
import contextlib
import errno
import http.client
import os
import select
import signal
import socket
import stat
import termios
import threading
import time
import tty
from collections.abc import Callable, Iterator
from itertools import islice

from swarm_cli.arguments import add_needless, positive
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.levels import read_feature_level
from swarm_client.rules import levels
from swarm_client.transport.streams import PIECE, STDERR, STDOUT, SYSTEM, Stream, open_stream

from .spool import spooled

LOST = "the connection to the task was lost, so the command's input or output may be incomplete"
_END_MARK = (0, b"")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Compose's options for a command in a container."""
    add = parser.add_argument
    add("-d", "--detach", action="store_true", help="do not wait for the command")
    add(
        "-e",
        "--env",
        action="append",
        default=[],
        metavar="NAME[=VALUE]",
        help="set an environment variable; NAME alone copies the value from your shell",
    )
    add("-u", "--user", default="", help="run as this user")
    add("-w", "--workdir", default="", metavar="PATH", help="run in this folder")
    add(
        "-T",
        "--no-tty",
        "--no-TTY",
        action="store_true",
        help="do not allocate a terminal (TTY); automatic if input or output is redirected",
    )
    add_needless(parser, "-i", "-t", "--interactive", "--tty")
    add("--index", type=positive, help="the number of the replica (default: the first)")
    add("service", metavar="SERVICE", help="the service's name in the compose file")
    add("command", metavar="COMMAND", nargs=argparse.REMAINDER, help="the command to run, with its arguments")


def wants_terminal(options: argparse.Namespace) -> bool:
    """A terminal would change the bytes of a pipe."""
    return not options.no_tty and not options.detach and os.isatty(0) and os.isatty(1)


def variables(options: argparse.Namespace) -> list[str]:
    """Raises ClientError."""
    for name in (it for it in options.env if "=" not in it and it not in os.environ):
        raise ClientError(f"--env {name}: that variable is not set in your shell")
    return [it if "=" in it else f"{it}={os.environ[it]}" for it in options.env]


class Witness:
    """Waits for the removal of a task's container."""

    def __init__(self, path: str, task_id: str) -> None:
        self._stream = open_stream(path, "POST", f"/containers/{task_id}/wait", condition="removed")

    def confirm(self) -> None:
        """Raise ClientError if the way to the container has broken."""
        if select.select([self._stream.sock], [], [], 0.02)[0]:
            try:
                self._stream.response.read()
            except (OSError, http.client.HTTPException):
                raise ClientError(LOST) from None

    def close(self) -> None:
        self._stream.close()


def ask_for_end_mark(client: Client, terminal: bool) -> dict[str, int]:
    """Return the query that asks for the mark; it is empty if the stream cannot have one."""
    return {"end_mark": 1} if not terminal and read_feature_level(client) >= levels.SAFE_DEFAULTS else {}


def carry(
    stream: Stream,
    terminal: bool,
    resize: Callable[..., object],
    has_failed: Callable[[], bool] | None = None,
    *,
    has_end_mark: bool,
) -> None:
    """Copy both ways until the process closes its output. `resize` gets the terminal's `h` and `w`.

    For an exec, `has_failed` tells after the output's end whether the command has failed."""
    unread: list[OSError] = []
    with contextlib.closing(stream), _raw(resize) if terminal else contextlib.nullcontext():
        threading.Thread(target=_send_input, args=(stream.sock, unread), daemon=True).start()
        try:
            frames = _read_output(stream, terminal, has_end_mark)
            if has_failed is not None and not terminal:
                frames = _divert_start_error(frames, has_failed)
            if not has_end_mark and stat.S_ISFIFO(os.fstat(1).st_mode):  # an agent that marks also waits
                frames = spooled(frames)
            for number, data in frames:
                _write(1 if number == STDOUT else 2, data)
        except BrokenPipeError:
            raise
        except OSError as error:
            raise ClientError(f"cannot write the command's output: {error.strerror}") from None
    if unread:
        raise ClientError(f"the command got only a part of its input: {unread[0].strerror}")


def _read_output(stream: Stream, terminal: bool, has_end_mark: bool) -> Iterator[tuple[int, bytes]]:
    """Yield the frames of the process. Raises ClientError unless they are complete."""
    problem = LOST if has_end_mark else ""
    try:
        for number, data in stream.read_frames(terminal):
            if (number, data) == _END_MARK:
                return
            if number == SYSTEM:
                problem = f"the command's output may be incomplete: {data.decode(errors='replace').strip()}"
                break
            yield number, data
    except ClientError:
        problem = LOST
    if problem:
        raise ClientError(problem)


def _divert_start_error(
    frames: Iterator[tuple[int, bytes]], has_failed: Callable[[], bool]
) -> Iterator[tuple[int, bytes]]:
    """Yield the frames. The engine sends the error of a failed start as standard output, which may go into a dump."""
    head = list(islice(frames, 1))
    if head and head[0][1].startswith(b"OCI runtime exec failed"):
        head += islice(frames, 1)
        if len(head) == 1 and has_failed():
            head = [(STDERR, head[0][1])]
    yield from head
    yield from frames


def _write(descriptor: int, data: bytes) -> None:
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:  # another program in the pipeline has made it so
            select.select([], [descriptor], [])


def _send_input(sock: socket.socket, unread: list[OSError]) -> None:
    with contextlib.suppress(OSError):  # the process need not read all of it
        while data := _read_input(unread):
            sock.sendall(data)
        sock.shutdown(socket.SHUT_WR)


def _read_input(unread: list[OSError]) -> bytes:
    try:
        select.select([0], [], [])
        return os.read(0, PIECE)
    except OSError as error:
        unread += [error] if error.errno != errno.EBADF else []  # nohup gives an input that cannot be read
        return b""


@contextlib.contextmanager
def _raw(resize: Callable[..., object]) -> Iterator[None]:
    """Every key goes to the process, also Ctrl-C."""

    def tell() -> None:
        for _attempt in range(10):  # the engine refuses until the process runs
            with contextlib.suppress(ClientError, OSError):
                size = os.get_terminal_size(1)
                resize(h=size.lines, w=size.columns)
                return
            time.sleep(0.1)

    def changed(*_signal: object) -> None:
        threading.Thread(target=tell, daemon=True).start()

    before, handler = termios.tcgetattr(0), signal.signal(signal.SIGWINCH, changed)
    try:
        tty.setraw(0, termios.TCSADRAIN)
        changed()
        yield
    finally:
        signal.signal(signal.SIGWINCH, handler)
        with contextlib.suppress(termios.error):  # the terminal was closed
            termios.tcsetattr(0, termios.TCSADRAIN, before)
