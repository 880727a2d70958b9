"""Manages IPVS services (by packet mark), destinations and timeouts over generic netlink. Ignores foreign services.

Layout: linux/ip_vs.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import socket
import struct
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from swarm_agent.network.plan.diff import Change, Remove, Set
from swarm_agent.network.plan.names import BALANCED_MASK, KIND_MASK, PUBLISHED_BIT, VIP_BIT
from swarm_agent.network.plan.state import Destination, KernelState, Timeouts
from swarm_agent.system.netlink import Fields, GenericSocket, ip_bytes

from .firewall import refusal

_NEW_SERVICE, _SET_SERVICE, _DEL_SERVICE, _GET_SERVICE = 1, 2, 3, 4
_NEW_DEST, _SET_DEST, _DEL_DEST, _GET_DEST = 5, 6, 7, 8
_SET_CONFIG, _GET_CONFIG = 12, 13
_SERVICE, _DEST, _TIMEOUT_TCP, _TIMEOUT_TCP_FIN, _TIMEOUT_UDP = 1, 2, 4, 5, 6
_S_FAMILY, _S_MARK, _S_SCHEDULER, _S_FLAGS, _S_TIMEOUT, _S_NETMASK = 1, 5, 6, 7, 8, 9
_D_ADDRESS, _D_PORT, _D_METHOD, _D_WEIGHT, _D_UPPER, _D_LOWER, _D_ACTIVE, _D_INACTIVE = 1, 2, 3, 4, 5, 6, 7, 8
_D_FAMILY = 11
_IPV4 = struct.pack("=H", socket.AF_INET)
_REPLACE_CODES = {_NEW_SERVICE: _SET_SERVICE, _NEW_DEST: _SET_DEST}
TABLES = ("services", "destinations", "timeouts")  # fields of KernelState
_TEST_MARK = VIP_BIT  # number 0, which no frontend has


def is_ours(mark: int) -> bool:
    """Whether an IPVS service with this packet mark belongs to us."""
    return mark & ~BALANCED_MASK == 0 and mark & KIND_MASK in (PUBLISHED_BIT, VIP_BIT)


def _service(mark: int) -> Fields:
    return {_S_FAMILY: _IPV4, _S_MARK: mark}


def _destination(ip: str, port: int) -> Fields:
    return {_D_ADDRESS: ip_bytes(ip) + bytes(12), _D_PORT: port.to_bytes(2, "big"), _D_FAMILY: _IPV4}


def encoded(operation: Change) -> tuple[int, Fields]:
    """The (command, attributes) for an operation. A `Set` is encoded as a creation."""
    match operation:
        case Set("services", mark, scheduler):
            flags = struct.pack("=II", 0, 0xFFFFFFFF)  # flags and their mask
            options = {_S_SCHEDULER: scheduler, _S_FLAGS: flags, _S_TIMEOUT: 0, _S_NETMASK: 0xFFFFFFFF}
            return _NEW_SERVICE, {_SERVICE: {**_service(mark), **options}}
        case Remove("services", mark):
            return _DEL_SERVICE, {_SERVICE: _service(mark)}
        case Set("destinations", (mark, ip, port), weight):
            options = {_D_METHOD: 0, _D_WEIGHT: weight, _D_UPPER: 0, _D_LOWER: 0}  # method 0: masquerading
            return _NEW_DEST, {_SERVICE: _service(mark), _DEST: {**_destination(ip, port), **options}}
        case Remove("destinations", (mark, ip, port)):
            return _DEL_DEST, {_SERVICE: _service(mark), _DEST: _destination(ip, port)}
        case Set("timeouts", _, Timeouts(tcp, tcp_fin, udp)):
            return _SET_CONFIG, {_TIMEOUT_TCP: tcp, _TIMEOUT_TCP_FIN: tcp_fin, _TIMEOUT_UDP: udp}
    raise LookupError(f"{operation} is not for IPVS")


class IpvsSocket(GenericSocket):
    """A generic netlink socket for IPVS. Raises FileNotFoundError if the kernel has no IPVS."""

    family = "IPVS"

    def services(self) -> dict[int, str]:
        """Our services: mark → scheduler."""
        found = (reply.nested(_SERVICE) for reply in self.call(_GET_SERVICE, {}, dump=True))
        return {one.number(_S_MARK): one.text(_S_SCHEDULER) for one in found if is_ours(one.number(_S_MARK))}

    def destinations(self, marks: Iterable[int]) -> Iterator[tuple[Destination, int, int]]:
        """The destinations of these services: (destination, weight, connections)."""
        for mark in marks:
            for reply in self.call(_GET_DEST, {_SERVICE: _service(mark)}, dump=True):
                found = reply.nested(_DEST)
                destination = (mark, socket.inet_ntoa(found[_D_ADDRESS][:4]), int.from_bytes(found[_D_PORT], "big"))
                yield destination, found.number(_D_WEIGHT), found.number(_D_ACTIVE) + found.number(_D_INACTIVE)

    def timeouts(self) -> Timeouts:
        [found] = self.call(_GET_CONFIG, {})
        return Timeouts(found.number(_TIMEOUT_TCP), found.number(_TIMEOUT_TCP_FIN), found.number(_TIMEOUT_UDP))


def execute(operations: Sequence[Change]) -> list[OSError | None]:
    """Run operations in order and return the error of each. An entry that already exists is changed instead."""
    with IpvsSocket() as ipvs:
        errors = ipvs.send([ipvs.message(*encoded(operation)) for operation in operations])
        for position, error in enumerate(errors):
            if isinstance(error, FileExistsError):
                command, fields = encoded(operations[position])
                [errors[position]] = ipvs.send([ipvs.message(_REPLACE_CODES[command], fields)])
        return errors


def available(load: bool = True) -> str:
    """Why IPVS is unusable, or "" if a test service can be created. `load`: try to load the kernel module."""
    try:
        refused, _ = execute([Set("services", _TEST_MARK, "rr"), Remove("services", _TEST_MARK)])
    except FileNotFoundError:
        if load:
            with suppress(OSError, subprocess.TimeoutExpired):
                subprocess.run(["modprobe", "-q", "ip_vs"], timeout=10, check=False)
            return available(load=False)
        return "this kernel does not support IPVS"
    except OSError as error:
        return f"generic netlink: {error}"
    if refused:
        return f"IPVS: {refused.strerror}"
    reason = refusal("*mangle\n-A OUTPUT -m ipvs --ipvs -j ACCEPT\nCOMMIT\n")
    return f"the iptables match 'ipvs' does not work: {reason}" if reason else ""


def observe(there: KernelState) -> None:
    """Add our services, their destinations and the timeouts, if IPVS is loaded."""
    try:
        ipvs = IpvsSocket()
    except OSError:
        return
    with ipvs:
        there.services = ipvs.services()
        there.destinations = {key: weight for key, weight, _ in ipvs.destinations(there.services)}
        there.timeouts = ipvs.timeouts()


def connections(marks: Iterable[int]) -> dict[Destination, int]:
    """The IPVS connection count of each destination of these services. Empty if the query fails."""
    try:
        with IpvsSocket() as ipvs:
            return {key: count for key, _, count in ipvs.destinations(marks)}
    except OSError:
        return {}


class IpvsWatch:
    """Detects external changes to our services. The kernel sends no notifications for IPVS, so each check reads all
    services and the destinations of the next `AT_ONCE` services."""

    AT_ONCE = 200

    def __init__(self) -> None:
        self._due: list[int] = []  # the services that this pass has not checked yet

    def undisturbed(self, wanted: KernelState) -> bool:
        if not wanted.services:
            return True
        try:
            with IpvsSocket() as ipvs:
                if ipvs.services() != wanted.services or ipvs.timeouts() != wanted.timeouts:
                    return False
                self._due = self._due or list(wanted.services)
                turn = wanted.services.keys() & self._due[: self.AT_ONCE]
                del self._due[: self.AT_ONCE]
                planned = {key: weight for key, weight in wanted.destinations.items() if key[0] in turn}
                return planned == {key: weight for key, weight, _ in ipvs.destinations(turn)}
        except OSError:
            return False
