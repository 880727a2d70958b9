"""Compares the settings of a Compose container with those that its task would get. No I/O.

`_SETTINGS` has a row for each key of a compose file. It reads the values of the container and of the planned service,
in one spelling. Where the service sets nothing, the defaults of the container's image and engine count.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from ...api.answers import Json
from ...api.parts import container_of, template_of, volume_options_of
from ...api.schema import ContainerSpec, DNSConfig, HealthConfig, Limits, ServiceSpec, Ulimit
from ...resources.patch import read
from ...resources.service_values import capabilities
from ...rules.folders import clean_path, is_inside
from ...rules.values import SECOND
from ..desired import BRACES
from .project import SECRETS, Container, Project, name_source

_GRACE_SECONDS, _SHM_BYTES = 10, 64 << 20  # the engine's defaults
_SHORT_ID = re.compile(r"[0-9a-f]{12}")
_GIVEN_DNS = "swarm.agent.dns"  # the label with the servers that the agent gives a container on a cluster network
_HEALTH_FIELDS = ("Test", "Interval", "Timeout", "StartPeriod", "StartInterval", "Retries")


@dataclass(frozen=True)
class _Pair:
    """A container, and the service that replaces it. `given` has the service's options."""

    container: Container
    spec: ServiceSpec
    given: Json
    project: Project

    def config(self, field: str) -> Any:
        return read(self.container.inspected, f"Config.{field}")

    def host(self, field: str) -> Any:
        return read(self.container.inspected, f"HostConfig.{field}")

    def image(self, field: str) -> Any:
        return read(self.container.image, f"Config.{field}")

    @property
    def task(self) -> ContainerSpec:
        return container_of(self.spec)

    @property
    def limits(self) -> Limits:
        return (template_of(self.spec).get("Resources") or {}).get("Limits") or {}

    @property
    def dns(self) -> DNSConfig:
        return self.task.get("DNSConfig") or {}


Values = tuple[object, object]
"""A setting of the container, and of the task. All empty values are equal."""


def _unquote(words: Iterable[str] | None) -> list[str]:
    return [word.replace(BRACES, "{{") for word in words or ()]


def _read_programs(pair: _Pair) -> tuple[Values, Values]:
    """Return the entrypoints and the commands. An empty entrypoint only moves words from one to the other."""
    old_start, old_rest = [it for it in pair.config("Entrypoint") or () if it], pair.config("Cmd") or []
    new_start, new_rest = _unquote(pair.task.get("Command")), _unquote(pair.task.get("Args"))
    if not new_start:
        new_start, new_rest = pair.image("Entrypoint") or [], new_rest or pair.image("Cmd") or []
    if old_start + old_rest == new_start + new_rest:
        return ([], []), ([], [])
    return (old_start, new_start), (old_rest, new_rest)


def _read_hostnames(pair: _Pair) -> Values:
    """Only a name that somebody has chosen counts."""
    old = pair.config("Hostname") or ""
    is_chosen = old and not _SHORT_ID.fullmatch(old) and pair.host("NetworkMode") != "host"
    return old, (pair.task.get("Hostname") or "") if is_chosen else old


def _read_extra_hosts(pair: _Pair) -> Values:
    old = (re.split("[:=]", entry, maxsplit=1) for entry in pair.host("ExtraHosts") or ())
    new = (entry.split() for entry in pair.task.get("Hosts") or ())
    return {(name, address.strip("[]")) for name, address in old}, {(name, address) for address, name in new}


def _read_devices(pair: _Pair) -> Values:
    old = {f"{it['PathOnHost']}:{it['PathInContainer']}:{it['CgroupPermissions']}" for it in pair.host("Devices") or ()}
    return old, set(pair.given.get("devices") or ())


def _spell_security_option(option: str) -> str:
    name, value, *_rest = [*re.split("[:=]", option, maxsplit=1), "true"]
    return f"{name}={'custom' if name == 'seccomp' and value != 'unconfined' else value}"


