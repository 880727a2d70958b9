"""Translates the engine's data about containers and the host into the cluster's types. Pure."""

from __future__ import annotations

import enum
import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.model import objects, specs
from swarm_agent.model.network.rows import EndpointRow, PortRow, exposed_ports, row_of_task
from swarm_agent.system.engine_texts import hide_values

from .container_config import host_ports
from .engine_calls import Container


class ContainerPhase(enum.Enum):
    """The life cycle phase of a container."""

    CREATED = enum.auto()
    RUNNING = enum.auto()
    ENDED = enum.auto()


class HealthState(enum.Enum):
    NONE = enum.auto()  # no healthcheck: a running container counts as healthy
    STARTING = enum.auto()
    HEALTHY = enum.auto()
    UNHEALTHY = enum.auto()
    UNKNOWN = enum.auto()  # paused, or not yet probed since a pause


# External causes of a container's exit.
STOPPED = "stopped by the engine or by hand"
ENGINE_LOST = "the engine went away while it ran"


@dataclass(frozen=True, slots=True)
class ContainerView:
    """The last observed state of a container. `exit_cause` names the external cause of its exit, if any. The exit code
    then shows how it handled the stop signal, not whether the work succeeded."""

    id: str
    life: ContainerPhase
    health: HealthState = HealthState.NONE
    pid: int = 0
    exit_code: int = 0
    error: str = ""
    ports: tuple[specs.PortConfig, ...] = ()  # bound on the host, while it runs
    exit_cause: str = ""
    hostname: str = ""
    exposed: frozenset[int] = frozenset()  # TCP ports that the image or the service exposes
    macs: tuple[tuple[str, str], ...] = ()  # (IPv4 address, MAC) on each network, while it runs
    oom_killed: bool = False  # once it has ended: the kernel has killed one of its processes for memory

    def status(self) -> objects.ContainerStatus:
        if self.life is ContainerPhase.RUNNING:
            return objects.ContainerStatus(container_id=self.id, pid=self.pid)
        return objects.ContainerStatus(container_id=self.id, exit_code=self.exit_code)


_HEALTH = {state.name.lower(): state for state in HealthState}
DEFAULT_RETRIES = 3  # the engine's number of failed probes that make a container unhealthy
PROBE_LINES = 9  # of a failed probe; with its exit code, they are half of a task's last lines in `swarm explain`


def view_of(container: Container) -> ContainerView:
    state = container.state
    # "restarting" cannot occur: task containers have no restart policy. A paused container counts as running.
    if state.running or state.paused:
        life = ContainerPhase.RUNNING
    elif state.started_at in ("", objects.ZERO_TIME) and state.status not in ("exited", "dead"):
        life = ContainerPhase.CREATED
    else:
        life = ContainerPhase.ENDED
    return ContainerView(
        id=container.id,
        life=life,
        health=_health(container),
        pid=state.pid,
        exit_code=state.exit_code,
        error=hide_values(state.error),
        ports=_bound_ports(container) if life is ContainerPhase.RUNNING else (),
        hostname=container.config.hostname,
        exposed=_exposed_tcp_ports(container),
        macs=tuple((one.ip_address, one.mac_address) for one in container.endpoints if one.mac_address),
        oom_killed=state.oom_killed and life is ContainerPhase.ENDED,
    )


def _health(container: Container) -> HealthState:
    """The engine calls a container unhealthy from a pause until a probe passes. Only failed probes count here."""
    health, check = container.state.health, container.config.healthcheck
    if health is not None and health.status == "unhealthy" and health.failing_streak is not None:
        retries = check.retries if check is not None and check.retries > 0 else DEFAULT_RETRIES
        if health.failing_streak < retries:
            return HealthState.UNKNOWN
    return _HEALTH.get(health.status, HealthState.NONE) if health else HealthState.NONE


def describe_failed_probe(container: Container) -> list[str]:
    """Return the last output and the exit code of the health check, if the container is about to be stopped for it."""
    health = container.state.health
    is_failing = container.state.running and _health(container) is HealthState.UNHEALTHY
    if health is None or not health.log or not is_failing:
        return []
    probe = health.log[-1]
    lines = list(filter(str.strip, hide_values(probe.output).splitlines()))[-PROBE_LINES:]
    return [*lines, f"exited with code {probe.exit_code}"] if probe.exit_code > 0 else lines


def _exposed_tcp_ports(container: Container) -> frozenset[int]:
    keys = [key.partition("/") for key in container.config.exposed_ports or {}]
    return frozenset(int(port) for port, _, protocol in keys if protocol == "tcp" and port.isdecimal())


