"""The connections between a client and the API, in memory, and the faults that strike their requests."""

import asyncio
import enum
import io
import json
import os
from dataclasses import dataclass

from swarm_agent.raft.errors import LeadershipLost
from swarm_client.transport.manager import SILENCE

from .blocking import wait
from .cluster import KEY, OWN_SOCKET

KEY_SUFFIX = ".key"  # after a manager's socket: that for access keys
SOCKET = "/simulated/docker.sock"
SOCKETS = {"host1": SOCKET, "host2": "/simulated/host2.sock", "host3": "/simulated/host3.sock"}
REBOOT = 60  # seconds
NEAR, FAR = 0.03, 0.25  # seconds for a request


class Strike(enum.StrEnum):
    KILL = "kill"  # the client dies, and cleans nothing up
    CTRL_C = "ctrl_c"
    ELECTION = "election"
    KILL_BOTH = "kill_both"  # the client and the leader
    POWER = "power"  # the client's manager reboots, if it is one of three; else the leader changes
    TIMEOUT = "timeout"
    NOT_FOUND = "not_found"
    ERROR = "error"  # status 500

    def __repr__(self):
        return f"Strike.{self.name}"


@dataclass(frozen=True)
class Fault:
    """Strikes the request with this number, of all or of the `writes`. If it is `late`, the request has its effect."""

    strike: Strike
    number: int
    writes: bool = False
    late: bool = False
    follows: bool = False  # only the requests that follow a release count


class Killed(SystemExit):
    """The process is dead. Its `finally` blocks still run, but none of their requests arrives."""


class Wire:
    """Carries the requests of one process at a time. `struck`: the request that its fault has hit."""

    def __init__(self, cluster, delay=None):
        self._cluster, self._delay = cluster, (NEAR if cluster.project.is_near else FAR) if delay is None else delay
        self.begin_process(None)

    def begin_process(self, fault):
        self._fault, self._count, self._is_dead, self.struck = fault, 0, False, ""
        self.has_cut_power = False

    def connect(self, path, timeout):
        """Stand in for `UnixConnection`."""
        if path == OWN_SOCKET:  # no fault of a client strikes the leader's requests
            return Connection(Wire(self._cluster, delay=0), self._cluster.leader, False, timeout)
        path = os.path.realpath(path)
        host = next((name for name, it in SOCKETS.items() if path.startswith(it)), None)
        return Connection(self, host, path.endswith(KEY_SUFFIX), timeout)

    def find_manager(self):
        """Return the first manager that has power. A playbook runs there."""
        return next(name for name in self._cluster.doors if self._cluster.hosts[name].powered)

    def exchange(self, connection, method, target, data):
        """Return the status and the body of a request's answer."""
        if self._is_dead:
            raise Killed
        if connection.host is None:  # the login has ended
            raise FileNotFoundError(2, "No such file or directory")
        if not self._cluster.hosts[connection.host].powered:
            wait(asyncio.sleep(self._delay))
            raise ConnectionResetError("no route to host")
        is_pulse = connection.timeout == SILENCE
        fault = None if is_pulse else self._choose_fault(method, target)
        if fault is None or fault.late:
            answer = wait(asyncio.wait_for(self._send(connection, data), connection.timeout))
        return answer if fault is None else self._strike(fault, connection)

    def _choose_fault(self, method, target):
        fault, path = self._fault, target.partition("?")[0]
        is_poll = method == "GET" or path.endswith("/validate")
        if fault is None or (fault.writes and is_poll) or (fault.follows and "?after=" not in target):
            return None
        self._count += 1
        if self._count != fault.number:
            return None
        self.struck = f"{method} {path}"
        return fault

    def _strike(self, fault, connection):
        match fault.strike:
            case Strike.KILL | Strike.KILL_BOTH:
                if fault.strike is Strike.KILL_BOTH:
                    self._cluster.spawn(self._cluster.elect())
                self._is_dead = True
                raise Killed
            case Strike.CTRL_C:
                raise KeyboardInterrupt
            case Strike.TIMEOUT:
                wait(asyncio.sleep(connection.timeout))
                raise TimeoutError
            case Strike.POWER if self._cluster.may_lose(connection.host):
                self.has_cut_power = True
                self._cluster.cut_power(connection.host)
                asyncio.get_running_loop().call_later(REBOOT, self._cluster.hosts[connection.host].mend)
                raise ConnectionResetError("no route to host")
            case Strike.ELECTION | Strike.POWER:
                self._cluster.spawn(self._cluster.elect())
                return 500, json.dumps({"message": LeadershipLost.text}).encode()
            case Strike.NOT_FOUND:
                return 404, b'{"message": "not found"}'
        return 500, b'{"message": "internal error"}'

    async def _send(self, connection, data):
        await asyncio.sleep(self._delay)
        reader = asyncio.StreamReader()
        reader.feed_data(f"{KEY}\n".encode() + data if connection.has_key else data)
        writer = _Writer(reader)
        await (self._cluster.key_doors if connection.has_key else self._cluster.doors)[connection.host]._serve(
            reader, writer
        )
        head, _, body = writer.getvalue().partition(b"\r\n\r\n")
        return int(head[9:12]), _join_chunks(body) if b"chunked" in head else body


class Connection:
    """The part of `HTTPConnection` that the client uses."""

    sock = None  # so nobody reuses it

    def __init__(self, wire, host, has_key, timeout):
        self._wire, self.host, self.has_key, self.timeout = wire, host, has_key, timeout

    def connect(self):
        pass

    close = connect

    def request(self, method, target, payload, headers):
        body = (payload or "").encode()
        fields = {**headers, "Connection": "close", "Content-Length": len(body)}
        head = "".join([f"{method} {target} HTTP/1.1\r\n", *(f"{name}: {text}\r\n" for name, text in fields.items())])
        self._request = method, target, f"{head}\r\n".encode() + body

    def getresponse(self):
        status, body = self._wire.exchange(self, *self._request)
        response = _Response(body)
        response.status = status
        return response


class _Response(io.BytesIO):
    length = 0


class _Writer(io.BytesIO):
    """The server's end of a connection."""

    def __init__(self, reader):
        super().__init__()
        self.write_eof = reader.feed_eof  # the client hangs up in turn

    async def drain(self):
        pass

    def get_extra_info(self, _name):
        return None


def _join_chunks(data):
    body = b""
    while data:
        size, _, data = data.partition(b"\r\n")
        body, data = body + data[: int(size, 16)], data[int(size, 16) + 2 :]
    return body