def _read_security_options(pair: _Pair) -> Values:
    privileges = pair.task.get("Privileges") or {}
    new = {f"no-new-privileges={str(bool(privileges.get('NoNewPrivileges'))).lower()}"}
    new |= {"apparmor=unconfined"} if (privileges.get("AppArmor") or {}).get("Mode") == "disabled" else set()
    new.add(f"seccomp={(privileges.get('Seccomp') or {}).get('Mode') or 'default'}")
    for part, value in (privileges.get("SELinuxContext") or {}).items():
        new.add("label=disable" if part == "Disable" else f"label={part.lower()}:{value}")
    implied = {"no-new-privileges=false", "apparmor=docker-default", "seccomp=default"}
    if pair.host("Privileged") or "host" in (pair.host("PidMode"), pair.host("IpcMode")):  # the engine adds it
        implied.add("label=disable")
    return set(map(_spell_security_option, pair.host("SecurityOpt") or ())) - implied, new - implied


def _read_ulimits(pair: _Pair) -> Values:
    def index_limits(limits: list[Ulimit] | None) -> dict[str, tuple[int, int]]:
        return {it["Name"]: (it["Soft"], it["Hard"]) for it in limits or ()}

    defaults = index_limits(pair.project.defaults.get("Ulimits"))
    return defaults | index_limits(pair.host("Ulimits")), defaults | index_limits(pair.task.get("Ulimits"))


def _read_name_servers(pair: _Pair) -> Values:
    given = pair.config("Labels").get(_GIVEN_DNS, "").split(",")
    return [it for it in pair.host("Dns") or () if it not in given], pair.dns.get("Nameservers")


def _spell_signal(signal: str | None) -> str:
    return (signal or "TERM").upper().removeprefix("SIG")


def read_stop_signal(container: Container) -> str:
    """Return the signal that stops a container, without SIG."""
    return _spell_signal(container.inspected["Config"].get("StopSignal"))


def read_grace_seconds(container: Container) -> int:
    """Return how long a container may take to stop."""
    seconds = container.inspected["Config"].get("StopTimeout")
    return _GRACE_SECONDS if seconds is None else int(seconds)


def _read_grace_periods(pair: _Pair) -> Values:
    planned = pair.task.get("StopGracePeriod")
    return read_grace_seconds(pair.container), _GRACE_SECONDS if planned is None else planned // SECOND


def _read_shm_sizes(pair: _Pair) -> Values:
    default = pair.project.defaults.get("ShmSize") or _SHM_BYTES
    return pair.host("ShmSize") or default, int(pair.given.get("shm_size") or default)


def _read_cpus(pair: _Pair) -> Values:
    """Compose computes with less precision."""
    quota = max(pair.host("CpuQuota") or 0, 0) / (pair.host("CpuPeriod") or 100_000)
    return round((pair.host("NanoCpus") or 0) / 1e9 or quota, 4), round((pair.limits.get("NanoCPUs") or 0) / 1e9, 4)


def _read_tmpfs(pair: _Pair) -> Values:
    """A folder that travels as configs lies on a tmpfs too. mounts.py decides about the targets that have data."""
    old = [*(pair.host("Tmpfs") or ()), *(it["Target"] for it in pair.host("Mounts") or () if it["Type"] == "tmpfs")]
    new = {clean_path(it["Target"]) for it in pair.task.get("Mounts") or () if it["Type"] == "tmpfs"}
    sent = [clean_path(it["target"]) for it in pair.given["configs"]]
    below_files = {folder for folder in new if any(is_inside(it, folder) for it in sent)}
    before = set(map(clean_path, old))
    return before, new - (below_files - before) - {it["Destination"] for it in pair.container.mounts}


def _spell_health_check(own: HealthConfig | None, of_image: HealthConfig | None) -> Json:
    fields: Json = {name: (own or {}).get(name) or (of_image or {}).get(name) for name in _HEALTH_FIELDS}
    return fields if (fields["Test"] or ["NONE"])[0] != "NONE" else {}


