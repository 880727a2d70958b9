"""Builds the body of the engine's POST /containers/create from a task. Pure.

It follows Swarm's own translation (moby daemon/cluster/executor/container/container.go). Empty values are omitted, so
that the defaults of the image and the engine apply.
Pitfall: before API 1.44, create accepts only one network and one MAC per container. The other networks are connected
between create and start.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import Any

import msgspec

from swarm_agent.images.references import image_reference
from swarm_agent.model import specs
from swarm_agent.model.network.addresses import ip_of, mac_of
from swarm_agent.model.network.rows import attachment_configs
from swarm_agent.model.objects import NetworkAttachment, Task
from swarm_agent.model.service import tmpfs
from swarm_agent.model.service.extensions import domain_name, follows_compose, task_options
from swarm_agent.model.service.runs import RUN_OF
from swarm_client.rules.address_choice import is_address
from swarm_client.rules.folders import clean_path
from swarm_client.rules.subnets import FIXED_ADDRESS

TASK_LABEL = "com.docker.swarm.task"
TASK_ID_LABEL = "com.docker.swarm.task.id"
NODE_ID_LABEL = "com.docker.swarm.node.id"
MULTI_NETWORK_API = (1, 44)

Endpoints = dict[str, dict[str, Any]]
"""The engine's name of a network → the container's endpoint settings there. The first network is the primary one."""


def plan(
    task: Task,
    spec: specs.ContainerSpec,
    *,
    api_version: tuple[int, int],
    networks: Endpoints,
    resolvers: Sequence[str] = (),
) -> tuple[dict[str, Any], Endpoints]:
    """The create body for `task`, and the networks to connect afterwards. `spec` has its templates expanded.
    `resolvers` are the cluster's DNS servers, which forward other names to the spec's servers."""
    host = _host_config(task, spec)
    body = {**_config(task, spec), "HostConfig": host}
    if resolvers and all(map(is_address, host.get("Dns", ()))):  # else let the engine report the error
        host["Dns"] = list(resolvers)
    if not networks:
        return body, {}
    primary = host["NetworkMode"] = next(iter(networks))
    later: Endpoints = {}
    if api_version < MULTI_NETWORK_API:
        if not follows_compose(task.service_labels):  # its container may get other addresses, and so another MAC
            body |= _filled({"MacAddress": networks[primary].get("MacAddress")})
        later = {name: _filled({**settings, "MacAddress": ""}) for name, settings in networks.items()}
        networks = {primary: later.pop(primary)}
    if any(networks.values()):
        body["NetworkingConfig"] = {"EndpointsConfig": networks}
    return body, later


def endpoint(task: Task, attachment: NetworkAttachment) -> dict[str, Any]:
    """The endpoint settings for one of the task's networks. If the manager chose no address, the engine does."""
    ip = next((ip_of(address) for address in attachment.addresses if "." in address), "")
    ip6 = next((ip_of(address) for address in attachment.addresses if ":" in address), "")
    configs = attachment_configs(task, attachment.network)
    ipam = ip and _filled({"IPv4Address": ip, "IPv6Address": ip6})
    options = {key: value for config in configs for key, value in config.driver_opts.items()}
    options.pop(FIXED_ADDRESS, None)
    return _filled({"IPAMConfig": ipam, "MacAddress": ip and mac_of(ip), "DriverOpts": options})


def attaches(task: Task) -> bool:
    """True when the task is attached to a cluster network."""
    return any(attachment.network.is_overlay for attachment in task.networks_attachments)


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


