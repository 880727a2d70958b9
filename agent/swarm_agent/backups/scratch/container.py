"""Builds the container of a proof from a service's spec. Pure.

It names what the container gets, and not what it loses. So a new option of tasks stays out until somebody adds it here.
The container has none of the service's labels: the worker, and tools such as proxies, would take it for a task.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from swarm_agent.model.objects import Task
from swarm_agent.model.service import tmpfs
from swarm_agent.model.service.extensions import task_options
from swarm_agent.model.specs import ContainerSpec, HealthConfig, Limits, Mount, ResourceRequirements
from swarm_client.rules.folders import clean_path

HARMLESS = frozenset((
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT", "IPC_LOCK",
))  # fmt: skip
"""The engine's default capabilities, which a service may drop and add again, and the one for locked memory."""

CPU_SHARES = 512  # half of a task's; with cgroup v2, older runtimes make it a fifth
FIRST_TO_GO = 1000  # the kernel ends such a process before all others when memory runs out
HOSTNAME = "proof"

LOG = {"Type": "json-file", "Config": {"max-size": "1m", "max-file": "2"}}
"""Another driver would send the lines from the host's network."""


def limits_of(task: Task) -> Limits:
    return (task.spec.resources or ResourceRequirements()).limits or Limits()


def body(
    task: Task, spec: ContainerSpec, mounts: Sequence[Mount], labels: Mapping[str, str], memory: int
) -> dict[str, Any]:
    """The body of POST /containers/create. `spec` has its templates expanded, and the engine's name of the image.
    `mounts` replace those of the spec, except its tmpfs. `memory`: the limit in bytes."""
    options, limits = task_options(task.service_labels), limits_of(task)
    is_confined = spec.privileges is not None and spec.privileges.no_new_privileges
    host = {
        "NetworkMode": "none",
        "ExtraHosts": [f"{name}:127.0.0.1" for name in _own_names(task, spec)],
        "Mounts": msgspec.to_builtins(mounts),
        "Tmpfs": {clean_path(it.target): tmpfs.mount_data(it) for it in spec.mounts if it.type == "tmpfs"},
        "ReadonlyRootfs": spec.read_only,
        "GroupAdd": spec.groups,
        "CapAdd": [it for it in spec.capability_add if it.upper().removeprefix("CAP_") in HARMLESS],
        "CapDrop": spec.capability_drop,
        "SecurityOpt": ["no-new-privileges=true"] if is_confined else [],
        "Runtime": "" if "nvidia" in options.runtime else options.runtime,  # that one hands out devices
        "Sysctls": spec.sysctls,
        "Ulimits": msgspec.to_builtins(spec.ulimits),
        "ShmSize": options.shm_size,
        "Init": spec.init,
        "Memory": memory,
        "MemorySwap": memory,
        "NanoCpus": limits.nano_cpus,
        "PidsLimit": limits.pids,
        "CpuShares": CPU_SHARES,
        "OomScoreAdj": FIRST_TO_GO,
        "LogConfig": LOG,
        "RestartPolicy": {"Name": "no"},
    }
    config = {
        "Image": spec.image,
        "Labels": dict(labels),
        "Hostname": spec.hostname or HOSTNAME,
        "Env": spec.env,
        "WorkingDir": spec.dir,
        "User": spec.user,
        "OpenStdin": spec.open_stdin or spec.tty,  # a program that waits for input keeps running
        "Entrypoint": spec.command,
        "Cmd": spec.args,
        "Healthcheck": {"Test": ["NONE"]},  # the proof runs it, without waiting for its interval
        "HostConfig": {key: value for key, value in host.items() if value},
    }
    return {key: value for key, value in config.items() if value}


def _own_names(task: Task, spec: ContainerSpec) -> list[str]:
    """A health check or a server often uses the name of its own service."""
    aliases = [alias for network in task.spec.networks for alias in network.aliases]
    return sorted({spec.hostname or HOSTNAME, task.service_name, *aliases})


def health_check(spec: ContainerSpec, image: Mapping[str, Any]) -> tuple[list[str], HealthConfig]:
    """The arguments of the health check, empty without one, and its settings. `image`: the image's `Config`.

    As in the engine, each empty field of the service's check comes from the image's."""
    given = msgspec.to_builtins(spec.healthcheck) or {}
    inherited = {key: value for key, value in (image.get("Healthcheck") or {}).items() if value}
    check = msgspec.convert(inherited | given, HealthConfig)
    match check.test:
        case ["CMD", *arguments]:
            return arguments, check
        case ["CMD-SHELL", *arguments]:
            return [*(image.get("Shell") or ["/bin/sh", "-c"]), *arguments], check
    return [], check
