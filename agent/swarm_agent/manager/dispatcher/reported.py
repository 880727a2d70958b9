"""What nodes say of themselves and their tasks, checked and bounded as it arrives.

It ends up in the store and in the leader's control loops, so a broken or hostile node must not bring anything there
that others stumble over. Texts are cut. What no honest node says raises ValueError, which ends that node's session.
"""

from __future__ import annotations

import ipaddress
import re

import msgspec
from msgspec.structs import replace

from swarm_agent.model.objects import ContainerStatus, NodeDescription, PortStatus, TaskStatus
from swarm_agent.model.session import DataPath
from swarm_agent.model.specs import GenericResource

MAX_TEXT = 2000
"""Characters of a task's message or error that are kept."""

MAX_DESCRIPTION = 128 * 1024
"""Bytes of a node's description. One with a hundred plugins and labels has 20 KiB."""

MAX_PORTS = 1000
MOST_CPUS = 1_000_000 * 10**9  # NanoCPUs
MAX_AMOUNT = 2**60  # bytes of memory, or single things of a generic resource
_KEY = re.compile(r"([A-Za-z0-9+/]{43}=)?")
_INT32 = range(-(2**31), 2**31)


BURST, PAUSE = 5, 2.0
"""A node may change its description so often at once, and then every so many seconds."""


class RateLimit:
    """Keeps nodes from filling the log with changes of themselves. Times are seconds of any clock."""

    def __init__(self) -> None:
        self._free_at: dict[str, float] = {}

    def wait(self, node_id: str, now: float) -> float:
        """Note a change, and return for how many seconds it has to wait."""
        free_at = max(self._free_at.get(node_id, now), now) + PAUSE
        self._free_at[node_id] = free_at
        return max(0.0, free_at - now - BURST * PAUSE)

    def forget(self, node_id: str) -> None:
        self._free_at.pop(node_id, None)


def status(told: TaskStatus, stamp: str) -> TaskStatus:
    """A task's status with bounded texts and the leader's time, whatever the clock of the node says."""
    return replace(
        told,
        timestamp=stamp,
        message=_cut(told.message),
        err=_cut(told.err),
        container_status=_container(told.container_status),
        port_status=_ports(told.port_status),
    )


def description(told: NodeDescription) -> NodeDescription:
    """The node's description. Raises ValueError when its size or a number is out of all reason."""
    size = len(msgspec.msgpack.encode(told))
    if size > MAX_DESCRIPTION:
        raise ValueError(f"the node's description has {size} bytes, {MAX_DESCRIPTION} are allowed")
    resources = told.resources
    if not 0 <= resources.nano_cpus <= MOST_CPUS or not 0 <= resources.memory_bytes <= MAX_AMOUNT:
        raise ValueError(f"no host has {resources.nano_cpus} NanoCPUs and {resources.memory_bytes} bytes of memory")
    for resource in resources.generic_resources:
        if not 0 <= _count(resource) <= MAX_AMOUNT:
            raise ValueError(f"no host has {_count(resource)} of a generic resource")
    return told


def address(told: str) -> str:
    """The node's address. Raises ValueError unless it is an IP address: names may mean another host elsewhere."""
    try:
        return str(ipaddress.ip_address(told))
    except ValueError:
        raise ValueError(f"{_cut(told)!r} is not an IP address, so other nodes cannot reach this one") from None


def data_path(told: DataPath) -> DataPath:
    """Where the node's data path is. Raises ValueError for no address, or no key of WireGuard."""
    if not _KEY.fullmatch(told.key):
        raise ValueError(f"{_cut(told.key)!r} is not a WireGuard public key")
    return replace(told, address=address(told.address), source=address(told.source) if told.source else "")


def _cut(text: str) -> str:
    return text if len(text) <= MAX_TEXT else f"{text[: MAX_TEXT - 1]}…"


def _container(told: ContainerStatus | None) -> ContainerStatus | None:
    if told is None:
        return None
    if told.pid not in _INT32 or told.exit_code not in _INT32 or len(told.container_id) > MAX_TEXT:
        raise ValueError("the container's status has a number that is out of range")
    return told


def _ports(told: PortStatus) -> PortStatus:
    wrong = any(not 0 <= port.published_port < 65536 or not 0 < port.target_port < 65536 for port in told.ports)
    if wrong or len(told.ports) > MAX_PORTS or any(len(port.name) > MAX_TEXT for port in told.ports):
        raise ValueError("the task's status has invalid ports")
    return told


def _count(resource: GenericResource) -> int:
    discrete = resource.discrete_resource_spec
    return discrete.value if discrete is not None else 0
