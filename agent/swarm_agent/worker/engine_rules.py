"""What the API accepts, as Swarm does, but no engine would create or start. Pure.

Engines cannot be asked without running the task. tests/lab/test_task_mounts.py holds each rule against a real one.
"""

from __future__ import annotations

import posixpath
import re
import signal
from collections import Counter
from collections.abc import Iterator, Sequence

from swarm_agent.model.objects import Node, Task
from swarm_agent.model.service import tmpfs
from swarm_agent.model.service.extensions import task_options
from swarm_agent.model.specs import ContainerSpec, Limits, TaskSpec
from swarm_agent.model.volume.volume_labels import local_mounts
from swarm_client.rules.address_choice import is_address
from swarm_client.rules.folders import clean_path

from . import templates
from .gotemplate import TemplateError

LEAST_MEMORY = 6 * 2**20
LONGEST_HOSTNAME = 64
_VOLUME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
_SYSCTL = re.compile(r"net\..*|fs\.mqueue\..*|user\..*|kernel\.(msgmax|msgmnb|msgmni|sem|shm.*|domainname)")
_IPC_SYSCTL = re.compile(r"fs[./]mqueue[./].*|kernel[./](msg.*|sem|shm.*)")
_ULIMIT = re.compile(
    "as|core|cpu|data|fsize|locks|memlock|msgqueue|nice|nofile|nproc|rss|rtprio|rttime|sigpending|stack"
)
_CAPABILITY = re.compile(
    "(CAP_)?(ALL|AUDIT_(CONTROL|READ|WRITE)|BLOCK_SUSPEND|BPF|CHECKPOINT_RESTORE|CHOWN|DAC_(OVERRIDE|READ_SEARCH)|FOWNER"
    "|FSETID|IPC_(LOCK|OWNER)|KILL|LEASE|LINUX_IMMUTABLE|MAC_(ADMIN|OVERRIDE)|MKNOD|PERFMON|SET(FCAP|GID|PCAP|UID)"
    "|NET_(ADMIN|BIND_SERVICE|BROADCAST|RAW)|SYSLOG|WAKE_ALARM"
    "|SYS_(ADMIN|BOOT|CHROOT|MODULE|NICE|PACCT|PTRACE|RAWIO|RESOURCE|TIME|TTY_CONFIG))"
)

Objection = tuple[str, str]  # the field of the spec, and what is wrong with it


def objections(task: Task, nodes: Sequence[Node]) -> Iterator[Objection]:
    """Why the task could run on none of these nodes."""
    values = templates.context(task, Node(id="node"), "host")
    try:
        container = templates.expand_spec(task.spec.container, values)
    except TemplateError as error:
        yield "", str(error)
        return
    yield from _mounts(container)
    for mount in local_mounts(TaskSpec(container_spec=container)):
        if not _VOLUME.fullmatch(mount.source):
            yield "Mounts", f"{mount.source!r} is not a volume name, which has two or more letters, digits or _.-"
    yield from _process(container)
    yield from _kernel(container, on_host_network=any(it.target == "host" for it in task.spec.networks))
    if task_options(task.service_labels).ipc_mode == "host":
        for name in filter(_IPC_SYSCTL.fullmatch, container.sysctls):
            yield "Sysctls", f"{name} belongs to the host, whose IPC namespace the task shares; set it on the hosts"
    yield from _hosts(task.spec, nodes)


def _mounts(container: ContainerSpec) -> Iterator[Objection]:
    for mount in container.mounts:
        if not mount.target.startswith("/") or clean_path(mount.target) == "/":
            yield "Mounts", f"cannot mount anything at {mount.target!r}; write an absolute path below /"
        for option in tmpfs.options_of(mount):
            if not tmpfs.is_valid(option):
                yield "Mounts", f"{option!r} is not an option of a tmpfs, such as exec, uid=1000 or size=64m"
    targets = [mount.target for mount in container.mounts] + [it.file.name for it in container.configs if it.file]
    targets += [posixpath.join("/run/secrets", it.file.name) for it in container.secrets if it.file]
    for target, count in Counter(map(clean_path, targets)).items():
        if count > 1:
            yield "Mounts", f"{count} mounts have the target {target}; keep one"


def _process(container: ContainerSpec) -> Iterator[Objection]:
    if container.dir and not container.dir.startswith("/"):
        yield "Dir", f"the working directory {container.dir!r} is not an absolute path"
    if len(container.hostname) > LONGEST_HOSTNAME:
        yield "Hostname", f"a hostname has at most {LONGEST_HOSTNAME} characters"
    word = container.stop_signal.upper().removeprefix("SIG")
    if word and not word.isdecimal() and f"SIG{re.split('[+-]', word)[0]}" not in signal.Signals.__members__:
        yield "StopSignal", f"{container.stop_signal!r} is not a signal, such as SIGTERM"
    for address in (entry.partition(" ")[0] for entry in container.hosts):
        if address != "host-gateway" and not is_address(address):
            yield "Hosts", f"{address!r} is neither an IP address nor host-gateway"


def _kernel(container: ContainerSpec, *, on_host_network: bool) -> Iterator[Objection]:
    for part, names in (("CapabilityAdd", container.capability_add), ("CapabilityDrop", container.capability_drop)):
        yield from ((part, f"{name} is not a capability") for name in names if not _CAPABILITY.fullmatch(name.upper()))
    for name in container.sysctls:
        if not _SYSCTL.fullmatch(name.replace("/", ".")) or (on_host_network and name.startswith("net")):
            yield "Sysctls", f"{name} belongs to the whole host, so a container cannot set it; set it on the hosts"
    for limit in container.ulimits:
        if not _ULIMIT.fullmatch(limit.name.lower()):
            yield "Ulimits", f"{limit.name} is not a limit, such as nofile"
        elif 0 <= limit.hard < limit.soft:
            yield "Ulimits", f"the soft limit of {limit.name} is above its hard limit"
    if not -1000 <= container.oom_score_adj <= 1000:
        yield "OomScoreAdj", "the value is not between -1000 and 1000"


def _hosts(spec: TaskSpec, nodes: Sequence[Node]) -> Iterator[Objection]:
    limits = (spec.resources.limits if spec.resources is not None else None) or Limits()
    if 0 < limits.memory_bytes < LEAST_MEMORY:
        yield "Resources", f"the memory limit is below the engine's minimum of {LEAST_MEMORY >> 20} MiB"
    most = max((node.description.resources.nano_cpus for node in nodes), default=0)
    if 0 < most < limits.nano_cpus:
        processors = limits.nano_cpus / 1e9
        yield "Resources", f"the limit is {processors:g} processors, but no host has more than {most / 1e9:g}"
    drivers = {it.name for node in nodes for it in node.description.engine.plugins if it.type == "Log"}
    wanted = spec.log_driver.name if spec.log_driver is not None else ""
    if drivers and wanted not in ("", "none") and drivers.isdisjoint((wanted, f"{wanted}:latest")):
        yield "LogDriver", f"no host has the log driver {wanted}; install its plugin"
