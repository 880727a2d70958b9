"""What a spec takes from its host. Each check gets the value of one field or label, and yields its privileges."""

from __future__ import annotations

import hashlib
import ipaddress
import re
from collections.abc import Iterator, Mapping
from urllib.parse import quote

from swarm_agent.model.network import encryption
from swarm_agent.model.objects import Node
from swarm_agent.model.service import extensions, tmpfs
from swarm_agent.model.specs import Driver, GenericResource, IPAMOptions, Mount, Privileges, Ulimit
from swarm_client.rules.address_choice import is_address
from swarm_client.rules.subnets import FIXED_ADDRESS

from .ownership import Checked, is_predictable
from .privileges import Privilege, never, plain_capability, plain_path

Found = Iterator[Privilege]

_DEFAULT_CAPABILITIES = (
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
)  # fmt: skip
"""Every container has these (moby, oci/caps/defaults.go). Hardened files drop all, and add some of them back."""

_TIME_ZONE = ("/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo")
_OWN_NETWORK_SYSCTL = re.compile(
    r"net\.core\.somaxconn|net\.ipv6\.conf\.(all|default|lo)\.disable_ipv6"
    r"|net\.ipv4\.(ip_local_port_range|ip_local_reserved_ports|ip_unprivileged_port_start|ping_group_range)"
    r"|net\.ipv4\.tcp_(fin_timeout|keepalive_(time|intvl|probes)|max_syn_backlog|retries2|syncookies|tw_reuse|[rw]mem)"
)
"""Not all of net.*: some of it makes a task a router between its networks, or loads a kernel module."""
_OWN_IPC_SYSCTL = re.compile(r"kernel\.(msg(max|mnb|mni)|sem|shm(all|max|mni|_rmid_forced))|fs\.mqueue\.[a-z_]+")
_OWN_ULIMITS = ("as", "cpu", "data", "fsize", "locks", "nofile", "nproc", "rss", "stack")
"""The others raise a process's priority, or pin the host's memory. A core dump may go to a program of the host."""
_PROPAGATION = re.compile("r?(shared|slave)")

_PLAIN_LOG_DRIVERS = ("", "none", "json-file", "local")
_PLAIN_LOG_OPTIONS = {"max-size", "max-file", "compress", "mode", "max-buffer-size", "tag", "labels"}
_PASSWORD = re.compile(r"(^|,)(pass|password)=[^,]*")
_SAFE_SUBPATHS = 26  # the first engine that resolves a subpath itself; see worker/subpaths.py


def capabilities(_subject: Checked, names: list[str]) -> Found:
    for name in map(plain_capability, names):
        if name not in _DEFAULT_CAPABILITIES:
            yield Privilege("capability", name, f"the service adds the capability {name}")


def security(_subject: Checked, given: Privileges) -> Found:
    options = []
    if given.seccomp is not None and given.seccomp.mode not in ("", "default"):
        digest = hashlib.sha256(given.seccomp.profile.encode()).hexdigest()[:32]
        options.append(f"seccomp:{digest if given.seccomp.mode == 'custom' else given.seccomp.mode}")
    if given.app_armor is not None and given.app_armor.mode not in ("", "default"):
        options.append("apparmor:unconfined")
    if (context := given.selinux_context) is not None:
        options += ["label:disable"] if context.disable else []
        parts = {"user": context.user, "role": context.role, "type": context.type, "level": context.level}
        options += [f"label:{name}:{value}" for name, value in parts.items() if value]
    yield from (Privilege("security", it, f"the service has the security option {it}") for it in options)
    if given.credential_spec is not None:
        yield never("the service has a credential spec")


def sysctls(subject: Checked, values: Mapping[str, str]) -> Found:
    has_own_network = all(it.target != "host" for it in subject.service.task_template.networks)
    has_own_ipc = extensions.IPC not in subject.service.labels
    for name, value in values.items():
        if has_own_network and _OWN_NETWORK_SYSCTL.fullmatch(name):
            continue
        if not (has_own_ipc and _OWN_IPC_SYSCTL.fullmatch(name)):
            yield Privilege("sysctl", name, f"the service sets the sysctl {name}", value)


def ulimits(_subject: Checked, limits: list[Ulimit]) -> Found:
    for limit in limits:
        if limit.name in _OWN_ULIMITS or limit.soft == limit.hard == 0:
            continue
        yield Privilege("ulimit", limit.name, f"the service sets the ulimit {limit.name}", f"{limit.soft}:{limit.hard}")


def oom_score(_subject: Checked, score: int) -> Found:
    if score < 0:
        reason = "the service makes the kernel kill other processes first when memory runs out"
        yield Privilege("oom-score", str(score), reason)


def generic_resources(_subject: Checked, resources: list[GenericResource]) -> Found:
    for resource in resources:
        for it in (resource.named_resource_spec, resource.discrete_resource_spec):
            if it is not None:
                yield Privilege("resource", it.kind, f"the service reserves the resource {it.kind}", str(it.value))


def nameservers(_subject: Checked, servers: list[str]) -> Found:
    """The agent forwards a task's queries from the host."""
    for server in filter(is_address, servers):
        address = ipaddress.ip_address(server)
        address = getattr(address, "ipv4_mapped", None) or address
        if address.is_loopback or address.is_unspecified:
            yield Privilege("dns", server, f"the service queries the host's own DNS server {server}")


def devices(_subject: Checked, text: str) -> Found:
    for device in extensions.task_options({extensions.DEVICES: text}).devices:
        path = plain_path(device.path_on_host)
        yield Privilege("device", path, f"the service uses the host's device {path}", device.cgroup_permissions)


