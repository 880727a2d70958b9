"""Manages IPVS services (by packet mark), destinations and timeouts over generic netlink. Ignores foreign services.

Layout: linux/ip_vs.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import subprocess
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from swarm_agent.netlink import GenericSocket, attribute, attribute_map, integer, nested, u32
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import BALANCED_MASK, PUBLISHED_BIT, VIP_BIT
from swarm_agent.network.plan.state import Destination, KernelState, Timeouts

from .firewall import refusal
from .netlink import Failure, is_failure

_NEW_SERVICE, _SET_SERVICE, _DEL_SERVICE, _GET_SERVICE = 1, 2, 3, 4
_NEW_DEST, _SET_DEST, _DEL_DEST, _GET_DEST = 5, 6, 7, 8
_SET_CONFIG, _GET_CONFIG = 12, 13
_SERVICE, _DEST, _TIMEOUT_TCP, _TIMEOUT_TCP_FIN, _TIMEOUT_UDP = 1, 2, 4, 5, 6
_S_FAMILY, _S_MARK, _S_SCHEDULER, _S_FLAGS, _S_TIMEOUT, _S_NETMASK = 1, 5, 6, 7, 8, 9
_D_ADDRESS, _D_PORT, _D_METHOD, _D_WEIGHT, _D_UPPER, _D_LOWER, _D_ACTIVE, _D_INACTIVE = 1, 2, 3, 4, 5, 6, 7, 8
_D_FAMILY = 11
_REPLACE_CODES = {_NEW_SERVICE: _SET_SERVICE, _NEW_DEST: _SET_DEST}
TABLES = ("services", "destinations", "timeouts")  # fields of KernelState
_TRIAL_MARK = VIP_BIT  # number 0, which no frontend has


def is_ours(mark: int) -> bool:
    """Whether an IPVS service with this packet mark belongs to us."""
    return mark & ~BALANCED_MASK == 0 and bool(mark & (PUBLISHED_BIT | VIP_BIT))


def _service(mark: int, scheduler: str = "") -> bytes:
    body = attribute(_S_FAMILY, struct.pack("=H", socket.AF_INET)) + u32(_S_MARK, mark)
    if scheduler:
        body += attribute(_S_SCHEDULER, scheduler.encode() + b"\0")
        body += attribute(_S_FLAGS, struct.pack("=II", 0, 0xFFFFFFFF))  # flags and their mask
        body += u32(_S_TIMEOUT, 0) + attribute(_S_NETMASK, b"\xff" * 4)
    return nested(_SERVICE, body)


def _destination(ip: str, port: int, weight: int = -1) -> bytes:
    body = attribute(_D_ADDRESS, socket.inet_aton(ip) + bytes(12)) + attribute(_D_PORT, struct.pack(">H", port))
    body += attribute(_D_FAMILY, struct.pack("=H", socket.AF_INET))
    if weight >= 0:
        body += u32(_D_METHOD, 0) + u32(_D_WEIGHT, weight)  # 0: masquerading
        body += u32(_D_UPPER, 0) + u32(_D_LOWER, 0)
    return nested(_DEST, body)


def encoded(operation: op.Change) -> tuple[int, bytes]:
    """The (command, attributes) for an operation. A `Set` is encoded as a creation."""
    match operation:
        case op.Set("services", mark, scheduler):
            return _NEW_SERVICE, _service(mark, scheduler)
        case op.Remove("services", mark):
            return _DEL_SERVICE, _service(mark)
        case op.Set("destinations", (mark, ip, port), weight):
            return _NEW_DEST, _service(mark) + _destination(ip, port, weight)
        case op.Remove(_, (mark, ip, port)):
            return _DEL_DEST, _service(mark) + _destination(ip, port)
        case op.Set(_, _, Timeouts(tcp, tcp_fin, udp)):
            return _SET_CONFIG, u32(_TIMEOUT_TCP, tcp) + u32(_TIMEOUT_TCP_FIN, tcp_fin) + u32(_TIMEOUT_UDP, udp)
    raise LookupError(f"{operation} is not for IPVS")


class IpvsSocket(GenericSocket):
    """A generic netlink socket for IPVS. Raises FileNotFoundError if the kernel has no IPVS."""

    family = "IPVS"

    def execute(self, operations: Collection[op.Change]) -> list[Failure]:
        """Run operations in order and return the failures. Creation and removal are idempotent."""
        commands = [encoded(operation) for operation in operations]
        codes = self.send([self.message(kind, body) for kind, body in commands])
        again = [
            position
            for position, ((kind, _), code) in enumerate(zip(commands, codes, strict=True))
            if code == errno.EEXIST and kind in _REPLACE_CODES
        ]
        replaced = self.send([self.message(_REPLACE_CODES[commands[at][0]], commands[at][1]) for at in again])
        for position, code in zip(again, replaced, strict=True):
            codes[position] = code
        return [
            Failure(operation, f"IPVS: {os.strerror(code)}")
            for operation, code in zip(operations, codes, strict=True)
            if is_failure(operation, code)
        ]

    def services(self) -> dict[int, str]:
        """Our services: mark → scheduler."""
        found: dict[int, str] = {}
        for reply in self.query(_GET_SERVICE):
            service = attribute_map(reply.get(_SERVICE, b""))
            mark = integer(service.get(_S_MARK))
            if is_ours(mark):
                found[mark] = service.get(_S_SCHEDULER, b"").rstrip(b"\0").decode()
        return found

    def destinations(self, mark: int) -> Iterator[tuple[Destination, int, int]]:
        """The service's destinations: (destination, weight, connections)."""
        for reply in self.query(_GET_DEST, _service(mark)):
            found = attribute_map(reply.get(_DEST, b""))
            destination = (mark, socket.inet_ntoa(found[_D_ADDRESS][:4]), int.from_bytes(found[_D_PORT], "big"))
            yield destination, integer(found[_D_WEIGHT]), integer(found[_D_ACTIVE]) + integer(found[_D_INACTIVE])

    def timeouts(self) -> Timeouts:
        for body in self.ask(self.message(_GET_CONFIG, b"")):
            found = attribute_map(body, 4)
            return Timeouts(*(integer(found[kind]) for kind in (_TIMEOUT_TCP, _TIMEOUT_TCP_FIN, _TIMEOUT_UDP)))
        raise OSError("cannot read the IPVS timeouts")


