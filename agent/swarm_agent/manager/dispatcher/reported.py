"""Validates and limits the data that nodes report about themselves and their tasks.

This data reaches the store and the leader's control loops, so a broken or hostile node must not be able to disrupt
them. Long texts are truncated. Invalid data raises ValueError, which ends that node's session.
"""

from __future__ import annotations

import ipaddress
import re

import msgspec
from msgspec.structs import replace

from swarm_agent.model import levels
from swarm_agent.model.host import disks, reboots
from swarm_agent.model.objects import AgentDescription, ContainerStatus, NodeDescription, TaskStatus
from swarm_agent.model.report.encryption_stages import MAX_SILENT
from swarm_agent.model.service.ends import OF_HOSTS
from swarm_agent.model.session import DataPath, Hello
from swarm_agent.model.volume.project_folders import MAX_WRITTEN
from swarm_client.rules.reasons import WAITS
from swarm_client.rules.words import to_one_line

MAX_TEXT = 2000
"""Maximum length of a task's message or error, in characters."""

MAX_DESCRIPTION = 128 * 1024
"""Maximum size of a node's description, in bytes. One with a hundred plugins and labels has 20 KiB."""

MAX_PORTS = 1000
MAX_LISTENERS, MAX_ADDRESS = 32, 60
MAX_SHORTAGES, MAX_PATH = 10, 200
MAX_CPUS = 1_000_000 * 10**9  # NanoCPUs
MAX_AMOUNT = 2**60  # bytes of memory, or units of a generic resource
_KEY = re.compile(r"([A-Za-z0-9+/]{43}=)?")
_INT32 = range(-(2**31), 2**31)


BURST, PAUSE = 5, 2.0
"""A node may change its description BURST times at once, and then once every PAUSE seconds."""


class RateLimit:
    """Keeps nodes from flooding the raft log with description changes. Times are seconds of any clock."""

    def __init__(self) -> None:
        self._free_at: dict[str, float] = {}

    def wait(self, node_id: str, now: float) -> float:
        """Record a change and return how many seconds it must wait."""
        free_at = max(self._free_at.get(node_id, now), now) + PAUSE
        self._free_at[node_id] = free_at
        return max(0.0, free_at - now - BURST * PAUSE)

    def forget(self, node_id: str) -> None:
        self._free_at.pop(node_id, None)


def status(report: TaskStatus, stamp: str) -> TaskStatus:
    """Return the status with truncated texts and the leader's timestamp in place of the node's. Raises
    ValueError if the container's status or a port is out of range."""
    container, ports = report.container_status or ContainerStatus(), report.port_status.ports
    if container.pid not in _INT32 or container.exit_code not in _INT32 or len(container.container_id) > MAX_TEXT:
        raise ValueError("the container's status has a number that is out of range")
    wrong = any(not 0 <= port.published_port < 65536 or not 0 < port.target_port < 65536 for port in ports)
    if wrong or len(ports) > MAX_PORTS or any(len(port.name) > MAX_TEXT for port in ports):
        raise ValueError("the task's status has invalid ports")
    if (end := report.end) is not None:
        known = replace(end, cause=end.cause if end.cause in OF_HOSTS else "")
        report = replace(report, end=known if report.state.is_terminal else None)
    if (start := report.start) is not None:
        is_small = len(start.addresses) <= MAX_LISTENERS and all(len(text) <= MAX_ADDRESS for text in start.addresses)
        report = replace(report, start=start if is_small and start.seconds in _INT32 else None)
    if report.wait and report.wait not in WAITS:
        report = replace(report, wait="")
    written = list(map(_truncate, report.written[:MAX_WRITTEN]))
    report = replace(report, own_data=list(map(_truncate, report.own_data[:MAX_WRITTEN])))
    return replace(
        report, timestamp=stamp, message=_truncate(report.message), err=_truncate(report.err), written=written
    )


def description(report: NodeDescription) -> NodeDescription:
    """Validate a node's description. Raises ValueError if it is too large or a number is out of range."""
    size = len(msgspec.msgpack.encode(report))
    if size > MAX_DESCRIPTION:
        raise ValueError(f"the node's description has {size} bytes, but the limit is {MAX_DESCRIPTION}")
    resources = report.resources
    if not 0 <= resources.nano_cpus <= MAX_CPUS or not 0 <= resources.memory_bytes <= MAX_AMOUNT:
        amounts = f"{resources.nano_cpus} NanoCPUs, {resources.memory_bytes} bytes of memory"
        raise ValueError(f"the node's resources are out of range: {amounts}")
    for resource in resources.generic_resources:
        discrete = resource.discrete_resource_spec
        if discrete is not None and not 0 <= discrete.value <= MAX_AMOUNT:
            raise ValueError(f"the amount of a generic resource is out of range: {discrete.value}")
    if (told := report.encryption) is not None:
        silent = list(map(address, told.silent[:MAX_SILENT]))
        driver, problem = to_one_line(told.driver, MAX_PATH), to_one_line(told.problem, MAX_TEXT)
        unanswered = list(map(address, told.unanswered[:MAX_SILENT]))
        told = replace(told, driver=driver, silent=silent, unanswered=unanswered, problem=problem)
        report = replace(report, encryption=told)
    known = (it for it in report.short_disks[:MAX_SHORTAGES] if it.resource in disks.LIMITS)
    return replace(report, short_disks=[replace(it, path=to_one_line(it.path, MAX_PATH)) for it in known])


def completed(report: NodeDescription, stored: NodeDescription) -> NodeDescription:
    """The report, with the stored facts of an engine that has not answered this agent yet. Without its resources and
    labels, the node would lose tasks that still run."""
    if report.engine.engine_version or not stored.engine.engine_version:
        return report
    kept = {key: value for key, value in stored.engine.labels.items() if key != reboots.NEEDED}
    engine = replace(stored.engine, labels=kept | report.engine.labels)
    return replace(
        report, hostname=stored.hostname, platform=stored.platform, resources=stored.resources, engine=engine
    )


def agent(hello: Hello) -> AgentDescription | None:
    """The agent that sent a Hello; None if it has not said. Raises ValueError if its level is out of range."""
    if (told := hello.description.agent) is None:
        return None
    if told.feature_level not in range(levels.LOWEST, 2**31):
        raise ValueError(f"the agent's feature level is out of range: {told.feature_level}")
    return AgentDescription(version=told.version[:64], feature_level=told.feature_level)


def address(report: str) -> str:
    """Validate a node's address. Raises ValueError unless it is an IP address: names may resolve differently."""
    try:
        return str(ipaddress.ip_address(report))
    except ValueError:
        raise ValueError(f"{_truncate(report)!r} is not an IP address, so other nodes cannot reach this one") from None


def data_path(report: DataPath) -> DataPath:
    """Validate a node's data path. Raises ValueError for an invalid address or WireGuard key."""
    if not _KEY.fullmatch(report.key):
        raise ValueError(f"{_truncate(report.key)!r} is not a WireGuard public key")
    return replace(report, address=address(report.address), source=address(report.source) if report.source else "")


def _truncate(text: str) -> str:
    return text if len(text) <= MAX_TEXT else f"{text[: MAX_TEXT - 1]}…"