def privileged(_subject: Checked, text: str) -> Found:
    if extensions.task_options({extensions.PRIVILEGED: text}).privileged:
        yield Privilege("privileged", "true", "the service is privileged")


def namespace(name: str, _subject: Checked, _text: str) -> Found:
    yield Privilege("namespace", name, f"the service shares the host's {name.upper()} namespace")


def runtime(_subject: Checked, name: str) -> Found:
    yield Privilege("runtime", name, f"the service uses the runtime {name}")


def gpus(_subject: Checked, text: str) -> Found:
    yield Privilege("gpus", text.strip(), "the service uses the hosts' GPUs")


# --- drivers ---------------------------------------------------------------------------------------------------------


def _as_text(name: str, options: Mapping[str, str]) -> str:
    """A driver with all its options, because they mean something only together. A refusal shows it, so it lacks
    passwords and tokens."""
    pairs = []
    for key, value in sorted(options.items()):
        shown = "*" if key.endswith(("password", "token")) else _PASSWORD.sub(r"\1\2=*", value) if key == "o" else value
        pairs.append(f"{quote(key, safe='')}={quote(shown, safe='/:=,@*')}")
    return f"{quote(name, safe='/:')}?{'&'.join(pairs)}".removesuffix("?")


def log_driver(_subject: Checked, driver: Driver) -> Found:
    """Other drivers connect from the host, and read its files."""
    options = {key: value for key, value in driver.options.items() if key not in _PLAIN_LOG_OPTIONS}
    if driver.name not in _PLAIN_LOG_DRIVERS or options:
        yield Privilege("log-driver", _as_text(driver.name, options), "the service has its own log driver or options")


def is_tmpfs_volume(mount: Mount) -> bool:
    """Return whether the mount defines its volume as plain memory. With the option bind, the type would be ignored."""
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    if driver is None or driver.name not in ("", "local"):
        return False
    settings = dict(driver.options)
    options = filter(None, settings.pop("o", "").split(","))
    has_plain_options = all(tmpfs.is_valid(it) and not _PROPAGATION.fullmatch(it) for it in options)
    return has_plain_options and settings == {"type": "tmpfs", "device": "tmpfs"}


def volume_driver(mount: Mount) -> Found:
    """With the option o=bind, a named volume is a path of the host."""
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    if driver is None or (driver.name in ("", "local") and not driver.options):
        return
    if not all(map(is_predictable, driver.options.values())):
        yield never(f"an option of the volume at {mount.target} is a template that can expand to any text")
    cause = f"the volume at {mount.target} has a driver or options"
    yield Privilege("volume-driver", _as_text(driver.name or "local", driver.options), cause)


def network_options(_subject: Checked, options: Mapping[str, str]) -> Found:
    for name, value in options.items():
        if name not in (encryption.OPTION, FIXED_ADDRESS):  # the managers refuse an address that is in use
            yield Privilege("network-option", name, f"the network has the driver option {name}", value)


def network_driver(subject: Checked, driver: Driver) -> Found:
    if driver.name not in ("", "overlay"):
        yield never(f"the network has the driver {driver.name}")
    yield from network_options(subject, driver.options)


def addresses(subject: Checked, ipam: IPAMOptions) -> Found:
    """Each host of a network gets a route to its subnet. That hides the real machines in that range from all tasks."""
    yield from network_options(subject, ipam.driver.options if ipam.driver is not None else {})
    for config in ipam.configs:
        yield Privilege("subnet", config.subnet, f"the network chooses its own subnet {config.subnet}")


def attachable(subject: Checked, _value: bool) -> Found:
    yield Privilege("attachable", subject.name, "the network is attachable")


def templating(_subject: Checked, driver: Driver) -> Found:
    """A Go template reads only the secrets and configs of its own task."""
    if driver.name not in ("", "golang") or driver.options:
        yield never(f"it uses the template driver {driver.name}, or options for it")


# --- paths -----------------------------------------------------------------------------------------------------------


def bind(mount: Mount) -> Found:
    """The engine's socket is such a path too."""
    options, path = mount.bind_options, plain_path(mount.source)
    is_read_only = mount.read_only and not (options is not None and options.read_only_non_recursive)
    # Debian 13 has no /etc/timezone, and the engine would create a folder in its place.
    may_create = path == "/etc/timezone" and options is not None and options.create_mountpoint
    if may_create or not (is_read_only and path in _TIME_ZONE):
        yield Privilege("bind-ro" if is_read_only else "bind", path, f"the service mounts the host's path {path}")
    if options is not None and options.propagation not in ("", "private", "rprivate"):
        yield Privilege("propagation", options.propagation, f"mounts below {path} propagate", path)


def tmpfs_options(mount: Mount) -> Found:
    """The engine would also take options such as bind."""
    for option in (it for it in tmpfs.options_of(mount) if not tmpfs.is_valid(it)):
        yield never(f"{option!r} is not an option of a tmpfs")


def subpath(subject: Checked, mount: Mount) -> Found:
    """For an older engine the agent resolves the path, and a running task could then replace it with a link."""
    if mount.volume_options is None or not mount.volume_options.subpath:
        return
    majors = [it.description.engine.engine_version.partition(".")[0] for it in subject.owners.reader.all(Node)]
    if any(major.isdecimal() and int(major) < _SAFE_SUBPATHS for major in majors):
        cause = f"the service mounts a part of a volume, and some host's engine is older than {_SAFE_SUBPATHS}"
        yield Privilege("subpath", mount.source, cause)