def has_same_health_check(container: Container, spec: ServiceSpec) -> bool:
    """Return whether a service's tasks would be checked as the container is."""
    of_image = read(container.image, "Config.Healthcheck")
    old = _spell_health_check(read(container.inspected, "Config.Healthcheck"), of_image)
    return old == _spell_health_check(container_of(spec).get("Healthcheck"), of_image)


def _read_health_checks(pair: _Pair) -> Values:
    """The user is asked to change a check that fails."""
    return True, pair.container.is_unhealthy or has_same_health_check(pair.container, pair.spec)


def _read_namespace(mode: str | None) -> str:
    """Return whose namespace a container shares; "" for its own."""
    owner = (mode or "").partition(":")[0]
    return owner if owner in ("host", "none", "container") else ""


def _read_network_modes(pair: _Pair) -> Values:
    planned = next((it["name"] for it in pair.given["networks"] if it["name"] in ("host", "none")), "")
    return _read_namespace(pair.host("NetworkMode")), planned


def _read_runtimes(pair: _Pair) -> Values:
    default = pair.project.engine.get("DefaultRuntime") or "runc"
    return pair.host("Runtime") or default, pair.given.get("runtime") or default


def _read_aliases(pair: _Pair) -> Values:
    """Only a lost name counts, and not those that Compose and the engine make up."""
    names = {name for endpoint in pair.container.endpoints.values() for name in endpoint.get("Aliases") or ()}
    old = {it for it in names - {pair.container.name, pair.config("Hostname")} if not _SHORT_ID.fullmatch(it)}
    return old, old & {name for network in pair.given["networks"] for name in network["aliases"]}


def _read_secrets(pair: _Pair) -> Values:
    """Only a lost one counts. checks.py compares the contents."""
    old = {it["Destination"] for it in pair.container.mounts if is_inside(it["Destination"], SECRETS)}
    old.update(pair.container.written_secrets)
    new = {posixpath.join(SECRETS, it["File"]["Name"]) for it in pair.task.get("Secrets") or ()}
    new |= {it["target"] for it in (*pair.given["configs"], *pair.given["mounts"])}
    return old, {it for it in old if any(is_inside(target, it) for target in new)}


def _read_mount_options(pair: _Pair) -> Values:
    """Compare how the same data is mounted. mounts.py decides about other data."""
    subpaths = {it["Target"]: read(it, "VolumeOptions.Subpath") for it in pair.host("Mounts") or ()}
    planned = {(it.get("Source"), clean_path(it["Target"])): it for it in pair.task.get("Mounts") or ()}
    old, new = [], []
    for mount in pair.container.mounts:
        if successor := planned.get((name_source(mount), mount["Destination"])):
            old.append((mount["RW"], clean_path(subpaths.get(mount["Destination"]) or "")))
            new.append((not successor.get("ReadOnly"), clean_path(volume_options_of(successor).get("Subpath") or "")))
    return old, new


def _read_log_drivers(pair: _Pair) -> Values:
    default = pair.project.engine.get("LoggingDriver") or "json-file"
    planned = template_of(pair.spec).get("LogDriver") or {}
    return pair.host("LogConfig.Type") or default, planned.get("Name") or default


class _Setting(NamedTuple):
    key: str
    read_values: Callable[[_Pair], Values]
    support: str = ""  # the field of /info without which the engine drops the setting


def _spell_capabilities(old: list[str] | None, new: list[str] | None) -> Values:
    return set(capabilities(old or ())), set(capabilities(new or ()))


def _read_folders(pair: _Pair) -> Values:
    default = pair.image("WorkingDir") or "/"
    return clean_path(pair.config("WorkingDir") or default), clean_path(pair.task.get("Dir") or default)


def _read_stop_signals(pair: _Pair) -> Values:
    return read_stop_signal(pair.container), _spell_signal(pair.task.get("StopSignal") or pair.image("StopSignal"))


