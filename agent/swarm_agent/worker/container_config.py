"""Builds the body of the engine's POST /containers/create from a task. Pure.

It follows Swarm's own translation (moby daemon/cluster/executor/container/container.go). Empty values are omitted, so
that the defaults of the image and the engine apply.
Pitfall: before API 1.44, create accepts only one network and one MAC per container. The other networks are connected
between create and start (`ContainerPlan.connects`).
"""

from __future__ import annotations

import base64
import binascii
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from swarm_agent.images.references import image_reference
from swarm_agent.model import specs
from swarm_agent.model.addresses import ip_of, is_address, mac_of
from swarm_agent.model.extensions import TaskOptions, task_options
from swarm_agent.model.objects import Task
from swarm_agent.model.times import SECOND

TASK_LABEL = "com.docker.swarm.task"
TASK_ID_LABEL = "com.docker.swarm.task.id"
NODE_ID_LABEL = "com.docker.swarm.node.id"
MULTI_NETWORK_API = (1, 44)


@dataclass(frozen=True, slots=True)
class ContainerNetwork:
    """An engine network that the container joins. Addresses have no prefix length; if one is empty, the engine chooses
    it. `options` are for the network's driver."""

    name: str
    ip: str
    mac: str
    ip6: str = ""
    options: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ContainerPlan:
    """The requests to send: the create body, then the endpoint settings of each additional network."""

    name: str
    body: dict[str, Any]
    connects: list[tuple[str, dict[str, Any]]]


def plan(
    task: Task,
    spec: specs.ContainerSpec,
    *,
    api_version: tuple[int, int],
    networks: Sequence[ContainerNetwork] = (),
    files: Sequence[specs.Mount] = (),
    resolvers: Sequence[str] = (),
) -> ContainerPlan:
    """The container for `task`. `spec` has its templates expanded. `resolvers` are the cluster's DNS servers, which
    forward other names to the spec's servers."""
    ports = host_ports(task)
    body = _config(task, spec, ports)
    host = _host_config(task, spec, ports, files)
    if resolvers and all(map(is_address, host.get("Dns", ()))):  # else let the engine report the error
        host["Dns"] = list(resolvers)
    if networks:
        host["NetworkMode"] = networks[0].name
    at_once = list(networks) if api_version >= MULTI_NETWORK_API else list(networks[:1])
    endpoints = {network.name: _endpoint(network, api_version) for network in at_once}
    if any(endpoints.values()):
        body["NetworkingConfig"] = {"EndpointsConfig": endpoints}
        if api_version < MULTI_NETWORK_API and networks[0].mac:
            body["MacAddress"] = networks[0].mac
    body["HostConfig"] = host
    connects = [(network.name, _endpoint(network, api_version)) for network in networks[len(at_once) :]]
    return ContainerPlan(task.name, body, connects)


def engine_network(name: str, addresses: Sequence[str], options: Mapping[str, str] | None = None) -> ContainerNetwork:
    """The attachment to engine network `name` with the addresses ("10.0.1.3/24") that the manager chose."""
    ip = next((ip_of(address) for address in addresses if "." in address), "")
    ip6 = next((ip_of(address) for address in addresses if ":" in address), "")
    return ContainerNetwork(name, ip, mac_of(ip) if ip else "", ip6, options or {})


def attaches(task: Task) -> bool:
    """True when the task is attached to a cluster network."""
    return any(attachment.network.is_overlay for attachment in task.networks_attachments)


def _endpoint(network: ContainerNetwork, api_version: tuple[int, int]) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    if network.ip:
        settings["IPAMConfig"] = {"IPv4Address": network.ip, **({"IPv6Address": network.ip6} if network.ip6 else {})}
    if network.mac and api_version >= MULTI_NETWORK_API:
        settings["MacAddress"] = network.mac
    if network.options:
        settings["DriverOpts"] = dict(network.options)
    return settings


# --- names -----------------------------------------------------------------------------------------------------------


