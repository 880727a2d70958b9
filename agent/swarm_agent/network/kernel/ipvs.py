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

from swarm_agent.netlink import GenericSocket, attribute, attributes
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import BALANCED_MASK, PUBLISHED_BIT, VIP_BIT
from swarm_agent.network.plan.state import Destination, KernelState, Timeouts

from .firewall import refusal
from .netlink import Failure
from .rtnetlink import ALREADY_GONE

_NEW_SERVICE, _SET_SERVICE, _DEL_SERVICE, _GET_SERVICE = 1, 2, 3, 4
_NEW_DEST, _SET_DEST, _DEL_DEST, _GET_DEST = 5, 6, 7, 8
_SET_CONFIG, _GET_CONFIG = 12, 13
_SERVICE, _DEST, _TIMEOUT_TCP, _TIMEOUT_TCP_FIN, _TIMEOUT_UDP = 1, 2, 4, 5, 6
_S_FAMILY, _S_MARK, _S_SCHEDULER, _S_FLAGS, _S_TIMEOUT, _S_NETMASK = 1, 5, 6, 7, 8, 9
_D_ADDRESS, _D_PORT, _D_METHOD, _D_WEIGHT, _D_UPPER, _D_LOWER, _D_ACTIVE, _D_INACTIVE = 1, 2, 3, 4, 5, 6, 7, 8
_D_FAMILY = 11
_NESTED = 0x8000
_REPLACE_CODES = {_NEW_SERVICE: _SET_SERVICE, _NEW_DEST: _SET_DEST}
TABLES = ("services", "destinations", "timeouts")  # fields of KernelState
_TRIAL_MARK = VIP_BIT  # number 0, which no frontend has


def is_ours(mark: int) -> bool:
    """Whether an IPVS service with this packet mark belongs to us."""
    return mark & ~BALANCED_MASK == 0 and bool(mark & (PUBLISHED_BIT | VIP_BIT))


def _u32(value: int) -> bytes:
    return struct.pack("=I", value)


def _service(mark: int, scheduler: str = "") -> bytes:
    body = attribute(_S_FAMILY, struct.pack("=H", socket.AF_INET)) + attribute(_S_MARK, _u32(mark))
    if scheduler:
        body += attribute(_S_SCHEDULER, scheduler.encode() + b"\0") + attribute(
            _S_FLAGS, struct.pack("=II", 0, ~0 & 0xFFFFFFFF)
        )
        body += attribute(_S_TIMEOUT, _u32(0)) + attribute(_S_NETMASK, b"\xff" * 4)
    return attribute(_SERVICE | _NESTED, body)


def _destination(ip: str, port: int, weight: int = -1) -> bytes:
    body = attribute(_D_ADDRESS, socket.inet_aton(ip) + bytes(12)) + attribute(_D_PORT, struct.pack(">H", port))
    body += attribute(_D_FAMILY, struct.pack("=H", socket.AF_INET))
    if weight >= 0:
        body += attribute(_D_METHOD, _u32(0)) + attribute(_D_WEIGHT, _u32(weight))  # 0: masquerading
        body += attribute(_D_UPPER, _u32(0)) + attribute(_D_LOWER, _u32(0))
    return attribute(_DEST | _NESTED, body)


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
        case op.Set(_, _, timeouts):
            return _SET_CONFIG, (
                attribute(_TIMEOUT_TCP, _u32(timeouts.tcp))
                + attribute(_TIMEOUT_TCP_FIN, _u32(timeouts.tcp_fin))
                + attribute(_TIMEOUT_UDP, _u32(timeouts.udp))
            )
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
            for operation, (kind, _), code in zip(operations, commands, codes, strict=True)
            if code and not (kind in (_DEL_SERVICE, _DEL_DEST) and code in ALREADY_GONE)
        ]

    def services(self) -> dict[int, str]:
        """Our services: mark → scheduler."""
        found: dict[int, str] = {}
        for body in self.dump(self.number, self.head(_GET_SERVICE)):
            service = dict(attributes(dict(attributes(body, 4)).get(_SERVICE, b""), 0))
            mark = struct.unpack("=I", service[_S_MARK])[0] if _S_MARK in service else 0
            if is_ours(mark):
                found[mark] = service.get(_S_SCHEDULER, b"").rstrip(b"\0").decode()
        return found

    def destinations(self, mark: int) -> Iterator[tuple[Destination, int, int]]:
        """The service's destinations: (destination, weight, connections)."""
        for body in self.dump(self.number, self.head(_GET_DEST) + _service(mark)):
            found = dict(attributes(dict(attributes(body, 4)).get(_DEST, b""), 0))
            ip = socket.inet_ntoa(found[_D_ADDRESS][:4])
            (port,) = struct.unpack(">H", found[_D_PORT])
            weight, active, inactive = (
                struct.unpack("=I", found[kind])[0] for kind in (_D_WEIGHT, _D_ACTIVE, _D_INACTIVE)
            )
            yield (mark, ip, port), weight, active + inactive

    def timeouts(self) -> Timeouts:
        for body in self.ask(self.message(_GET_CONFIG, b"")):
            found = {kind: struct.unpack("=I", value[:4])[0] for kind, value in attributes(body, 4)}
            return Timeouts(found[_TIMEOUT_TCP], found[_TIMEOUT_TCP_FIN], found[_TIMEOUT_UDP])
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
    if not wanted:
        return []
    try:
        with IpvsSocket() as ipvs:
            return ipvs.execute(wanted)
    except OSError as error:
        return [Failure(operation, f"IPVS: {error}") for operation in wanted]
