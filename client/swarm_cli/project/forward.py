"""`swarm forward`: a port of a task on this machine, through the login to a manager."""

from __future__ import annotations

import argparse
import contextlib
import errno
import ipaddress
import selectors
import socket
import threading
from dataclasses import dataclass

from swarm_cli.arguments import Commands, add_verb, positive
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ApiError, ClientError
from swarm_client.api.schema import Task
from swarm_client.transport.streams import PIECE, Stream, open_stream

from .stack import Stack

LOOPBACK = "127.0.0.1"


@dataclass(frozen=True)
class Mapping:
    """A port of this machine, or 0 for any free one, and the task's port."""

    local: int
    remote: int


def mapping(text: str) -> Mapping:
    """The type of the argument [LOCAL:]PORT."""
    local, colon, remote = text.removesuffix("/tcp").rpartition(":")
    numbers = [(local or "0") if colon else remote, remote]
    if not all(it.isascii() and it.isdecimal() and int(it) < 2**16 for it in numbers) or not int(remote):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a TCP port; write 5432, or 15432:5432 to use another local port"
        )
    return Mapping(*map(int, numbers))


def ipv4_address(text: str) -> str:
    """The type of --address."""
    try:
        return str(ipaddress.IPv4Address(text))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not an IPv4 address") from None


def add_commands(commands: Commands) -> None:
    add = add_verb(commands, "forward", forward, "forward a service's port to this machine").add_argument
    add("--index", type=positive, help="the number of the replica (default: the first)")
    add("--address", type=ipv4_address, default=LOOPBACK, help=f"listen on this address (default: {LOOPBACK})")
    add("service", metavar="SERVICE", help="the service's name in the compose file")
    add("mappings", metavar="[LOCAL:]PORT", type=mapping, nargs="+", help="a TCP port; :PORT chooses a free local port")


def forward(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Make ports of a service's task available on this machine until Ctrl-C. They need not be published.

    swarm forward db 5432
    swarm forward db 15432:5432
    """
    chosen = [it.local for it in options.mappings if it.local]
    if twice := [port for port in chosen if chosen.count(port) > 1]:
        raise ClientError(f"port {twice[0]} of this machine is named twice; write :PORT to use a free local port")
    with contextlib.ExitStack() as resources:
        selector = resources.enter_context(selectors.DefaultSelector())
        listeners = [resources.enter_context(_listen(options.address, it)) for it in options.mappings]
        replica = Replica(Stack(session), options.service, options.index, output)
        for wanted in options.mappings:
            replica.connect(wanted.remote).close()
        if not ipaddress.ip_address(options.address).is_loopback:
            output.warn([f"anyone who can connect to {options.address} can connect to the task's ports"])
        for listener, wanted in zip(listeners, options.mappings, strict=True):
            selector.register(listener, selectors.EVENT_READ, wanted.remote)
            output.line(f"{options.address}:{listener.getsockname()[1]} leads to port {wanted.remote}")
        output.aside("Press Ctrl-C to end.")
        while not replica.refusal:
            for key, _events in selector.select(1):
                assert isinstance(key.fileobj, socket.socket)
                with contextlib.suppress(BlockingIOError, ConnectionError):  # the client has left
                    client, _address = key.fileobj.accept()
                    threading.Thread(target=_serve, args=(client, replica, key.data, output), daemon=True).start()
        raise ClientError(replica.refusal)


def _listen(address: str, wanted: Mapping) -> socket.socket:
    """Raises ClientError. It also refuses a port that a server has on another of this machine's usual addresses, or a
    client of `localhost` could take that server for the task."""
    try:
        if wanted.local and any(_answers(host, wanted.local) for host in (LOOPBACK, "::1")):
            raise OSError(errno.EADDRINUSE, "another program is using the port")
        listener = socket.create_server((address, wanted.local))
    except OSError as error:
        reason = error.strerror.partition(" (while")[0].lower() if error.strerror else error
        is_bad_address = error.errno == errno.EADDRNOTAVAIL
        advice = "check --address" if is_bad_address else f"write :{wanted.remote} to use a free local port"
        raise ClientError(f"cannot listen on port {wanted.local} of {address}: {reason}; {advice}") from None
    listener.setblocking(False)
    return listener


def _answers(host: str, port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((host, port), timeout=1):
        return True
    return False


class Replica:
    """One slot of a service. Its task may change, but the slot does not: another one may have other data."""

    def __init__(self, stack: Stack, name: str, index: int | None, output: Output) -> None:
        self._stack, self._name, self._output = stack, name, output
        [service] = stack.services([name])
        first = stack.running_task(service, index)
        self._slot = first.get("Slot")
        self._node = None if self._slot else first["NodeID"]  # a global service has one task on each
        self._task_id = ""
        self.refusal = ""  # why the access key can make no more connections

    def connect(self, port: int) -> Stream:
        """A connection to the slot's present task. Raises ClientError."""
        stack = self._stack
        [service] = stack.services([self._name])
        task = stack.running_task(service, self._slot, self._node)
        place = f"{stack.label(service, task)} on {stack.host(task)}"
        if task["ID"] != self._task_id:
            self._task_id = task["ID"]
            self._output.aside(f"To {place}, {stack}")
        try:
            return open_stream(stack.manager.socket, "POST", _path(task), {}, port=port)
        except ApiError as error:
            raise ClientError(f"cannot connect to {place}: {error.reason}") from None


def _path(task: Task) -> str:
    return f"/swarm-agent/v1/nodes/{task['NodeID']}/ports/{task['ID']}"


def _serve(client: socket.socket, replica: Replica, port: int, output: Output) -> None:
    """Carry one connection. Its failure does not end the others."""
    with client:
        client.setblocking(True)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            stream = replica.connect(port)
        except ClientError as error:
            if caller.has_lost_access(error):
                replica.refusal = error.reason
            else:
                output.error(str(error))
            return
        with contextlib.closing(stream), contextlib.suppress(OSError, ClientError):
            threading.Thread(target=_upload, args=(client, stream), daemon=True).start()
            for _number, data in stream.read_frames(tty=True):
                client.sendall(data)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)  # wakes the upload


def _upload(client: socket.socket, stream: Stream) -> None:
    """A client may end its input and still wait for the answer."""
    with contextlib.suppress(OSError):
        while data := client.recv(PIECE):
            stream.sock.sendall(data)
    with contextlib.suppress(OSError):
        stream.sock.shutdown(socket.SHUT_WR)