def labels(task: Task, spec: specs.ContainerSpec) -> dict[str, str]:
    return {
        **spec.labels,
        **task.labels,
        TASK_LABEL: "",
        TASK_ID_LABEL: task.id,
        "com.docker.swarm.task.name": task.name,
        NODE_ID_LABEL: task.node_id,
        "com.docker.swarm.service.id": task.service_id,
        "com.docker.swarm.service.name": task.service_name,
    }


def stop_grace_seconds(spec: specs.ContainerSpec | None) -> int:
    """Whole seconds that the engine waits between stop signal and SIGKILL; rounded up."""
    grace = specs.STOP_GRACE_PERIOD if spec is None or spec.stop_grace_period is None else spec.stop_grace_period
    return math.ceil(grace / SECOND)


def host_ports(task: Task) -> list[specs.PortConfig]:
    """The ports that the task publishes in host mode."""
    if task.endpoint is None:
        return []
    allocated = [port for port in task.endpoint.ports if port.publish_mode == "host"]
    return allocated or [port for port in task.endpoint.spec.ports if port.publish_mode == "host"]


# --- the body --------------------------------------------------------------------------------------------------------


def _filled(values: dict[str, Any]) -> dict[str, Any]:
    """The dict without its empty values."""
    return {key: value for key, value in values.items() if value}


def _config(task: Task, spec: specs.ContainerSpec, ports: list[specs.PortConfig]) -> dict[str, Any]:
    return _filled(
        {
            "Image": image_reference(spec.image),
            "Labels": labels(task, spec),
            "Hostname": spec.hostname,
            "Env": [*spec.env, *generic_env(task)],
            "WorkingDir": spec.dir,
            "User": spec.user,
            "Tty": spec.tty,
            "OpenStdin": spec.open_stdin,
            "StopSignal": spec.stop_signal,
            "ExposedPorts": {_port_key(port): {} for port in ports},
            "Entrypoint": spec.command,
            "Cmd": spec.args,
            "Healthcheck": msgspec.to_builtins(spec.healthcheck),
        }
    )


def generic_env(task: Task) -> list[str]:
    """DOCKER_RESOURCE_KIND=value for the generic resources that the scheduler assigned."""
    found: dict[str, list[str]] = {}
    for resource in task.generic_resources:
        assigned = resource.named_resource_spec or resource.discrete_resource_spec
        if assigned is not None:
            found.setdefault(assigned.kind, []).append(str(assigned.value))
    return [f"DOCKER_RESOURCE_{kind.upper()}={','.join(values)}" for kind, values in found.items()]


def _port_key(port: specs.PortConfig) -> str:
    return f"{port.target_port}/{port.protocol or 'tcp'}"


def _host_config(
    task: Task, spec: specs.ContainerSpec, ports: list[specs.PortConfig], files: Sequence[specs.Mount]
) -> dict[str, Any]:
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in ports:
        published = str(port.published_port) if port.published_port else ""
        bindings.setdefault(_port_key(port), []).append({"HostPort": published})
    dns = spec.dns_config or specs.DNSConfig()
    host = _filled(
        {
            "PortBindings": bindings,
            "Mounts": msgspec.to_builtins([*spec.mounts, *files]),
            "GroupAdd": spec.groups,
            "ReadonlyRootfs": spec.read_only,
            "Isolation": "" if spec.isolation == "default" else spec.isolation,
            "Sysctls": spec.sysctls,
            "CapAdd": spec.capability_add,
            "CapDrop": spec.capability_drop,
            "Ulimits": msgspec.to_builtins(spec.ulimits),
            "OomScoreAdj": spec.oom_score_adj,
            "ExtraHosts": extra_hosts(spec.hosts),
            "Dns": dns.nameservers,
            "DnsSearch": dns.search,
            "DnsOptions": dns.options,
            "SecurityOpt": security_options(spec.privileges),
        }
    )
    host |= _resources(task.spec)
    if spec.init is not None:
        host["Init"] = spec.init
    driver = task.spec.log_driver or task.log_driver  # the cluster's default
    if driver is not None and (driver.name or driver.options):  # options alone are for the engine's default driver
        host["LogConfig"] = {"Type": driver.name, "Config": driver.options}
    host |= _beyond_swarm(task_options(task.service_labels))
    host["RestartPolicy"] = {"Name": "no"}  # the cluster creates a new task instead
    return host