def _bound_ports(container: Container) -> tuple[specs.PortConfig, ...]:
    """The bound host ports, without the duplicates that the engine lists for IPv4 and IPv6."""
    found = []
    for key, bindings in sorted((container.network_settings.ports or {}).items()):
        target, _, protocol = key.partition("/")
        found += [
            specs.PortConfig(protocol=protocol, target_port=int(target), published_port=port, publish_mode="host")
            for port in dict.fromkeys(int(one.host_port) for one in bindings or [] if one.host_port)
        ]
    return tuple(found)


def exit_text(view: ContainerView, cause: str = "") -> str:
    """The error of a task whose container ended, in Swarm's words: "task: non-zero exit (N): cause"."""
    cause = cause or view.error
    if view.exit_cause and not cause and (view.exit_code == 0 or view.exit_cause != STOPPED):
        cause = view.exit_cause
    if view.exit_code == 0 and cause:
        return f"task: {cause}"
    text = f"task: non-zero exit ({view.exit_code})"
    return f"{text}: {cause}" if cause else text


def default_gateway(routes: str) -> str:
    """The gateway of the IPv4 default route, from the text of /proc/PID/net/route; "" when there is none."""
    for line in routes.splitlines()[1:]:
        fields = line.split()
        if len(fields) > 7 and fields[1] == fields[7] == "00000000":
            return str(ipaddress.IPv4Address(bytes.fromhex(fields[2])[::-1]))  # printed in host byte order
    return ""


def address_towards(task: objects.Task, gateway: str) -> str:
    """The task's address on the network that the gateway is on, or ""."""
    if not gateway:
        return ""
    for attachment in task.networks_attachments:
        for address in attachment.addresses:
            interface = ipaddress.ip_interface(address)
            if ipaddress.ip_address(gateway) in interface.network:
                return str(interface.ip)
    return ""


def endpoint_row(task: objects.Task, view: ContainerView, *, active: bool, gateway: str = "") -> EndpointRow:
    """The row that this host gossips for the running task. `gateway` is the container's default gateway."""
    row = row_of_task(task)
    macs = dict(view.macs)
    # The engine may ignore the requested MAC. Before the start, only the requested one is known.
    addresses = tuple(replace(one, mac=macs.get(one.ip) or one.mac) for one in row.addresses)
    names = {(port.protocol or "tcp", port.target_port): port.name for port in host_ports(task)}
    on_host = tuple(
        PortRow(
            port.protocol, port.target_port, port.published_port, "host",
            names.get((port.protocol, port.target_port), ""),
        )
        for port in view.ports
    )  # fmt: skip
    return replace(
        row,
        container_id=view.id,
        addresses=addresses,
        ports=row.ports + on_host,
        active=active,
        hostname=view.hostname,
        exposed=exposed_ports(view.exposed),
        answers_from=address_towards(task, gateway) if len(addresses) > 1 else "",
    )


# --- the host ---------------------------------------------------------------------------------------------------------

_PLUGIN_TYPES = ("Volume", "Network", "Authorization", "Log")
_MANAGED_TYPES = {"volumedriver": "Volume", "networkdriver": "Network", "logdriver": "Log"}


def describe(info: Mapping[str, Any], managed: Iterable[Mapping[str, Any]] = ()) -> objects.NodeDescription:
    """The node's description without its TLS part, with plugins sorted as in Swarm. `managed` lists the plugins that
    the engine manages itself; /info lacks some of them."""
    plugins = {(kind, name) for kind in _PLUGIN_TYPES for name in (info.get("Plugins") or {}).get(kind) or []}
    plugins.update(pair for plugin in managed if plugin.get("Enabled") for pair in _kinds(plugin))
    labels = dict(entry.partition("=")[::2] for entry in info.get("Labels") or [])
    resources = specs.Resources(
        nano_cpus=int(info.get("NCPU", 0)) * 1_000_000_000,
        memory_bytes=int(info.get("MemTotal", 0)),
        generic_resources=msgspec.convert(info.get("GenericResources") or [], list[specs.GenericResource]),
    )
    platform = specs.Platform(architecture=info.get("Architecture", ""), os=info.get("OSType", ""))
    described = [objects.PluginDescription(type=kind, name=name) for kind, name in sorted(plugins)]
    engine = objects.EngineDescription(engine_version=info.get("ServerVersion", ""), labels=labels, plugins=described)
    return objects.NodeDescription(hostname=info.get("Name", ""), platform=platform, resources=resources, engine=engine)


def _kinds(plugin: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Type and name for each interface of a managed plugin ("docker.logdriver/1.0")."""
    for interface in ((plugin.get("Config") or {}).get("Interface") or {}).get("Types") or []:
        prefix, _, capability = interface.partition("/")[0].partition(".")
        if prefix == "docker":
            yield _MANAGED_TYPES.get(capability, capability), plugin["Name"]