def available(load: bool = True) -> str:
    """Why IPVS is unusable, or "" if a test service can be created. `load`: try to load the kernel module."""
    try:
        ipvs = IpvsSocket()
    except FileNotFoundError:
        if load:
            with suppress(OSError, subprocess.TimeoutExpired):
                subprocess.run(["modprobe", "-q", "ip_vs"], timeout=10, check=False)
            return available(load=False)
        return "this kernel offers no IPVS"
    except OSError as error:
        return f"generic netlink: {error}"
    with ipvs:
        failures = ipvs.execute([op.Set("services", _TRIAL_MARK, "rr"), op.Remove("services", _TRIAL_MARK)])
    if failures:
        return "; ".join(failure.reason for failure in failures)
    reason = refusal("*mangle\n-A OUTPUT -m ipvs --ipvs -j ACCEPT\nCOMMIT\n")
    return f"iptables' match ipvs: {reason}" if reason else ""


def observe() -> KernelState:
    """Read our services, their destinations and the timeouts. The state is empty if IPVS is not loaded."""
    try:
        ipvs = IpvsSocket()
    except OSError:
        return KernelState()
    with ipvs:
        services = ipvs.services()
        found = {key: weight for mark in services for key, weight, _ in ipvs.destinations(mark)}
        return KernelState(services=services, destinations=found, timeouts=ipvs.timeouts())


def connections(marks: Iterable[int]) -> dict[Destination, int]:
    """The IPVS connection count of each destination of these services. Empty if the query fails."""
    try:
        with IpvsSocket() as ipvs:
            return {key: count for mark in marks for key, _, count in ipvs.destinations(mark)}
    except OSError:
        return {}


class IpvsWatch:
    """Detects external changes to our services. The kernel sends no notifications for IPVS, so each check reads all
    services and the destinations of the next `AT_ONCE` services."""

    AT_ONCE = 200

    def __init__(self) -> None:
        self._next = 0  # the mark at which the next check starts

    def undisturbed(self, wanted: KernelState) -> bool:
        if not wanted.services:
            return True
        try:
            with IpvsSocket() as ipvs:
                if ipvs.services() != wanted.services or ipvs.timeouts() != wanted.timeouts:
                    return False
                marks = sorted(wanted.services)
                start = next((at for at, mark in enumerate(marks) if mark >= self._next), 0)
                turn = marks[start : start + self.AT_ONCE]
                self._next = turn[-1] + 1 if turn[-1] != marks[-1] else 0
                asked = set(turn)
                planned = {key: weight for key, weight in wanted.destinations.items() if key[0] in asked}
                return planned == {key: weight for mark in turn for key, weight, _ in ipvs.destinations(mark)}
        except OSError:
            return False


def execute(operations: Iterable[op.Change]) -> list[Failure]:
    """Carry out operations in order; returns those that failed."""
    wanted = list(operations)
    try:
        with IpvsSocket() as ipvs:
            return ipvs.execute(wanted)
    except OSError as error:
        return [Failure(operation, f"IPVS: {error}") for operation in wanted]