def _beyond_swarm(options: TaskOptions) -> dict[str, Any]:
    """The host settings that the service's `swarm.task.*` labels request (model/extensions.py)."""
    gpus = options.gpus
    return _filled(
        {
            "Devices": [
                {"PathOnHost": one.host, "PathInContainer": one.container, "CgroupPermissions": one.permissions}
                for one in options.devices
            ],
            "Privileged": options.privileged,
            "ShmSize": options.shm_size,
            "Runtime": options.runtime,
            "DeviceRequests": []
            if gpus is None
            else [{"Driver": "", "Count": gpus.count, "DeviceIDs": list(gpus.ids), "Capabilities": [["gpu"]]}],
        }
    )


def _resources(spec: specs.TaskSpec) -> dict[str, Any]:
    requirements = spec.resources or specs.ResourceRequirements()
    limits, reserved = requirements.limits or specs.Limits(), requirements.reservations or specs.Resources()
    found = _filled(
        {
            "NanoCpus": limits.nano_cpus,
            "Memory": limits.memory_bytes,
            "PidsLimit": limits.pids,
            "MemoryReservation": reserved.memory_bytes,
        }
    )
    swap = requirements.swap_bytes
    if swap is not None:
        # The engine counts memory and swap together; -1 is "no limit" to both.
        found["MemorySwap"] = -1 if swap < 0 else limits.memory_bytes + swap
    if requirements.memory_swappiness is not None:
        found["MemorySwappiness"] = requirements.memory_swappiness  # 0 means "avoid swapping", not "unset"
    return found


def extra_hosts(entries: Sequence[str]) -> list[str]:
    """Swarm writes hosts as in /etc/hosts ("IP name alias"), the engine as "name:IP". Swarm itself drops aliases."""
    found = []
    for entry in entries:
        words = entry.split()
        found += [f"{name}:{words[0]}" for name in words[1:]]
    return found


def security_options(privileges: specs.Privileges | None) -> list[str]:
    if privileges is None:
        return []
    found: list[str] = []
    credential = privileges.credential_spec
    if credential is not None:
        if credential.config:  # Windows only; other engines refuse it, which is better than silently ignoring it
            found.append(f"credentialspec=config://{credential.config}")
        elif credential.file:
            found.append(f"credentialspec=file://{credential.file}")
        elif credential.registry:
            found.append(f"credentialspec=registry://{credential.registry}")
    selinux = privileges.selinux_context
    if selinux is not None:
        if selinux.disable:
            found.append("label=disable")
        parts = (("user", selinux.user), ("role", selinux.role), ("level", selinux.level), ("type", selinux.type))
        found += [f"label={key}:{value}" for key, value in parts if value]
    if privileges.no_new_privileges:
        found.append("no-new-privileges=true")
    if privileges.app_armor is not None and privileges.app_armor.mode == "disabled":
        found.append("apparmor=unconfined")
    seccomp = privileges.seccomp
    if seccomp is not None and seccomp.mode == "unconfined":
        found.append("seccomp=unconfined")
    elif seccomp is not None and seccomp.mode == "custom":
        found.append(f"seccomp={_profile_text(seccomp.profile)}")
    return found


def _profile_text(profile: str) -> str:
    """Decode a seccomp profile. The API carries it as bytes, which are base64 in JSON."""
    try:
        return base64.b64decode(profile, validate=True).decode()
    except (binascii.Error, UnicodeDecodeError):
        return profile