def _config(task: Task, spec: specs.ContainerSpec) -> dict[str, Any]:
    states_grace = follows_compose(task.service_labels) and spec.stop_grace_period is not None
    return _filled(
        {
            "Image": image_reference(spec.image),
            "Labels": labels(task, spec),
            "Hostname": spec.hostname,
            "Domainname": domain_name(task.service_labels),
            "Env": [*spec.env, *generic_env(task)],
            "WorkingDir": spec.dir,
            "User": spec.user,
            "Tty": spec.tty,
            "OpenStdin": spec.open_stdin,
            "StdinOnce": spec.open_stdin and RUN_OF in task.service_labels,  # its client's end of input reaches it
            "StopSignal": spec.stop_signal,
            "StopTimeout": spec.stop_grace_seconds if states_grace else None,  # for `docker stop`
            "ExposedPorts": {_port_key(port): {} for port in host_ports(task)},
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


def _host_config(task: Task, spec: specs.ContainerSpec) -> dict[str, Any]:
    bindings: dict[str, list[dict[str, str]]] = {}
    for port in host_ports(task):
        published = str(port.published_port) if port.published_port else ""
        bindings.setdefault(_port_key(port), []).append({"HostPort": published})
    dns, mounts = spec.dns_config or specs.DNSConfig(), spec.mounts
    if follows_compose(task.service_labels):
        mounts = list(map(_leave_propagation_open, mounts))
    host = _filled(
        {
            "PortBindings": bindings,
            "Mounts": msgspec.to_builtins([mount for mount in mounts if not tmpfs.options_of(mount)]),
            "Tmpfs": {clean_path(it.target): tmpfs.mount_data(it) for it in spec.mounts if tmpfs.options_of(it)},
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
            "SecurityOpt": security_options(spec.privileges or specs.Privileges()),
        }
    )
    host |= _resources(task.spec)
    if spec.init is not None:
        host["Init"] = spec.init
    driver = task.spec.log_driver or task.log_driver  # the cluster's default
    if driver is not None and (driver.name or driver.options):  # options alone are for the engine's default driver
        host["LogConfig"] = {"Type": driver.name, "Config": driver.options}
    host |= msgspec.to_builtins(task_options(task.service_labels))
    host["RestartPolicy"] = {"Name": "no"}  # the cluster creates a new task instead
    return host


def _leave_propagation_open(mount: specs.Mount) -> specs.Mount:
    """The managers fill in `rprivate`, as Swarm's do. The engine refuses that for a path that contains its own data,
    such as /, and chooses the same for any other path."""
    if mount.bind_options is None or mount.bind_options.propagation != "rprivate":
        return mount
    return msgspec.structs.replace(mount, bind_options=msgspec.structs.replace(mount.bind_options, propagation=""))


def _resources(spec: specs.TaskSpec) -> dict[str, Any]:
    requirements = spec.resources or specs.ResourceRequirements()
    limits = requirements.limits or specs.Limits()  # reservations are only for the scheduler, as in Swarm
    found = _filled({"NanoCpus": limits.nano_cpus, "Memory": limits.memory_bytes, "PidsLimit": limits.pids})
    swap = requirements.swap_bytes
    if swap is not None:
        # The engine counts memory and swap together; -1 is "no limit" to both.
        found["MemorySwap"] = -1 if swap < 0 else limits.memory_bytes + swap
    if requirements.memory_swappiness is not None:
        found["MemorySwappiness"] = requirements.memory_swappiness  # 0 means "avoid swapping", not "unset"
    return found


def extra_hosts(entries: Sequence[str]) -> list[str]:
    """Swarm writes hosts as in /etc/hosts ("IP name alias"), the engine as "name:IP". Swarm itself drops aliases."""
    return [f"{name}:{words[0]}" for words in map(str.split, entries) for name in words[1:]]


def security_options(privileges: specs.Privileges) -> list[str]:
    # Credential specs are for Windows. Other engines refuse them, which is better than silently ignoring them.
    credential = privileges.credential_spec or specs.CredentialSpec()
    sources = {"config": credential.config, "file": credential.file, "registry": credential.registry}
    found = [f"credentialspec={kind}://{source}" for kind, source in sources.items() if source][:1]
    selinux = privileges.selinux_context or specs.SELinuxContext()
    if selinux.disable:
        found.append("label=disable")
    parts = {"user": selinux.user, "role": selinux.role, "level": selinux.level, "type": selinux.type}
    found += [f"label={key}:{value}" for key, value in parts.items() if value]
    if privileges.no_new_privileges:
        found.append("no-new-privileges=true")
    if privileges.app_armor is not None and privileges.app_armor.mode == "disabled":
        found.append("apparmor=unconfined")
    seccomp = privileges.seccomp or specs.SeccompOpts()
    if seccomp.mode == "unconfined":
        found.append("seccomp=unconfined")
    elif seccomp.mode == "custom":
        found.append(f"seccomp={_profile_text(seccomp.profile)}")
    return found


def _profile_text(profile: str) -> str:
    """Decode a seccomp profile. The API carries it as bytes, which are base64 in JSON."""
    try:
        return base64.b64decode(profile, validate=True).decode()
    except ValueError:
        return profile