_SETTINGS = (
    _Setting("entrypoint", lambda it: _read_programs(it)[0]),
    _Setting("command", lambda it: _read_programs(it)[1]),
    _Setting("user", lambda it: (it.config("User") or it.image("User"), it.task.get("User") or it.image("User"))),
    _Setting("working_dir", _read_folders),
    _Setting("hostname", _read_hostnames),
    _Setting("extra_hosts", _read_extra_hosts),
    _Setting("cap_add", lambda it: _spell_capabilities(it.host("CapAdd"), it.task.get("CapabilityAdd"))),
    _Setting("cap_drop", lambda it: _spell_capabilities(it.host("CapDrop"), it.task.get("CapabilityDrop"))),
    _Setting("privileged", lambda it: (it.host("Privileged"), it.given.get("privileged"))),
    _Setting("devices", _read_devices),
    _Setting("gpus", lambda it: (bool(it.host("DeviceRequests")), bool(it.given.get("gpus")))),
    _Setting("security_opt", _read_security_options),
    _Setting("sysctls", lambda it: (it.host("Sysctls"), it.task.get("Sysctls"))),
    _Setting("ulimits", _read_ulimits),
    _Setting("dns", _read_name_servers),
    _Setting("dns_search", lambda it: (it.host("DnsSearch"), it.dns.get("Search"))),
    _Setting("dns_opt", lambda it: (set(it.host("DnsOptions") or ()), set(it.dns.get("Options") or ()))),
    _Setting("group_add", lambda it: (set(it.host("GroupAdd") or ()), set(it.task.get("Groups") or ()))),
    _Setting("read_only", lambda it: (it.host("ReadonlyRootfs"), it.task.get("ReadOnly"))),
    _Setting("init", lambda it: (it.host("Init"), it.task.get("Init"))),
    _Setting("oom_score_adj", lambda it: (it.host("OomScoreAdj"), it.task.get("OomScoreAdj"))),
    _Setting("tty", lambda it: (it.config("Tty"), it.task.get("TTY"))),
    _Setting("stdin_open", lambda it: (it.config("OpenStdin"), it.task.get("OpenStdin"))),
    _Setting("stop_signal", _read_stop_signals),
    _Setting("stop_grace_period", _read_grace_periods),
    _Setting("shm_size", _read_shm_sizes),
    _Setting("mem_limit", lambda it: (max(it.host("Memory") or 0, 0), it.limits.get("MemoryBytes")), "MemoryLimit"),
    _Setting("cpus", _read_cpus, "CpuCfsQuota"),
    _Setting("pids_limit", lambda it: (max(it.host("PidsLimit") or 0, 0), it.limits.get("Pids")), "PidsLimit"),
    _Setting("tmpfs", _read_tmpfs),
    _Setting("healthcheck", _read_health_checks),
    _Setting("network_mode", _read_network_modes),
    _Setting("pid", lambda it: (_read_namespace(it.host("PidMode")), it.given.get("pid"))),
    _Setting("ipc", lambda it: (_read_namespace(it.host("IpcMode")), it.given.get("ipc"))),
    _Setting("runtime", _read_runtimes),
    _Setting("aliases", _read_aliases),
    _Setting("secrets", _read_secrets),
    _Setting("volumes", _read_mount_options),
    _Setting("logging", _read_log_drivers),
)


def list_differences(
    containers: list[Container], spec: ServiceSpec, given: Json, project: Project
) -> dict[str, Container]:
    """Return each key of a compose file in which a service differs from its containers, with the first of those."""
    found: dict[str, Container] = {}
    for container in containers:
        pair = _Pair(container, spec, given, project)
        for setting in (it for it in _SETTINGS if project.engine.get(it.support, True)):
            old, new = setting.read_values(pair)
            if (old or new) and old != new:
                found.setdefault(setting.key, container)
    return found
